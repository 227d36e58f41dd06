/* SPDX-License-Identifier: Apache-2.0 */
#include "node/membership/rejoin.h"

#include "base/err.h"
#include "node/membership/aside_files.h"
#include "node/membership/internal.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define JOINING_FILE     "joining"
#define PREDECESSOR_FILE "predecessor"

enum { PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 280 };

static void path_of(const char *dir, const char *name,
                    char ret_path[PATH_SIZE_MAX])
{
    if (snprintf(ret_path, PATH_SIZE_MAX, "%s/%s", dir, name) >=
        PATH_SIZE_MAX) {
        ret_path[0] = '\0'; /* no such file */
    }
}

/* --- Beginning ------------------------------------------------------------ */

/* Copies the other cluster's members, through which this member can reach
 * it. */
static int add_members(struct descriptor *next, const struct descriptor *of)
{
    const struct directory *directory = &of->directory;
    int rv = 0;

    for (uint32_t i = 0; rv == 0 && i < directory->count; i++) {
        struct directory_entry entry = directory->entries[i];

        if (entry.id == of->id && entry.address[0] == '\0') {
            memcpy(entry.address, of->address, sizeof(entry.address));
        }
        if (strcmp(entry.name, next->name) != 0) {
            rv = directory_put(&next->directory, &entry);
        }
    }
    return rv;
}

static int save(const struct node *node, const struct descriptor *next)
{
    char path[PATH_SIZE_MAX];
    struct buf text;
    int rv;

    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    descriptor_print(&text, next);
    path_of(node->settings->data_dir, JOINING_FILE, path);
    rv = buf_error(&text);
    rv = rv == 0 ? sys_write_file(path, buf_bytes(&text)) : rv;
    buf_close(&text);
    return rv;
}

bool rejoin_is_early(const struct node *node)
{
    return consensus_leader(node) != 0 && !consensus_is_leader(node);
}

int rejoin_begin(struct node *node, const struct descriptor *of)
{
    const struct descriptor *now = &node->membership->descriptor;
    struct descriptor next = {.version = COMMAND_VERSION_FIRST};
    int rv;

    memcpy(next.name, now->name, sizeof(next.name));
    next.instance = identity_new_instance();
    next.id = members_id_of_added(bytes_of_string(next.name), next.instance);
    rv = add_members(&next, of);
    if (of->cluster == 0 || next.directory.count == 0) {
        return ERR_BADARG;
    }
    return rv == 0 ? save(node, &next) : rv;
}

int rejoin_begin_alone(struct node *node)
{
    struct descriptor next;

    identity_make(node->settings, node->settings->found, &next);
    return save(node, &next);
}

int rejoin_begin_founder(struct node *node)
{
    struct descriptor next;

    identity_make(node->settings, true, &next);
    return save(node, &next);
}

int rejoin_begin_successor(struct node *node, uint64_t cluster)
{
    struct descriptor next;

    identity_make_alone(node->settings, cluster, &next);
    return save(node, &next);
}

void rejoin_mark_succeeded(const char *dir)
{
    char path[PATH_SIZE_MAX];

    path_of(dir, ASIDE_SUCCEEDED_FILE, path);
    if (sys_write_file(path, bytes_of_string("\n")) != 0) {
        (void)unlink(path); /* the files then stay */
    }
}

void rejoin_mark_dropped(const char *dir)
{
    char path[PATH_SIZE_MAX];

    path_of(dir, ASIDE_DROPPED_FILE, path);
    if (sys_write_file(path, bytes_of_string("\n")) != 0) {
        (void)unlink(path); /* no later removal supersedes these files then */
    }
}

int rejoin_keep_predecessor(const struct node *node)
{
    char path[PATH_SIZE_MAX];
    uint8_t id[8];

    big_endian_put(id, node->self->id, sizeof(id));
    path_of(node->settings->data_dir, PREDECESSOR_FILE, path);
    return sys_write_file(path, bytes_of(id, sizeof(id)));
}

uint64_t rejoin_predecessor(const char *dir)
{
    char path[PATH_SIZE_MAX];
    struct buf file;
    uint64_t id = 0;

    path_of(dir, PREDECESSOR_FILE, path);
    buf_init(&file, sizeof(id) + 1);
    if (sys_read_file(path, sizeof(id) + 1, &file) == 0 &&
        file.size == sizeof(id)) {
        id = big_endian_get(file.data, sizeof(id));
    }
    buf_close(&file);
    return id;
}

