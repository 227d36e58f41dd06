/* SPDX-License-Identifier: Apache-2.0
 * Preloaded (LD_PRELOAD) for imports_bench.erl: the first flushes of
 * entries.mdb are slow enough to start pacing. Each wait for that file appends
 * a byte to entries.mdb.waits. The file system looks like ext4, because others
 * may not be paced. */
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/statfs.h>
#include <unistd.h>

enum { SLOW_FLUSHES = 5, SLOW_US = 250000 };

/* Returns the waits so far, or 0 for another file. */
static off_t count_wait(int fd)
{
    char target[PATH_MAX] = "";
    char path[PATH_MAX + sizeof(".waits")];
    off_t count;
    int waits;

    snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    if (readlink(path, target, sizeof(target) - 1) < 0 ||
        strstr(target, "/entries.mdb") == NULL) {
        return 0;
    }
    snprintf(path, sizeof(path), "%s.waits", target);
    waits = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    count = write(waits, ".", 1) == 1 ? lseek(waits, 0, SEEK_CUR) : 0;
    close(waits);
    return count;
}

int fdatasync(int fd)
{
    off_t count = count_wait(fd);

    return count > 0 && count <= SLOW_FLUSHES ? usleep(SLOW_US) : 0;
}

int sync_file_range(int fd, off64_t offset, off64_t size, unsigned flags)
{
    (void)offset;
    (void)size;
    (void)flags;
    (void)count_wait(fd);
    return 0;
}

int statfs(const char *path, struct statfs *ret_system)
{
    typeof(statfs) *next;
    int result;

    *(void **)&next = dlsym(RTLD_NEXT, "statfs");
    result = next(path, ret_system);
    ret_system->f_type = EXT4_SUPER_MAGIC;
    return result;
}
