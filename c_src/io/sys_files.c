/* SPDX-License-Identifier: Apache-2.0
 * Files that are read or written whole, and the memory of this process. */
#include "base/err.h"
#include "io/sys.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

enum {
    READ_SIZE = 64 * 1024,
    COOKIE_FILE_MAX = 4096, /* bytes; white space may follow the cookie */
    COOKIE_MAX = 255,
    STATM_MAX = 256,
};

/* Appends the rest of `fd`, at most `size_max` bytes. The buffer may have one
 * more byte, which shows that the file is too long. */
static int read_all(int fd, size_t size_max, struct buf *content)
{
    buf_init(content, size_max + 1);
    while (content->size <= size_max) {
        size_t left = size_max + 1 - content->size;
        size_t want = left < READ_SIZE ? left : READ_SIZE;
        uint8_t *room = buf_reserve(content, want);
        ssize_t got;

        if (room == NULL) {
            return ERR_NOMEM;
        }
        got = read(fd, room, want);
        if (got == 0) {
            return 0;
        }
        if (got > 0) {
            buf_commit(content, (size_t)got);
        } else if (errno != EINTR) {
            return ERR_IO;
        }
    }
    return ERR_LIMIT;
}

static int open_for_reading(const char *path, int *ret_fd)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);

    if (fd < 0) {
        return errno == ENOENT || errno == ENOTDIR ? ERR_NOT_FOUND : ERR_IO;
    }
    *ret_fd = fd;
    return 0;
}

int sys_read_file(const char *path, size_t size_max, struct buf *ret_content)
{
    struct buf content;
    int fd = -1;
    int rv = open_for_reading(path, &fd);

    if (rv != 0) {
        return rv;
    }
    rv = read_all(fd, size_max, &content);
    (void)close(fd); /* nothing was written */
    if (rv != 0) {
        buf_close(&content);
        return rv;
    }
    buf_close(ret_content);
    *ret_content = content;
    return 0;
}

/* --- Secrets, cookies ----------------------------------------------------- */

/* Returns whether this process could remove permissions: not from a file of
 * another owner, nor on a read-only file system, as for mounted secrets. */
static bool is_ours_to_change(int fd, const struct stat *status)
{
    struct statvfs system;

    return status->st_uid == geteuid() && fstatvfs(fd, &system) == 0 &&
           (system.f_flag & ST_RDONLY) == 0;
}

int sys_check_secret(int fd, const char *what, const char *path,
                     struct buf *error)
{
    struct stat status;
    mode_t open_to;
    bool is_changeable;

    if (fstat(fd, &status) != 0) {
        buf_printf(error, "cannot stat the %s %s: %s", what, path,
                   strerror(errno));
        return ERR_IO;
    }
    if (!S_ISREG(status.st_mode)) {
        buf_printf(error, "the %s %s is not a regular file", what, path);
        return ERR_BADARG;
    }
    open_to = status.st_mode & (S_IRWXG | S_IRWXO);
    if (open_to == 0) {
        return 0;
    }
    is_changeable = is_ours_to_change(fd, &status);
    /* Kubernetes gives a process access to secrets by their group. If root owns
     * the file, root decides who is in that group. */
    if (!is_changeable && open_to == S_IRGRP && status.st_uid == 0) {
        return 0;
    }
    buf_printf(error, "the %s %s is open to others (mode %04o); ", what, path,
               (unsigned)(status.st_mode & 07777));
    if (is_changeable) {
        buf_printf(error, "run: chmod 600 %s", path);
    } else {
        buf_printf(error, "let its owner give it mode 0400, or a mounted "
                          "secret 0440 where it is mounted");
    }
    return ERR_FORBIDDEN;
}

/* Cuts the content of a cookie file to the cookie, as a virtual machine does:
 * the printable characters up to the end of the line, including blanks. Only
 * blanks and line ends may follow. Returns NULL, or the error. */
static const char *find_cookie(struct buf *content)
{
    const uint8_t *data = content->data;
    size_t size = 0;
    size_t end;

    while (size < content->size && data[size] >= ' ' && data[size] <= '~') {
        size++;
    }
    end = size;
    while (end < content->size &&
           (data[end] == '\n' || data[end] == '\r' || data[end] == ' ')) {
        end++;
    }
    if (content->size >= 3 && memcmp(data, "\xef\xbb\xbf", 3) == 0) {
        return "begins with a byte-order mark; save it without";
    }
    if (end < content->size) {
        return end > size && data[end] > ' ' && data[end] <= '~'
                   ? "has more than one line"
                   : "has characters that an Erlang cookie cannot have; use "
                     "letters and digits";
    }
    content->size = size;
    return NULL;
}

static int take_cookie(struct buf *content, const char *path, struct buf *error)
{
    const char *wrong = find_cookie(content);
    size_t blanks = 0;

    if (wrong != NULL) {
        buf_printf(error, "the cookie file %s %s", path, wrong);
        return ERR_BADARG;
    }
    while (blanks < content->size && content->data[blanks] == ' ') {
        blanks++;
    }
    if (blanks == content->size || content->size > COOKIE_MAX) {
        buf_printf(error,
                   "the cookie file %s must hold 1 to %d characters; it has "
                   "%zu",
                   path, (int)COOKIE_MAX, content->size - blanks);
        return ERR_BADARG;
    }
    return 0;
}

int sys_read_secret(const char *what, const char *path, size_t size_max,
                    struct buf *content, struct buf *error)
{
    /* A named pipe is refused, and must not block before that. */
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    int rv;

