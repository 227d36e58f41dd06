/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/backup/location.h"

#include "base/ensure.h"
#include "base/err.h"
#include "cli/backup/copy.h"
#include "command/command.h"
#include "settings/text.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

enum { PATH_SIZE = 3 * PATH_MAX, TAIL_SIZE = BACKUPS_LOCATION_SIZE_MAX - 32 };

/* --- One spelling for each location --------------------------------------- */

/* Appends each name of `names` after a slash, and follows `.` and `..`. */
static void append_names(char *path, const char *names)
{
    while (*names != '\0') {
        struct bytes name = bytes_of(names, strcspn(names, "/"));
        char *slash = strrchr(path, '/');
        size_t size = strlen(path);

        if (bytes_is(name, "..")) {
            *(slash != NULL ? slash : path) = '\0';
        } else if (name.size > 0 && !bytes_is(name, ".")) {
            (void)snprintf(path + size, PATH_SIZE - size, "/%.*s",
                           (int)name.size, names);
        }
        names += name.size + (names[name.size] == '/');
    }
}

static uint64_t hash_of(const char *text)
{
    const struct digest digest =
        crypto_sha256(bytes_of_string(text), bytes_of(NULL, 0));
    struct cursor cursor = cursor_of(digest_bytes(&digest));
    uint64_t hash = 0;

    ensure(cursor_u64(&cursor, &hash) == 0);
    return hash;
}

/* Resolves the symbolic links in the part of an absolute path that exists. */
static uint64_t place_of(const char *path)
{
    char part[PATH_SIZE];
    char resolved[PATH_SIZE];
    char *slash;

    memcpy(part, path, strlen(path) + 1);
    while ((slash = strrchr(part, '/')) != NULL) {
        if (realpath(part, resolved) != NULL) {
            append_names(resolved, path + strlen(part));
            return hash_of(resolved);
        }
        *slash = '\0';
    }
    return hash_of(path);
}

/* Sets `location` and `place`. A link may vanish with its share, and two links
 * may lead to one share, so either field identifies a location. */
static void locate(const struct backup_job *job,
                   struct backups_repository *ret_entry)
{
    struct bytes given =
        text_trimmed(bytes_of_string(job->options->local.words[0]));
    char path[PATH_SIZE] = "";
    char url[PATH_MAX];
    char cwd[PATH_MAX];
    const char *names = url;
    size_t size;

    (void)snprintf(url, sizeof(url), "%.*s", (int)given.size, given.data);
    if (strncasecmp(url, "s3://", 5) == 0) {
        (void)snprintf(path, sizeof(path), "s3:/");
        names += 5;
    } else if (strncasecmp(url, "file:///", 8) == 0) {
        names += 8;
    } else if (url[0] != '/' && getcwd(cwd, sizeof(cwd)) != NULL) {
        append_names(path, cwd);
    }
    append_names(path, names);
    size = strlen(path);
    *ret_entry = (struct backups_repository){
        .place = path[0] == '/' ? place_of(path) : hash_of(path),
        .location = "/"};
    if (size <= BACKUPS_LOCATION_SIZE_MAX) {
        memcpy(ret_entry->location, path, size);
    } else {
        (void)snprintf(ret_entry->location, sizeof(ret_entry->location),
                       "...%.*s (%016" PRIx64 ")", (int)TAIL_SIZE,
                       path + size - TAIL_SIZE, hash_of(path));
    }
}

/* --- Checks --------------------------------------------------------------- */

static bool has_backup(const struct repository *repository, const char *name)
{
    struct backup_summary backup;

    for (size_t i = 0; i < repository->backups.count; i++) {
        if (object_name_split(repository->backups.objects[i].name.text,
                              &backup) != NULL &&
            strcmp(backup.name.text, name) == 0) {
            return true;
        }
    }
    return false;
}

