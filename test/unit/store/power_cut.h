/* SPDX-License-Identifier: Apache-2.0
 * A power cut at a chosen call that writes to a file or flushes one, for files
 * that are written over and over. Include it in one file of a program: it takes
 * the place of the C library's functions, for LMDB too, counts the calls, and
 * ends the process at the n-th one.
 *
 * Of what was written since the last flush of a file, each piece may be on the
 * disk or not; which ones is drawn from a seed. The same goes for a greater
 * length. Flushes cost nothing here. */
#ifndef QUORATE_TEST_UNIT_STORE_POWER_CUT_H
#define QUORATE_TEST_UNIT_STORE_POWER_CUT_H

#include "base/rng.h"
#include "lib/test.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum {
    POWER_CUT_EXIT = 99,
    POWER_CUT_WRITES_MAX = 4096,
    POWER_CUT_PAGE = 4096
};

/* What was there before a write. */
struct power_cut_write {
    int fd; /* owned */
    ino_t file;
    off_t offset;
    size_t size; /* 0: the file ended at `offset`, and was made longer */
    uint8_t *before;
};

static struct {
    bool is_on;
    uint64_t left; /* calls until the cut */
    struct rng rng;
    struct power_cut_write writes[POWER_CUT_WRITES_MAX];
    size_t count;
} power;

static void power_cut_now(void)
{
    size_t piece = rng_below(&power.rng, 2) == 0 ? 512 : POWER_CUT_PAGE;
    bool is_all = rng_below(&power.rng, 4) == 0;

    for (size_t i = power.count; i > 0; i--) {
        const struct power_cut_write *write = &power.writes[i - 1];

        if (write->size == 0 && (is_all || rng_below(&power.rng, 2) == 0)) {
            (void)syscall(SYS_ftruncate, write->fd, write->offset);
        }
        for (size_t at = 0; at < write->size; at += piece) {
            size_t left = write->size - at;

            if (is_all || rng_below(&power.rng, 2) == 0) {
                (void)syscall(SYS_pwrite64, write->fd, write->before + at,
                              left < piece ? left : piece,
                              write->offset + (off_t)at);
            }
        }
    }
    _exit(POWER_CUT_EXIT);
}

static void power_count(void)
{
    if (power.is_on) {
        if (power.left == 0) {
            power_cut_now();
        }
        power.left--;
    }
}

/* Begins to count: the process ends at the call after `left` more. */
static inline void power_cut_after(uint64_t left, uint64_t seed)
{
    power.left = left;
    power.count = 0;
    rng_init(&power.rng, seed);
    power.is_on = true;
}

/* The caller's own descriptor may take only whole pages, and no reads. */
static int power_reopen(int fd)
{
    char path[32];
    int own;

    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    own = open(path, O_RDWR | O_CLOEXEC);
    assert_true(own >= 0);
    return own;
}

static void power_note(int fd, size_t size, off_t offset)
{
    struct power_cut_write *write = &power.writes[power.count];
    struct stat file;

    /* What is written through such a descriptor is on disk at once. */
    if (!power.is_on || (fcntl(fd, F_GETFL) & O_DSYNC) != 0) {
        return;
    }
    assert_true(power.count < POWER_CUT_WRITES_MAX);
    assert_int_equal(fstat(fd, &file), 0);
    *write = (struct power_cut_write){.fd = power_reopen(fd),
                                      .file = file.st_ino,
                                      .offset = offset,
                                      .size = size,
                                      .before = calloc(1, size + 1)};
    assert_non_null(write->before);
    /* Behind the end there were zeros. */
    assert_true(syscall(SYS_pread64, write->fd, write->before, size, offset) >=
                0);
    power.count++;
}

static size_t power_size(const struct iovec *parts, int count)
{
    size_t size = 0;

    for (int i = 0; i < count; i++) {
        size += parts[i].iov_len;
    }
    return size;
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t offset)
{
    power_count();
    power_note(fd, size, offset);
    return syscall(SYS_pwrite64, fd, data, size, offset);
}

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t offset)
{
    power_count();
    power_note(fd, power_size(parts, count), offset);
    return syscall(SYS_pwritev, fd, parts, count, offset, 0);
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    power_count();
    power_note(fd, power_size(parts, count), lseek(fd, 0, SEEK_CUR));
    return syscall(SYS_writev, fd, parts, count);
}

int ftruncate(int fd, off_t length)
{
    struct stat file;

    power_count();
    assert_int_equal(fstat(fd, &file), 0);
    if (length > file.st_size) {
        power_note(fd, 0, file.st_size);
    }
    return (int)syscall(SYS_ftruncate, fd, length);
}

static int power_flush(int fd)
{
    struct stat file;
    size_t kept = 0;

    power_count();
    assert_int_equal(fstat(fd, &file), 0);
    for (size_t i = 0; i < power.count; i++) {
        if (power.writes[i].file == file.st_ino) {
            free(power.writes[i].before);
            (void)close(power.writes[i].fd);
        } else {
            power.writes[kept++] = power.writes[i];
        }
    }
    power.count = kept;
    power_count();
    return 0;
}

int fsync(int fd)
{
    return power_flush(fd);
}

int fdatasync(int fd)
{
    return power_flush(fd);
}

#endif
