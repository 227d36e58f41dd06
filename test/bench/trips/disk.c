/* SPDX-License-Identifier: Apache-2.0
 * Preloaded (LD_PRELOAD): gives the files of a process the timing of one
 * network volume, with the delays of delays.h for the node BENCH_NODE (1 to 3).
 *
 * All files share one queue, in which an operation starts `operation_us` after
 * the one before it, without bursts. An operation writes adjacent pages, up to
 * 256 KiB, and is durable `disk_us` after its start. Pages enter the queue when
 * they are flushed, written back, or written past the page cache. */
#include "delays.h"

#include <dlfcn.h>
#include <errno.h>
#include <linux/magic.h>
#include <pthread.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
    FILES = 1024,
    PAGE = 4096,
    PAGES = 256 * 1024, /* of a file; further pages wrap around */
    OPERATION_PAGES = 64,
};

struct file {
    bool dirty[PAGES];
    size_t first, end; /* all dirty pages are in this range */
    int64_t start_us;  /* of its last operation */
};

static volatile struct delays *delays;
static long node;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards the rest */
static struct file files[FILES];
static int64_t free_us; /* when the next operation may start */

__attribute__((constructor)) static void begin(void)
{
    const char *number = getenv("BENCH_NODE");

    if (number != NULL) {
        node = strtol(number, NULL, 10) - 1;
        delays = delays_map();
    }
}

static bool is_delayed(int fd)
{
    return delays != NULL && fd >= 0 && fd < FILES &&
           (delays->disk_us[node] != 0 || delays->operation_us != 0);
}

static void sleep_until(int64_t us)
{
    struct timespec until = {us / 1000000, us % 1000000 * 1000};

    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL) ==
           EINTR) {
    }
}

/* Queues the dirty pages, if `is_writing`. Returns when the last operation of
 * the file starts. */
static int64_t submit(int fd, bool is_writing)
{
    struct file *file = &files[fd];
    int64_t now = now_us();
    size_t run = 0;

    pthread_mutex_lock(&lock);
    for (size_t i = file->first; is_writing && i < file->end; i++) {
        run = file->dirty[i] ? run + 1 : 0;
        file->dirty[i] = false;
        if (run % OPERATION_PAGES == 1) {
            file->start_us = free_us > now ? free_us : now;
            free_us = file->start_us + delays->operation_us;
            delays->operations[node]++;
        }
    }
    file->end = is_writing ? 0 : file->end;
    now = file->start_us;
    pthread_mutex_unlock(&lock);
    return now;
}

static void flush(int fd)
{
    int64_t start = submit(fd, true);
    int64_t now = now_us();

    sleep_until((start > now ? start : now) + delays->disk_us[node]);
}

/* Always for the whole file. */
static void write_back(int fd, unsigned flags)
{
    if (flags & SYNC_FILE_RANGE_WAIT_BEFORE) {
        sleep_until(submit(fd, false) + delays->disk_us[node]);
    }
    submit(fd, flags & SYNC_FILE_RANGE_WRITE);
    if (flags & SYNC_FILE_RANGE_WAIT_AFTER) {
        sleep_until(submit(fd, false) + delays->disk_us[node]);
    }
}

/* `at` is negative for a write that has moved the file's position. */
static void written(int fd, off_t at, ssize_t size)
{
    struct file *file = &files[fd];
    struct stat status;
    int flags;

    if (size <= 0 || fstat(fd, &status) != 0 || !S_ISREG(status.st_mode)) {
        return;
    }
    flags = fcntl(fd, F_GETFL);
    at = at < 0 ? lseek(fd, 0, SEEK_CUR) - size : at;
    pthread_mutex_lock(&lock);
    for (off_t page = at / PAGE; page * PAGE < at + size; page++) {
        size_t i = (size_t)page % PAGES;

        file->dirty[i] = true;
        file->first = file->end == 0 || i < file->first ? i : file->first;
        file->end = i < file->end ? file->end : i + 1;
    }
    pthread_mutex_unlock(&lock);
    if (flags & O_DSYNC) {
        flush(fd);
    } else if (flags & O_DIRECT) {
        sleep_until(submit(fd, true));
    }
}

/* The files are on a tmpfs, where a member wouldn't pace its commits. */
int statfs(const char *path, struct statfs *ret_system)
{
    typeof(statfs) *next;
    int result;

    *(void **)&next = dlsym(RTLD_NEXT, "statfs");
    result = next(path, ret_system);
    if (result == 0 && delays != NULL && ret_system->f_type == TMPFS_MAGIC) {
        ret_system->f_type = EXT4_SUPER_MAGIC;
    }
    return result;
}

#define AFTER(type, name, parameters, arguments, step) \
    type name parameters                               \
    {                                                  \
        static typeof(name) *next;                     \
        type result;                                   \
                                                       \
        if (next == NULL) {                            \
            *(void **)&next = dlsym(RTLD_NEXT, #name); \
        }                                              \
        result = next arguments;                       \
        if (result >= 0 && is_delayed(fd)) {           \
            step;                                      \
        }                                              \
        return result;                                 \
    }

AFTER(int, fsync, (int fd), (fd), flush(fd))
AFTER(int, fdatasync, (int fd), (fd), flush(fd))
AFTER(int, sync_file_range, (int fd, off64_t at, off64_t n, unsigned flags),
      (fd, at, n, flags), write_back(fd, flags))
AFTER(ssize_t, write, (int fd, const void *p, size_t n), (fd, p, n),
      written(fd, -1, result))
AFTER(ssize_t, writev, (int fd, const struct iovec *v, int n), (fd, v, n),
      written(fd, -1, result))
AFTER(ssize_t, pwrite, (int fd, const void *p, size_t n, off_t at),
      (fd, p, n, at), written(fd, at, result))
AFTER(ssize_t, pwrite64, (int fd, const void *p, size_t n, off64_t at),
      (fd, p, n, at), written(fd, at, result))
AFTER(ssize_t, pwritev, (int fd, const struct iovec *v, int n, off_t at),
      (fd, v, n, at), written(fd, at, result))
AFTER(ssize_t, pwritev64, (int fd, const struct iovec *v, int n, off64_t at),
      (fd, v, n, at), written(fd, at, result))
