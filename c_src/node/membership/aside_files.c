/* SPDX-License-Identifier: Apache-2.0 */
#include "node/membership/aside_files.h"

#include "node/membership/rejoin.h"
#include "settings/settings.h"

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 280,
    BLOCK_SIZE = 512, /* of st_blocks */
    MIB = 1024 * 1024,
};

/* These files have no data of sandboxes, and say what the others are. */
static const char *const labels[] = {ASIDE_DROPPED_FILE, ASIDE_REDUNDANT_FILE,
                                     ASIDE_SUCCEEDED_FILE, "identity"};

enum { LABEL_COUNT = sizeof(labels) / sizeof(labels[0]) };

/* Returns the name of the next file with data, or NULL. */
static const char *next_data(DIR *folder)
{
    const struct dirent *entry;

    while ((entry = readdir(folder)) != NULL) {
        bool is_data = entry->d_name[0] != '.';

        for (size_t i = 0; i < LABEL_COUNT; i++) {
            is_data = is_data && strcmp(entry->d_name, labels[i]) != 0;
        }
        if (is_data) {
            return entry->d_name;
        }
    }
    return NULL;
}

static void path_of(const char *dir, uint64_t instance,
                    char ret_path[PATH_SIZE_MAX])
{
    (void)snprintf(ret_path, PATH_SIZE_MAX, "%s/before-%016" PRIx64, dir,
                   instance);
}

/* Returns the disk space in MiB, rounded up; 0 only if there is no data. */
static uint64_t measure(DIR *folder)
{
    uint64_t size = 0;
    const char *name;
    struct stat status;

    while ((name = next_data(folder)) != NULL) {
        size += fstatat(dirfd(folder), name, &status, 0) == 0 &&
                        status.st_blocks > 0
                    ? (uint64_t)status.st_blocks * BLOCK_SIZE
                    : 1;
    }
    return (size + MIB - 1) / MIB;
}

/* A subdirectory that somebody has renamed or copied is left alone. */
static void add_if_marked(const char *dir, const char *path, DIR *folder,
                          struct aside_files *files)
{
    struct descriptor old;
    char own_path[PATH_SIZE_MAX];
    bool is_redundant =
        faccessat(dirfd(folder), ASIDE_REDUNDANT_FILE, F_OK, 0) == 0;
    bool is_dropped =
        faccessat(dirfd(folder), ASIDE_DROPPED_FILE, F_OK, 0) == 0;
    bool is_succeeded =
        faccessat(dirfd(folder), ASIDE_SUCCEEDED_FILE, F_OK, 0) == 0;

    if ((!is_redundant && !is_dropped && !is_succeeded) ||
        files->count == ASIDE_MARKED_MAX ||
        rejoin_read_descriptor(path, "identity", &old) != 0) {
        return;
    }
    path_of(dir, old.instance, own_path);
    if (strcmp(path, own_path) == 0) {
        files->marked[files->count++] =
            (struct aside_folder){.instance = old.instance,
                                  .id = old.id,
                                  .cluster = old.cluster,
                                  .index = old.directory.index,
                                  .was_alone = old.directory.count <= 1,
                                  .is_redundant = is_redundant,
                                  .is_dropped = is_dropped,
                                  .is_succeeded = is_succeeded};
    }
}

void aside_files_list(const char *dir, struct aside_files *ret_files)
{
    DIR *stream = opendir(dir);
    const struct dirent *entry;
    uint64_t total_mib = 0;
    struct buf text;

    *ret_files = (struct aside_files){.count = 0};
    if (stream == NULL) {
        return;
    }
    buf_init(&text, sizeof(ret_files->text) - 1);
    while ((entry = readdir(stream)) != NULL) {
        char path[PATH_SIZE_MAX];
        DIR *folder;
        uint64_t mib;

        (void)snprintf(path, sizeof(path), "%s/%s", dir, entry->d_name);
        folder =
            strncmp(entry->d_name, "before-", 7) == 0 ? opendir(path) : NULL;
        if (folder == NULL) {
            continue;
        }
        mib = measure(folder);
        if (mib > 0) {
            buf_printf(&text, "%s%s (%" PRIu64 " MiB)",
                       total_mib == 0 ? "" : ", ", path, mib);
            total_mib += mib;
        }
        add_if_marked(dir, path, folder, ret_files);
        (void)closedir(folder); /* only used for reading */
    }
    (void)closedir(stream);
    if (buf_error(&text) != 0) {
        (void)snprintf(ret_files->text, sizeof(ret_files->text),
                       "%.200s/before-* (%" PRIu64 " MiB)", dir, total_mib);
    } else if (text.size > 0) {
        memcpy(ret_files->text, text.data, text.size);
    }
    buf_close(&text);
}

/* The labels go last, so that an interrupted deletion is resumed. */
void aside_files_delete(const char *dir, uint64_t instance)
{
    char path[PATH_SIZE_MAX];
    const char *name;
    bool is_empty = true;
    DIR *folder;

    path_of(dir, instance, path);
    folder = opendir(path);
    if (folder == NULL) {
        return;
    }
    while ((name = next_data(folder)) != NULL) {
        is_empty &= unlinkat(dirfd(folder), name, 0) == 0;
    }
    for (size_t i = 0; is_empty && i < LABEL_COUNT; i++) {
        (void)unlinkat(dirfd(folder), labels[i], 0);
    }
    (void)closedir(folder); /* only used for reading */
    (void)rmdir(path);
}
