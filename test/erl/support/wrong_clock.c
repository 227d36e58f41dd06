/* SPDX-License-Identifier: Apache-2.0
 * Preloaded into a program: its wall clock is ahead by WRONG_CLOCK_AHEAD_S
 * seconds, which may be negative, or else by 100 s. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t ahead_s = 100;

__attribute__((constructor)) static void read_environment(void)
{
    const char *text = getenv("WRONG_CLOCK_AHEAD_S");

    if (text != NULL) {
        ahead_s = strtoll(text, NULL, 10);
    }
}

int clock_gettime(clockid_t clock, struct timespec *ret_now)
{
    int rv = (int)syscall(SYS_clock_gettime, clock, ret_now);

    if (rv == 0 && clock == CLOCK_REALTIME) {
        ret_now->tv_sec += ahead_s;
    }
    return rv;
}

time_t time(time_t *ret_now)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_REALTIME, &now); /* the clock exists */
    if (ret_now != NULL) {
        *ret_now = now.tv_sec;
    }
    return now.tv_sec;
}
