/* SPDX-License-Identifier: Apache-2.0
 * Objects as files. A file is written under a temporary name, synced and
 * renamed. */
#include "backup/object.h"
#include "backup/storage.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/sys.h"
#include "settings/settings.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    NAME_SIZE = OBJECT_NAME_SIZE_MAX + 1,
    PATH_SIZE = SETTINGS_PATH_SIZE_MAX + 2 * NAME_SIZE,
};

struct directory_storage {
    struct storage storage;
    char root[SETTINGS_PATH_SIZE_MAX + 1];
};

static const char *root_of(const struct storage *storage)
{
    return ((const struct directory_storage *)storage)->root;
}

static void path_of(const struct storage *storage, const char *name,
                    char ret_path[PATH_SIZE])
{
    (void)snprintf(ret_path, PATH_SIZE, "%s/%s", root_of(storage), name);
}

static int fail(struct storage *storage, const char *what, const char *path)
{
    int reason = errno;

    buf_printf(storage->error, "cannot %s %s: %s", what, path,
               strerror(reason));
    return reason == ENOSPC || reason == EDQUOT ? ERR_NO_SPACE : ERR_IO;
}

/* Cuts the last name off a path. */
static void go_up(char *path)
{
    char *slash = strrchr(path, '/');

    if (slash != NULL) {
        *slash = '\0';
    }
}

/* Syncs the directories from an object's up to the root, which may be new. */
static int sync_folders(const struct storage *storage, char *path)
{
    int rv = 0;

    while (rv == 0 && strlen(path) > strlen(root_of(storage))) {
        go_up(path);
        rv = sys_sync_dir(path);
    }
    return rv;
}

static int put(struct storage *storage, const char *name, struct bytes content)
{
    char path[PATH_SIZE];
    char temporary[PATH_SIZE + 16];
    uint32_t random;
    int reason;

    path_of(storage, name, path);
    go_up(path);
    if (sys_make_dirs(path) != 0) {
        return fail(storage, "create", path);
    }
    path_of(storage, name, path);
    sys_random(&random, sizeof(random));
    (void)snprintf(temporary, sizeof(temporary), "%s.%08" PRIx32, path, random);
    if (sys_create_file(temporary, content) != 0) {
        return fail(storage, "write", path);
    }
    if (rename(temporary, path) != 0) {
        reason = errno;
        (void)unlink(temporary); /* `prune` removes it otherwise */
        errno = reason;
        return fail(storage, "write", path);
    }
    return sync_folders(storage, path) == 0 ? 0 : fail(storage, "sync", path);
}

static int get(struct storage *storage, const char *name, struct buf *content)
{
    char path[PATH_SIZE];
    size_t size_max = content->size_max;
    int rv;

    path_of(storage, name, path);
    buf_close(content);
    rv = sys_read_file(path, size_max, content);
    content->size_max =
        size_max > content->capacity ? size_max : content->capacity;
    return rv == ERR_IO ? fail(storage, "read", path) : rv;
}

static int remove_object(struct storage *storage, const char *name)
{
    char path[PATH_SIZE];

    path_of(storage, name, path);
    if (unlink(path) != 0 && errno != ENOENT) {
        return fail(storage, "delete", path);
    }
    /* The folder of a series, once it is empty. Other folders stay, since
     * another command may be about to write there. */
    if (strchr(name, '/') != strrchr(name, '/')) {
        go_up(path);
        (void)rmdir(path);
    }
    return 0;
}

/* Visits the files of a folder. `ret_folders` gets the names of its folders,
 * each with a zero byte; it may be NULL. */
static int list_folder(struct storage *storage, const char *folder,
                       storage_visit_cb *visit, void *arg,
                       struct buf *ret_folders)
{
    char path[PATH_SIZE];
    char name[NAME_SIZE];
    const struct dirent *entry;
    struct stat status;
    DIR *dir;
    int rv = 0;

    path_of(storage, folder, path);
    dir = opendir(path);
    if (dir == NULL) {
        return errno == ENOENT ? 0 : fail(storage, "list", path);
    }
    for (errno = 0; rv == 0 && (entry = readdir(dir)) != NULL; errno = 0) {
        int size = snprintf(name, sizeof(name), "%s%s", folder, entry->d_name);

        if (entry->d_name[0] == '.' || size < 0 || size >= NAME_SIZE - 1) {
            continue;
        }
        if (fstatat(dirfd(dir), entry->d_name, &status, 0) != 0) {
            rv = errno == ENOENT ? 0 : fail(storage, "list", path);
        } else if (S_ISREG(status.st_mode)) {
            rv = visit(arg, name, (uint64_t)status.st_size);
        } else if (S_ISDIR(status.st_mode) && ret_folders != NULL) {
            buf_printf(ret_folders, "%s/%c", name, '\0');
        }
    }
    if (rv == 0 && errno != 0) {
        rv = fail(storage, "list", path);
    }
    (void)closedir(dir); /* nothing was written */
    return rv;
}

/* A repository has two levels of folders. */
static int list(struct storage *storage, const char *folder,
                storage_visit_cb *visit, void *arg)
{
    struct buf folders;
    int rv;

    buf_init(&folders, OBJECT_SIZE_MAX);
    rv = list_folder(storage, folder, visit, arg, &folders);
    rv = rv != 0 ? rv : buf_error(&folders);
    for (size_t at = 0; rv == 0 && at < folders.size;) {
        const char *inner = (const char *)folders.data + at;

        rv = list_folder(storage, inner, visit, arg, NULL);
        at += strlen(inner) + 1;
    }
    buf_close(&folders);
    return rv;
}

static void close_storage(struct storage *storage)
{
    mem_free(storage);
}

int storage_open_directory(const char *path, struct buf *error,
                           struct storage **ret_storage)
{
    struct directory_storage *directory = mem_alloc(sizeof(*directory));

    if (directory == NULL) {
        return ERR_NOMEM;
    }
    directory->storage = (struct storage){.put = put,
                                          .get = get,
                                          .remove = remove_object,
                                          .list = list,
                                          .close = close_storage,
                                          .error = error};
    (void)snprintf(directory->root, sizeof(directory->root), "%s", path);
    *ret_storage = &directory->storage;
    return 0;
}
