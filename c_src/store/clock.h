/* SPDX-License-Identifier: Apache-2.0
 * The monotonic clock of threads and commands that have no event loop. */
#ifndef QUORATE_STORE_CLOCK_H
#define QUORATE_STORE_CLOCK_H

#include <stdint.h>
#include <time.h>

static inline uint64_t clock_now_us(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now); /* cannot fail */
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static inline uint64_t clock_now_ms(void)
{
    return clock_now_us() / 1000;
}

/* A signal only makes it shorter. */
static inline void clock_sleep_ms(uint32_t ms)
{
    const struct timespec pause = {.tv_sec = ms / 1000,
                                   .tv_nsec = (long)(ms % 1000) * 1000000};

    (void)nanosleep(&pause, NULL);
}

#endif