static const struct backups_repository *
find_used(const struct backups_repositories *used,
          const struct backups_repository *here)
{
    for (uint8_t i = 0; i < used->count; i++) {
        if (used->entries[i].place == here->place ||
            strcmp(used->entries[i].location, here->location) == 0) {
            return &used->entries[i];
        }
    }
    return NULL;
}

/* A repository whose description was lost has a new id, and the old backups. */
static int check_present(struct backup_job *job,
                         const struct backups_repository *used, bool is_new)
{
    if (used == NULL || job->options->local.force != 0 ||
        (!is_new && (job->repository.id == used->id ||
                     has_backup(&job->repository, used->name)))) {
        return 0;
    }
    return backup_fail(job, ERR_REFUSED,
                       "the repository at %s has vanished: it had backup %s, "
                       "and now %s there. "
                       "Mount its volume, or check the S3 endpoint. If it is "
                       "lost, give --force once",
                       used->location, used->name,
                       is_new ? "no backup is" : "another repository is");
}

/* Returns the size of HOST in HOST:PATH, as scp and rsync read it; else 0. */
static size_t host_size(const char *url)
{
    size_t size = strcspn(url, ":/");

    return url[size] == ':' && url[size + 1] != '/' ? size : 0;
}

static void warn_of_new(struct backup_job *job, const struct cluster_view *view,
                        const char *location)
{
    if (view->used.count > 0) {
        backup_tell(job,
                    "warning: %s is a new repository; the previous repository "
                    "of this cluster is %s",
                    location, view->used.entries[0].location);
    } else if (view->last_name[0] != '\0') {
        backup_tell(job,
                    "warning: %s is a new repository; it lacks the previous "
                    "backup of this cluster, %s",
                    location, view->last_name);
    } else if (host_size(job->repository.url) > 0) {
        backup_tell(job, "warning: %s is a new repository on this host",
                    location);
    }
}

/* A repository that exists continues as it is. */
static int check_encrypted(struct backup_job *job)
{
    const struct options_local *local = &job->options->local;

    if (job->repository.id != 0 || local->key_file != NULL ||
        local->unencrypted != 0) {
        return 0;
    }
    return backup_fail(job, ERR_BADARG,
                       "a new repository needs a key: create one with `quorate "
                       "cookie new --file KEY`, and give --key-file KEY. To "
                       "store the states in plain text, give --unencrypted");
}

int location_open(struct backup_job *job, const struct cluster_view *view)
{
    const char *url = job->options->local.words[0];
    struct backups_repository here;
    struct backup_summary newest;
    bool is_new;
    int rv;

    if (memchr(url, '@', host_size(url)) != NULL) {
        return backup_fail(
            job, ERR_BADARG,
            "USER@HOST:PATH is not supported; mount that directory, or give "
            "s3://BUCKET/PREFIX. For a local directory of this name, put ./ "
            "before it");
    }
    rv = backup_job_open(job, url, true);
    if (rv != 0) {
        return rv;
    }
    locate(job, &here);
    is_new = !repository_find_before(&job->repository, NULL, &newest);
    rv = check_present(job, find_used(&view->used, &here), is_new);
    rv = rv != 0 ? rv : copy_check_repository(job, view);
    rv = rv != 0 ? rv : check_encrypted(job);
    rv = rv != 0 ? rv : repository_create(&job->repository);
    if (rv == 0 && is_new) {
        warn_of_new(job, view, here.location);
    }
    return rv;
}

void location_note(struct backup_job *job, const struct backup_name *name)
{
    struct backups_repository here;
    struct term_map *call;

    locate(job, &here);
    call = session_begin_backup(job->session, "note_repository", 1);
    pair_u64(call, "run", job->repository.id);
    pair_u64(call, "place", here.place);
    pair_string(call, "location", here.location);
    pair_string(call, "name", name->text);
    if (session_call_ok(job->session) != 0) {
        backup_tell_error(job,
                          "; the cluster has not recorded this repository");
    }
}
