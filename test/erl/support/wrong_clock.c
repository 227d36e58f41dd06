/* SPDX-License-Identifier: Apache-2.0
 * Preloaded into a program: its wall clock is ahead by WRONG_CLOCK_AHEAD_S
 * seconds, which may be negative, or else by 100 s. The target of the symbolic
 * link WRONG_CLOCK_LINK has further seconds, and may change at any time. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static time_t ahead_s = 100;
static const char *link_path;

__attribute__((constructor)) static void read_environment(void)
{
    const char *text = getenv("WRONG_CLOCK_AHEAD_S");

    link_path = getenv("WRONG_CLOCK_LINK");
    if (text != NULL) {
        ahead_s = strtoll(text, NULL, 10);
    }
}

static time_t step_s(void)
{
    char text[32] = "";

    return link_path != NULL && readlink(link_path, text, sizeof(text) - 1) > 0
               ? strtoll(text, NULL, 10)
               : 0;
}

int clock_gettime(clockid_t clock, struct timespec *ret_now)
{
    int rv = (int)syscall(SYS_clock_gettime, clock, ret_now);

    if (rv == 0 && clock == CLOCK_REALTIME) {
        ret_now->tv_sec += ahead_s + step_s();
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
