/* SPDX-License-Identifier: Apache-2.0
 * What time most members have, so that one wrong clock deletes nothing. Pure.
 *
 *   clocks               earliest  latest
 *   12:00 12:00 14:00    12:00     12:00
 *   12:00 14:00          12:00     14:00    nobody knows which is right */
#ifndef QUORATE_CLUSTER_CLOCKS_H
#define QUORATE_CLUSTER_CLOCKS_H

#include <stdint.h>

/* Unix times. All zeros: too few clocks are known. */
struct majority_time {
    uint64_t earliest_ms; /* most clocks have reached it */
    uint64_t latest_ms;   /* most clocks haven't passed it */
    uint32_t count;       /* of the clocks */
};

/* Sorts the known clocks. "Most" are more than half of them, and at least as
 * many as a majority of the voters. */
struct majority_time clocks_majority(uint64_t *clocks_ms, uint32_t count,
                                     uint32_t voters);

#endif
