/* SPDX-License-Identifier: Apache-2.0
 * Notices a write or flush that doesn't return. Threads mark each call to the
 * disk, and the loop samples the marks, without a lock. Only the time inside a
 * single call counts, so a long queue or a paced commit is no hang.
 *
 * The marks belong to the process, which has one data directory. */
#ifndef QUORATE_STORE_DISK_CALLS_H
#define QUORATE_STORE_DISK_CALLS_H

#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>

enum { DISK_CALLS_MAX = 16 }; /* at a time; further calls aren't marked */

/* These don't nest, and leave errno unchanged. Between them a library may
 * write many times: the kernel's count of a thread's writes tells them apart.
 */
void disk_call_begin(void);
void disk_call_end(void);

/* The system calls, with their marks. */
int disk_fsync(int fd);
int disk_fdatasync(int fd);
int disk_fallocate(int fd, int mode, off_t offset, off_t size);
ssize_t disk_pwrite(int fd, const void *data, size_t size, off_t offset);
ssize_t disk_pwritev(int fd, const struct iovec *parts, int count,
                     off_t offset);

/* Counts the successful calls of disk_fdatasync(); wraps around. */
uint32_t disk_calls_flushed(void);

struct disk_call_sample {
    uint64_t mark; /* 0: no call */
    uint64_t writes;
    uint64_t waited_ms;
};

/* Begins as zeros. */
struct disk_calls_view {
    uint64_t sampled_ms;
    struct disk_call_sample calls[DISK_CALLS_MAX];
};

/* Returns how long the oldest call has been waiting. Call it several times a
 * second: a longer gap is taken for a pause of the process, and left out. */
uint64_t disk_calls_sample(struct disk_calls_view *view, uint64_t now_ms);

#endif
