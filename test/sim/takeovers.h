/* SPDX-License-Identifier: Apache-2.0
 * Two clusters and one database in virtual time, under the real rules of
 * c_src/takeover/. The first cluster has a leader and a follower, and the
 * second is a new node that it holds. Clocks drift, statements and answers are
 * late, members are cut off or restart, and standbys are promoted with or
 * without the last commits. The log is one step, and the SQL functions are
 * imitated. */
#ifndef QUORATE_SIM_TAKEOVERS_H
#define QUORATE_SIM_TAKEOVERS_H

#include <stdint.h>

struct takeovers_counts {
    uint32_t takeovers;
    uint32_t lost_takeovers; /* which a promoted standby had not received */
    uint32_t proven_switchovers;
    uint32_t lossy_switchovers;
};

/* Return the promise that this seed breaks, or NULL. */
const char *takeovers_run(uint64_t seed);
const char *takeovers_count(uint64_t seed, struct takeovers_counts *counts);

#endif
