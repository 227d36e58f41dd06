/* SPDX-License-Identifier: Apache-2.0
 * The names in a data directory. A power cut may undo all creations, renames
 * and deletions since the directory's last flush. Subdirectories and their
 * files count as flushed at once. */
#include "base/ensure.h"
#include "sim/cluster/system/disk.h"

#include <dirent.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Reuses the descriptor of an earlier name of the same file. */
static int open_named(const struct disk *disk, struct flushed_name *earlier,
                      size_t count, const struct dirent *entry)
{
    char path[DISK_PATH_SIZE];
    int fd;

    for (size_t i = 0; i < count; i++) {
        if (earlier[i].file == entry->d_ino && earlier[i].fd >= 0) {
            fd = earlier[i].fd;
            earlier[i].fd = -1;
            return fd;
        }
    }
    disk_join(path, disk->host->name, entry->d_name);
    fd = (int)syscall(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
    ensure(fd >= 0);
    return fd;
}

void names_renew(struct disk *disk, bool are_flushed)
{
    static struct flushed_name earlier[NAMES_MAX];
    const size_t earlier_count = disk->name_count;
    struct dirent **entries = NULL;
    const int count =
        are_flushed ? scandir(disk->host->name, &entries, NULL, alphasort) : 0;

    memcpy(earlier, disk->names, earlier_count * sizeof(earlier[0]));
    disk->name_count = 0;
    for (int i = 0; i < count; i++) {
        if (entries[i]->d_type == DT_REG) {
            struct flushed_name *name = &disk->names[disk->name_count++];

            ensure(disk->name_count <= NAMES_MAX);
            memcpy(name->text, entries[i]->d_name,
                   strlen(entries[i]->d_name) + 1);
            name->file = entries[i]->d_ino;
            name->fd = open_named(disk, earlier, earlier_count, entries[i]);
        }
        free(entries[i]);
    }
    free(entries);
    for (size_t i = 0; i < earlier_count; i++) {
        ensure(earlier[i].fd < 0 || close(earlier[i].fd) == 0);
    }
}

void disk_flush_names(struct disk *disk, ino_t dir)
{
    struct stat status;

    if (!disk->has_crashed && stat(disk->host->name, &status) == 0 &&
        status.st_ino == dir) {
        names_renew(disk, true);
    }
}

void disk_close_files(struct disk *disk)
{
    names_renew(disk, false);
}
