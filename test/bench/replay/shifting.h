/* SPDX-License-Identifier: Apache-2.0
 * An hour of sandboxes that declare no resources, and whose load shifts: every
 * 30 s, some that started on the same worker become busy for 2 to 8 minutes. */
#ifndef QUORATE_TEST_REPLAY_SHIFTING_H
#define QUORATE_TEST_REPLAY_SHIFTING_H

#include <stdint.h>

enum shifting_method {
    SHIFTING_COUNTS, /* the counts are even, so nothing moves */
    SHIFTING_SHED,   /* `shed_load`, with noisy and late measurements */
    /* Knows each load at once, and ends an overload by the fewest moves. */
    SHIFTING_ORACLE,
    SHIFTING_METHODS
};

struct shifting_result {
    uint64_t overloaded_s; /* in which a worker needed more CPU than it has */
    uint64_t moves;
};

/* The loads depend only on the seed. */
struct shifting_result shifting_run(enum shifting_method method, uint64_t seed);

#endif
