/* SPDX-License-Identifier: Apache-2.0 */
#include "io/log_output.h"

#include "io/loop.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    WAITING_SIZE_MAX = 256 * 1024,
    BLOCKED_US = 5000000,
    EXIT_MS = 1000, /* for the reader to take the next line */
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static struct {
    char waiting[WAITING_SIZE_MAX];
    size_t size;
    uint64_t stuck_us; /* since when no waiting line has been written */
    uint64_t dropped;
    bool flushes_at_exit;
} output;

/* Another process may fill a shared pipe between the poll and the write.
 * O_NONBLOCK would affect that process too, unless the pipe is opened again. */
static int open_own_pipe(void)
{
    struct stat status;

    return fstat(STDERR_FILENO, &status) == 0 && S_ISFIFO(status.st_mode)
               ? open("/proc/self/fd/2", O_WRONLY | O_NONBLOCK | O_CLOEXEC)
               : -1;
}

/* Returns false if the line has to wait. Other errors have nobody to tell. */
static bool try_line(const char *line, size_t size, int wait_ms)
{
    struct pollfd out = {.fd = STDERR_FILENO, .events = POLLOUT};
    bool is_full;
    int own;

    if (poll(&out, 1, wait_ms) == 0) {
        return false;
    }
    own = open_own_pipe();
    is_full = write(own >= 0 ? own : STDERR_FILENO, line, size) < 0 &&
              errno == EAGAIN;
    if (own >= 0) {
        (void)close(own); /* a pipe has nothing to flush */
    }
    return !is_full;
}

static void write_waiting(int wait_ms)
{
    size_t done = 0;

    while (done < output.size) {
        const char *line = output.waiting + done;
        const char *end = memchr(line, '\n', output.size - done);
        size_t size =
            end == NULL ? output.size - done : (size_t)(end - line) + 1;

        if (!try_line(line, size, wait_ms)) {
            break;
        }
        done += size;
    }
    if (done > 0) {
        output.size -= done;
        output.stuck_us = loop_clock_us();
        memmove(output.waiting, output.waiting + done, output.size);
    }
}

static void flush_at_exit(void)
{
    (void)pthread_mutex_lock(&mutex);
    write_waiting(EXIT_MS);
    (void)pthread_mutex_unlock(&mutex);
}

static void keep(const char *line, size_t size)
{
    if (size > sizeof(output.waiting) - output.size) {
        output.dropped++;
        return;
    }
    if (output.size == 0) {
        output.stuck_us = loop_clock_us();
    }
    memcpy(output.waiting + output.size, line, size);
    output.size += size;
    if (!output.flushes_at_exit) {
        output.flushes_at_exit = atexit(flush_at_exit) == 0;
    }
}

void log_output_put(const char *line, size_t size)
{
    (void)pthread_mutex_lock(&mutex);
    write_waiting(0);
    if (output.size > 0 || !try_line(line, size, 0)) {
        keep(line, size);
    }
    (void)pthread_mutex_unlock(&mutex);
}

uint64_t log_output_flush(void)
{
    uint64_t dropped = 0;

    (void)pthread_mutex_lock(&mutex);
    write_waiting(0);
    if (output.size == 0) {
        dropped = output.dropped;
        output.dropped = 0;
    }
    (void)pthread_mutex_unlock(&mutex);
    return dropped;
}

bool log_output_is_blocked(uint64_t *ret_dropped)
{
    bool is_blocked;

    (void)pthread_mutex_lock(&mutex);
    is_blocked =
        output.size > 0 && loop_clock_us() >= output.stuck_us + BLOCKED_US;
    *ret_dropped = output.dropped;
    (void)pthread_mutex_unlock(&mutex);
    return is_blocked;
}