void rejoin_forget_predecessor(const char *dir)
{
    char path[PATH_SIZE_MAX];

    path_of(dir, PREDECESSOR_FILE, path);
    (void)unlink(path); /* else it waits again after a restart */
}

/* --- The next start ------------------------------------------------------- */

int rejoin_read_descriptor(const char *dir, const char *name,
                           struct descriptor *ret_descriptor)
{
    char path[PATH_SIZE_MAX];
    struct buf text;
    int rv;

    path_of(dir, name, path);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    rv = sys_read_file(path, DESCRIPTOR_SIZE_MAX, &text);
    rv = rv == 0 ? descriptor_parse(buf_bytes(&text), ret_descriptor) : rv;
    buf_close(&text);
    return rv;
}

static bool ends_with(const char *name, const char *end)
{
    size_t size = strlen(name);
    size_t end_size = strlen(end);

    return size > end_size && strcmp(name + size - end_size, end) == 0;
}

/* Returns whether a file is part of what a member stores. The ownership
 * journals stay, since they are continued. */
static bool is_old(const char *name)
{
    return ends_with(name, ".wal") || ends_with(name, ".snap") ||
           ends_with(name, ".snap.new") || ends_with(name, ".snap.part") ||
           strcmp(name, "log") == 0 || strcmp(name, "host") == 0 ||
           strcmp(name, ASIDE_DROPPED_FILE) == 0 ||
           strncmp(name, "state.", 6) == 0 || strncmp(name, "entries.", 8) == 0;
}

static int move(const char *dir, const char *to, const char *name)
{
    char before[PATH_SIZE_MAX];
    char after[PATH_SIZE_MAX];

    path_of(dir, name, before);
    path_of(to, name, after);
    return rename(before, after) == 0 || errno == ENOENT ? 0 : ERR_IO;
}

static int move_files(const char *dir, const char *to)
{
    DIR *stream = opendir(dir);
    const struct dirent *entry;
    int rv = 0;

    if (stream == NULL) {
        return ERR_IO;
    }
    while (rv == 0 && (entry = readdir(stream)) != NULL) {
        rv = is_old(entry->d_name) ? move(dir, to, entry->d_name) : 0;
    }
    (void)closedir(stream); /* only used for reading */
    return rv;
}

/* The identity goes last: its absence shows that the other files were moved. */
static int move_aside(const char *dir, const struct descriptor *old)
{
    char name[40];
    char to[PATH_SIZE_MAX];
    int rv;

    (void)snprintf(name, sizeof(name), "before-%016" PRIx64, old->instance);
    path_of(dir, name, to);
    rv = sys_make_dirs(to);
    rv = rv == 0 ? move_files(dir, to) : rv;
    rv = rv == 0 ? sys_sync_dir(to) : rv;
    rv = rv == 0 ? sys_sync_dir(dir) : rv;
    rv = rv == 0 ? move(dir, to, "identity") : rv;
    rv = rv == 0 ? sys_sync_dir(dir) : rv;
    if (rv == 0) {
        log_line(LOG_INFO, "directory_put_aside", "to=%s", to);
    }
    return rv;
}

int rejoin_continue(const char *dir, struct descriptor *ret_descriptor,
                    struct buf *error)
{
    struct descriptor old;
    int rv = rejoin_read_descriptor(dir, JOINING_FILE, ret_descriptor);

    if (rv == ERR_NOT_FOUND) {
        return rv;
    }
    if (rv == 0) {
        rv = rejoin_read_descriptor(dir, "identity", &old);
        if (rv == ERR_NOT_FOUND) {
            return 0;
        }
        if (rv == 0 && old.instance == ret_descriptor->instance) {
            rejoin_end(dir); /* all was done but this */
            return ERR_NOT_FOUND;
        }
        rv = rv == 0 ? move_aside(dir, &old) : rv;
    }
    if (rv != 0) {
        buf_printf(error, "the old files in %s cannot be put aside: %s", dir,
                   err_text(rv));
    }
    return rv;
}

bool rejoin_has_happened(const char *dir)
{
    DIR *stream = opendir(dir);
    const struct dirent *entry;
    bool is_found = false;

    if (stream == NULL) {
        return false;
    }
    while (!is_found && (entry = readdir(stream)) != NULL) {
        is_found = strncmp(entry->d_name, "before-", 7) == 0;
    }
    (void)closedir(stream); /* only used for reading */
    return is_found;
}

void rejoin_end(const char *dir)
{
    char path[PATH_SIZE_MAX];

    path_of(dir, JOINING_FILE, path);
    (void)unlink(path); /* if it fails, the next start does it */
}
