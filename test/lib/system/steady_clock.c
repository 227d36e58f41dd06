/* SPDX-License-Identifier: Apache-2.0
 * Takes the place of the C library's clock_gettime(), so that CLOCK_BOOTTIME
 * stands still while a busy machine doesn't run the program. Elections, leases
 * and the deadlines of calls and handshakes follow this clock (loop_now_ms()).
 * For programs whose loops take a turn at least every 10 ms. */
#include <pthread.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum {
    SECOND_NS = 1000 * 1000 * 1000,
    STEP_MAX_NS = 20 * 1000 * 1000, /* between two readings */
};

static int64_t steady_ns(void)
{
    static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
    static int64_t last_ns;
    static int64_t skipped_ns;
    struct timespec real = {0};
    int64_t now_ns;

    (void)pthread_mutex_lock(&mutex);
    (void)syscall(SYS_clock_gettime, CLOCK_BOOTTIME, &real);
    now_ns = (int64_t)real.tv_sec * SECOND_NS + real.tv_nsec;
    if (last_ns != 0 && now_ns - last_ns > STEP_MAX_NS) {
        skipped_ns += now_ns - last_ns - STEP_MAX_NS;
    }
    last_ns = now_ns;
    now_ns -= skipped_ns;
    (void)pthread_mutex_unlock(&mutex);
    return now_ns;
}

int clock_gettime(clockid_t id, struct timespec *ret_time)
{
    int64_t now_ns;

    if (id != CLOCK_BOOTTIME) {
        return (int)syscall(SYS_clock_gettime, id, ret_time);
    }
    now_ns = steady_ns();
    *ret_time = (struct timespec){.tv_sec = now_ns / SECOND_NS,
                                  .tv_nsec = now_ns % SECOND_NS};
    return 0;
}
