/* SPDX-License-Identifier: Apache-2.0
 * Files stay in memory: takes the place of the C library's functions that wait
 * for a disk. For programs that start many members and cut no power; what is on
 * disk after that is looked at by the tests of store/. */
#undef _FORTIFY_SOURCE /* it defines open() and openat() inline */

#include <fcntl.h>
#include <stdarg.h>
#include <sys/syscall.h>
#include <unistd.h>

static int open_cached(int dir_fd, const char *name, int flags, va_list args)
{
    unsigned mode = (flags & O_CREAT) != 0 || (flags & O_TMPFILE) == O_TMPFILE
                        ? va_arg(args, unsigned)
                        : 0;

    return (int)syscall(SYS_openat, dir_fd, name,
                        flags & ~(O_DIRECT | O_DSYNC | O_SYNC), mode);
}

int openat(int dir_fd, const char *name, int flags, ...)
{
    va_list args;
    int fd;

    va_start(args, flags);
    fd = open_cached(dir_fd, name, flags, args);
    va_end(args);
    return fd;
}

int open(const char *name, int flags, ...)
{
    va_list args;
    int fd;

    va_start(args, flags);
    fd = open_cached(AT_FDCWD, name, flags, args);
    va_end(args);
    return fd;
}

int fsync(int fd)
{
    (void)fd;
    return 0;
}

int fdatasync(int fd)
{
    (void)fd;
    return 0;
}

int sync_file_range(int fd, off64_t offset, off64_t size, unsigned flags)
{
    (void)fd;
    (void)offset;
    (void)size;
    (void)flags;
    return 0;
}
