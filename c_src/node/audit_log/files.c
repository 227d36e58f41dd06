/* SPDX-License-Identifier: Apache-2.0
 * Each series has two files. A full file replaces the older one. */
#include "io/sys.h"
#include "node/audit_log/internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

static const struct {
    const char *name;
    uint64_t eighths; /* of the size limit, for each of its files */
} all_series[AUDIT_SERIES] = {[AUDIT_CALLS] = {"audit", 3},
                              [AUDIT_REFUSED] = {"refused", 1}};

void audit_path(const struct audit_files *files, enum audit_series series,
                bool is_older, char ret_path[AUDIT_PATH_SIZE])
{
    (void)snprintf(ret_path, AUDIT_PATH_SIZE, "%s/%s%s.jsonl", files->dir,
                   all_series[series].name, is_older ? ".1" : "");
}

/* The functions below return 0 or an errno. */

/* Appends all of the lines or nothing. A line that a crash has torn gets its
 * end first. */
static int append(int fd, off_t size, struct bytes lines)
{
    char last = '\n';
    int error = 0;

    if ((size > 0 && pread(fd, &last, 1, size - 1) < 0) ||
        (last != '\n' && sys_write_all(fd, bytes_of_string("\n")) != 0) ||
        sys_write_all(fd, lines) != 0 || fdatasync(fd) != 0) {
        error = errno;
        (void)!ftruncate(fd, size); /* otherwise lines are there twice */
    }
    return error;
}

static struct bytes lines_within(struct bytes lines, uint64_t size_max)
{
    size_t size = lines.size < size_max ? lines.size : (size_t)size_max;

    while (size > 0 && lines.data[size - 1] != '\n') {
        size--;
    }
    return bytes_of(lines.data, size);
}

/* Appends the lines that fit into the newer file; `ret_size` 0: it is full. */
static int fill(const struct audit_files *files, enum audit_series series,
                struct bytes lines, size_t *ret_size)
{
    uint64_t size_max = files->size_max / 8 * all_series[series].eighths;
    char path[AUDIT_PATH_SIZE];
    struct stat status = {0};
    int error;
    int fd;

    audit_path(files, series, false, path);
    fd = open(path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0) {
        return errno;
    }
    error = fstat(fd, &status) != 0 ? errno : 0;
    /* One byte is for the end of a torn line. */
    lines = lines_within(lines, (uint64_t)status.st_size < size_max
                                    ? size_max - (uint64_t)status.st_size - 1
                                    : 0);
    if (error == 0 && status.st_size == 0 && sys_sync_dir(files->dir) != 0) {
        error = EIO;
    }
    if (error == 0 && lines.size > 0) {
        error = append(fd, status.st_size, lines);
    }
    (void)close(fd); /* all was synced */
    *ret_size = error == 0 ? lines.size : 0;
    return error;
}

static int rotate(const struct audit_files *files, enum audit_series series,
                  bool *has_erased)
{
    char newer[AUDIT_PATH_SIZE];
    char older[AUDIT_PATH_SIZE];
    bool has_older;

    audit_path(files, series, false, newer);
    audit_path(files, series, true, older);
    has_older = access(older, F_OK) == 0;
    if (rename(newer, older) != 0) {
        return errno;
    }
    *has_erased = *has_erased || has_older;
    return 0;
}

struct audit_written audit_write(const struct audit_files *files,
                                 enum audit_series series, struct bytes lines)
{
    struct audit_written written = {.size = 0};

    while (written.error == 0 && written.size < lines.size) {
        size_t size = 0;

        written.error =
            fill(files, series,
                 bytes_of(lines.data + written.size, lines.size - written.size),
                 &size);
        written.size += size;
        if (written.error == 0 && size == 0) {
            written.error = rotate(files, series, &written.has_erased);
        }
    }
    return written;
}
