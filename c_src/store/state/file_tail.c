/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/file_tail.h"

#include "base/numbers.h"
#include "store/file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    CHANGES_MIN = 32,    /* fewer append only a few pages */
    PAGES_OF_CHANGE = 3, /* a leaf, its new sibling, and their branch */
    HOLE_MAX = 8 * 1024 * 1024,
    /* The kernel cuts longer advice to the device's read-ahead. */
    STEP = 128 * 1024,
};

void file_tail_init(struct file_tail *tail, const char *dir)
{
    static const uint32_t types[] = {0xef53 /* ext4 */, 0 /* the end */};

    *tail = (struct file_tail){.changes_min = file_system_is_one_of(dir, types)
                                                  ? CHANGES_MIN
                                                  : SIZE_MAX};
}

/* A file that lacks pages in use stays as it is, so that a start still finds
 * that it was cut off. */
static bool lengthen(int fd, uint64_t used, uint64_t end)
{
    struct stat file;

    return fstat(fd, &file) == 0 && (uint64_t)file.st_size >= used &&
           ((uint64_t)file.st_size >= end || ftruncate(fd, (off_t)end) == 0);
}

void file_tail_extend(struct file_tail *tail, MDB_env *env, size_t changes)
{
    mdb_filehandle_t fd;
    MDB_envinfo info;
    MDB_stat stat;
    uint64_t used;
    uint64_t end;

    if (changes < tail->changes_min || mdb_env_info(env, &info) != 0 ||
        mdb_env_stat(env, &stat) != 0 || mdb_env_get_fd(env, &fd) != 0) {
        return;
    }
    used = ((uint64_t)info.me_last_pgno + 1) * stat.ms_psize;
    end = used +
          u64_min((uint64_t)changes * PAGES_OF_CHANGE * stat.ms_psize + STEP,
                  HOLE_MAX);
    end = u64_min(end, info.me_mapsize) / STEP * STEP;
    if (end <= tail->end || !lengthen(fd, used, end)) {
        return;
    }
    for (uint64_t at = u64_max(used, tail->end); at < end; at += STEP) {
        (void)posix_fadvise(fd, (off_t)at, STEP, POSIX_FADV_WILLNEED);
    }
    tail->end = end;
}
