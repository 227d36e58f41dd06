/* SPDX-License-Identifier: Apache-2.0 */
#include "store/disk_calls.h"

#include "base/numbers.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { GAP_MAX_MS = 500, THREAD_IO_SIZE_MAX = 512 };

/* A mark has the call's number in its upper half, and the thread's id below. */
static _Atomic uint64_t marks[DISK_CALLS_MAX];
static _Atomic uint32_t call_count;
static _Atomic uint32_t flushed_count;

static thread_local uint32_t own_thread;
static thread_local _Atomic uint64_t *own_mark;

void disk_call_begin(void)
{
    uint64_t number = atomic_fetch_add(&call_count, 1);

    if (own_thread == 0) {
        own_thread = (uint32_t)syscall(SYS_gettid);
    }
    for (size_t i = 0; own_mark == NULL && i < DISK_CALLS_MAX; i++) {
        uint64_t unused = 0;

        if (atomic_compare_exchange_strong(&marks[i], &unused,
                                           number << 32 | own_thread)) {
            own_mark = &marks[i];
        }
    }
}

void disk_call_end(void)
{
    if (own_mark != NULL) {
        atomic_store(own_mark, 0);
        own_mark = NULL;
    }
}

uint32_t disk_calls_flushed(void)
{
    return atomic_load(&flushed_count);
}

/* --- Sampling ------------------------------------------------------------- */

/* Returns how many writes a thread has completed; 0 if proc(5) doesn't say. */
static uint64_t count_writes(uint32_t thread)
{
    static const char key[] = "syscw:";
    char text[THREAD_IO_SIZE_MAX] = "";
    char path[64];
    const char *found;
    int fd;

    (void)snprintf(path, sizeof(path), "/proc/self/task/%u/io",
                   (unsigned)thread);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return 0;
    }
    found = read(fd, text, sizeof(text) - 1) > 0 ? strstr(text, key) : NULL;
    (void)close(fd); /* only read from */
    return found == NULL ? 0 : strtoull(found + sizeof(key) - 1, NULL, 10);
}

static void sample(struct disk_call_sample *call, uint64_t mark,
                   uint64_t elapsed_ms)
{
    uint64_t writes;

    if (mark == 0 || mark != call->mark) {
        *call = (struct disk_call_sample){.mark = mark};
        return;
    }
    writes = count_writes((uint32_t)mark);
    if (writes > call->writes) {
        call->writes = writes;
        call->waited_ms = 0;
    } else {
        call->waited_ms += elapsed_ms;
    }
}

uint64_t disk_calls_sample(struct disk_calls_view *view, uint64_t now_ms)
{
    uint64_t elapsed_ms =
        u64_min(u64_minus(now_ms, view->sampled_ms), GAP_MAX_MS);
    uint64_t longest_ms = 0;

    view->sampled_ms = now_ms;
    for (size_t i = 0; i < DISK_CALLS_MAX; i++) {
        sample(&view->calls[i], atomic_load(&marks[i]), elapsed_ms);
        longest_ms = u64_max(longest_ms, view->calls[i].waited_ms);
    }
    return longest_ms;
}

/* --- Marked system calls -------------------------------------------------- */

int disk_fsync(int fd)
{
    int rv;

    disk_call_begin();
    rv = fsync(fd);
    disk_call_end();
    return rv;
}

int disk_fdatasync(int fd)
{
    int rv;

    disk_call_begin();
    rv = fdatasync(fd);
    disk_call_end();
    atomic_fetch_add(&flushed_count, rv == 0 ? 1U : 0U);
    return rv;
}

int disk_fallocate(int fd, int mode, off_t offset, off_t size)
{
    int rv;

    disk_call_begin();
    rv = fallocate(fd, mode, offset, size);
    disk_call_end();
    return rv;
}

ssize_t disk_pwrite(int fd, const void *data, size_t size, off_t offset)
{
    ssize_t rv;

    disk_call_begin();
    rv = pwrite(fd, data, size, offset);
    disk_call_end();
    return rv;
}

ssize_t disk_pwritev(int fd, const struct iovec *parts, int count, off_t offset)
{
    ssize_t rv;

    disk_call_begin();
    rv = pwritev(fd, parts, count, offset);
    disk_call_end();
    return rv;
}
