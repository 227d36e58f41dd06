/* SPDX-License-Identifier: Apache-2.0
 * The C library's functions that open, write and flush files. The files are
 * real, because LMDB maps them, but it only reads through that map. So these
 * functions see each change, and tell disks.c of it. Nothing is really flushed.
 */
#undef _FORTIFY_SOURCE
#include "base/ensure.h"
#include "sim/cluster/system/system.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { DESCRIPTORS_MAX = 1024 };

/* Set at each open, so closing a descriptor needn't clear it. */
static struct descriptor {
    struct disk *disk; /* NULL: not a regular file of a member */
    ino_t file;
    bool is_synchronous;
    bool appends;
} descriptors[DESCRIPTORS_MAX];

/* The old content of a sector has to be readable. Whether O_DIRECT works would
 * depend on the machine. */
static int open_file(int dir_fd, const char *path, int flags, mode_t mode)
{
    struct disk *disk = world.current != NULL ? world.current->disk : NULL;
    int real_flags = flags & ~(O_DIRECT | O_SYNC);
    struct stat status;
    int fd;

    if ((flags & O_ACCMODE) == O_WRONLY) {
        real_flags = (real_flags & ~O_ACCMODE) | O_RDWR;
    }
    fd = (int)syscall(SYS_openat, dir_fd, path, real_flags, mode);
    if (fd < 0) {
        return fd;
    }
    ensure(fd < DESCRIPTORS_MAX);
    descriptors[fd].disk = NULL;
    if (disk != NULL && fstat(fd, &status) == 0 && S_ISREG(status.st_mode)) {
        descriptors[fd] =
            (struct descriptor){.disk = disk,
                                .file = status.st_ino,
                                .is_synchronous = (flags & O_DSYNC) != 0,
                                .appends = (flags & O_APPEND) != 0};
        if (status.st_size == 0) {
            disk_forget_file(disk,
                             status.st_ino); /* its number may be reused */
        }
    }
    return fd;
}

int openat(int dir_fd, const char *path, int flags, ...)
{
    va_list args;
    mode_t mode;

    va_start(args, flags);
    mode = (flags & O_CREAT) != 0 ? va_arg(args, mode_t) : 0;
    va_end(args);
    return open_file(dir_fd, path, flags, mode);
}

int open(const char *path, int flags, ...)
{
    va_list args;
    mode_t mode;

    va_start(args, flags);
    mode = (flags & O_CREAT) != 0 ? va_arg(args, mode_t) : 0;
    va_end(args);
    return open_file(AT_FDCWD, path, flags, mode);
}

/* _FORTIFY_SOURCE calls these two if the flags aren't constant. */
int __open_2(const char *path, int flags);
int __openat_2(int dir_fd, const char *path, int flags);

int __open_2(const char *path, int flags)
{
    return open_file(AT_FDCWD, path, flags, 0);
}

int __openat_2(int dir_fd, const char *path, int flags)
{
    return open_file(dir_fd, path, flags, 0);
}

/* A member reports the time of its snapshot. */
int fstat(int fd, struct stat *ret_status)
{
    const int rv = fstatat(fd, "", ret_status, AT_EMPTY_PATH);

    ret_status->st_mtim = (struct timespec){.tv_sec = (time_t)sys_wall_s()};
    return rv;
}

static int fail_with(int error)
{
    errno = error;
    return -1;
}

static int check_write(struct disk *disk, int fd, off_t end)
{
    struct stat status;

    if (disk_is_full(disk) && fstat(fd, &status) == 0 && end > status.st_size) {
        return disk_check_growth(disk);
    }
    return disk_check_call(disk, DISK_WRITES_FAIL);
}

int fallocate(int fd, int mode, off_t offset, off_t size)
{
    struct disk *disk = descriptors[fd].disk;
    const int error = disk != NULL && disk_is_full(disk)
                          ? check_write(disk, fd, offset + size)
                          : 0;

    return error != 0 ? fail_with(error)
                      : (int)syscall(SYS_fallocate, fd, mode, offset, size);
}

/* An offset of -1 stands for the file's position, as in pwritev2(2). */
static ssize_t write_parts(int fd, const struct iovec *parts, int count,
                           off_t offset)
{
    const struct descriptor *descriptor = &descriptors[fd];
    uint64_t number = 0;
    size_t size = 0;
    ssize_t written;

    ensure(fd >= 0 && fd < DESCRIPTORS_MAX);
    for (int i = 0; i < count; i++) {
        size += parts[i].iov_len;
    }
    if (descriptor->disk != NULL) {
        const int whence = descriptor->appends ? SEEK_END : SEEK_CUR;
        const off_t at = offset < 0 ? lseek(fd, 0, whence) : offset;
        const int error = check_write(descriptor->disk, fd, at + (off_t)size);

        if (error != 0) {
            return fail_with(error);
        }
        number =
            disk_before_write(descriptor->disk, fd, descriptor->file, at, size);
    }
    written = offset < 0 ? syscall(SYS_writev, fd, parts, count)
                         : syscall(SYS_pwritev, fd, parts, count, offset, 0);
    if (descriptor->disk != NULL && descriptor->is_synchronous &&
        disk_flush(descriptor->disk, descriptor->file, number) != 0) {
        return fail_with(EIO);
    }
    return written;
}

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t offset)
{
    return write_parts(fd, parts, count, offset);
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    return write_parts(fd, parts, count, -1);
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t offset)
{
    const struct iovec part = {(void *)(uintptr_t)data, size};

    return write_parts(fd, &part, 1, offset);
}

ssize_t write(int fd, const void *data, size_t size)
{
    return pwrite(fd, data, size, -1);
}

/* Flushing a directory counts as a call, at which the member can crash. */
int fsync(int fd)
{
    struct disk *disk = world.current != NULL ? world.current->disk : NULL;
    struct stat status;

    ensure(fd >= 0 && fd < DESCRIPTORS_MAX);
    if (disk == NULL) {
        return 0;
    }
    if (disk_flush(disk,
                   descriptors[fd].disk != NULL ? descriptors[fd].file : 0,
                   0) != 0) {
        return fail_with(EIO);
    }
    if (descriptors[fd].disk == NULL && fstat(fd, &status) == 0) {
        disk_flush_names(disk, status.st_ino);
    }
    return 0;
}

int fdatasync(int fd)
{
    return fsync(fd);
}