    if (fd < 0) {
        rv = errno == ENOENT || errno == ENOTDIR ? ERR_NOT_FOUND : ERR_IO;
        buf_printf(error, "cannot read the %s %s: %s", what, path,
                   strerror(errno));
        return rv;
    }
    rv = sys_check_secret(fd, what, path, error);
    if (rv == 0 && (rv = read_all(fd, size_max, content)) != 0) {
        buf_printf(error, "cannot read the %s %s: ", what, path);
        if (rv == ERR_LIMIT) {
            buf_printf(error, "it has more than %zu KiB", size_max / 1024);
        } else {
            buf_printf(error, "%s", err_text(rv));
        }
    }
    (void)close(fd); /* nothing was written */
    return rv;
}

int sys_read_cookie(const char *path, struct buf *ret_cookie, struct buf *error)
{
    struct buf content;
    int rv;

    buf_init(&content, 0);
    rv = sys_read_secret("cookie file", path, COOKIE_FILE_MAX, &content, error);
    rv = rv != 0 ? rv : take_cookie(&content, path, error);
    if (rv != 0) {
        buf_wipe(&content);
        return rv;
    }
    buf_close(ret_cookie);
    *ret_cookie = content;
    return 0;
}

/* --- Writing -------------------------------------------------------------- */

static int error_of_errno(void)
{
    return errno == ENOSPC || errno == EDQUOT ? ERR_NO_SPACE : ERR_IO;
}

int sys_write_all(int fd, struct bytes content)
{
    while (content.size > 0) {
        ssize_t put = write(fd, content.data, content.size);

        if (put < 0 && errno == EINTR) {
            continue;
        }
        if (put <= 0) {
            errno = put == 0 ? EIO : errno;
            return -1;
        }
        content = bytes_of(content.data + put, content.size - (size_t)put);
    }
    return 0;
}

/* `mode` is O_TRUNC or O_EXCL. */
static int open_for_writing(const char *path, int mode, int *ret_fd)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | mode, 0600);

    if (fd < 0) {
        return errno == EEXIST ? ERR_EXISTS : error_of_errno();
    }
    *ret_fd = fd;
    return 0;
}

/* Closes the file in any case. */
static int write_synced(int fd, struct bytes content)
{
    int rv = 0;

    if (sys_write_all(fd, content) != 0 || fsync(fd) != 0) {
        rv = error_of_errno();
    }
    if (close(fd) != 0 && rv == 0) {
        rv = error_of_errno();
    }
    return rv;
}

int sys_sync_dir(const char *dir)
{
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rv = 0;

    if (fd < 0) {
        return ERR_IO;
    }
    if (fsync(fd) != 0) {
        rv = error_of_errno();
    }
    (void)close(fd); /* fsync has reported all errors */
    return rv;
}

static int sync_directory_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    char dir[PATH_MAX];
    int size = snprintf(dir, sizeof(dir), "%.*s",
                        slash == NULL ? 1 : (int)(slash - path) + 1,
                        slash == NULL ? "." : path);

    return size < 0 || (size_t)size >= sizeof(dir) ? ERR_BADARG
                                                   : sys_sync_dir(dir);
}

int sys_write_file(const char *path, struct bytes content)
{
    char temporary[PATH_MAX];
    int size = snprintf(temporary, sizeof(temporary), "%s.new", path);
    int fd = -1;
    int rv;

    if (size < 0 || (size_t)size >= sizeof(temporary)) {
        return ERR_BADARG;
    }
    rv = open_for_writing(temporary, O_TRUNC, &fd);
    if (rv != 0) {
        return rv;
    }
    rv = write_synced(fd, content);
    if (rv == 0 && rename(temporary, path) != 0) {
        rv = error_of_errno();
    }
    if (rv != 0) {
        (void)unlink(temporary); /* it may not exist */
        return rv;
    }
    return sync_directory_of(path);
}

int sys_create_file(const char *path, struct bytes content)
{
    int fd = -1;
    int rv = open_for_writing(path, O_EXCL, &fd);

    if (rv != 0) {
        return rv;
    }
    rv = write_synced(fd, content);
    if (rv != 0) {
        (void)unlink(path); /* an incomplete file must not stay */
        return rv;
    }
    return sync_directory_of(path);
}

/* --- Memory --------------------------------------------------------------- */

uint64_t sys_wall_s(void)
{
    return (uint64_t)time(NULL);
}

uint64_t sys_wall_ms(void)
{
    return sys_wall_us() / 1000;
}

uint64_t sys_wall_us(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now); /* the clock exists */
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

uint64_t sys_resident_bytes(void)
{
    struct buf content;
    uint64_t pages = 0;
    long page_size = sysconf(_SC_PAGESIZE);

    buf_init(&content, STATM_MAX);
    if (page_size > 0 &&
        sys_read_file("/proc/self/statm", STATM_MAX, &content) == 0) {
        char *field;

        buf_put_u8(&content, 0);
        /* proc(5): size, resident, ... in pages. */
        field =
            buf_error(&content) == 0 ? strchr((char *)content.data, ' ') : NULL;
        pages = field == NULL ? 0 : strtoull(field, NULL, 10);
    }
    buf_close(&content);
    return pages * (uint64_t)(page_size > 0 ? page_size : 0);
}

int sys_disk_space(const char *dir, uint64_t *ret_free_bytes,
                   uint64_t *ret_size_bytes)
{
    struct statvfs system;

    if (statvfs(dir, &system) != 0) {
        return ERR_IO;
    }
    *ret_free_bytes = (uint64_t)system.f_bavail * system.f_frsize;
    *ret_size_bytes = (uint64_t)system.f_blocks * system.f_frsize;
    return 0;
}
