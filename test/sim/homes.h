/* SPDX-License-Identifier: Apache-2.0
 * A state gets other replicas while its owners write: the production replicas,
 * coordinators and log under lost, doubled and reordered messages. */
#ifndef QUORATE_TEST_SIM_HOMES_H
#define QUORATE_TEST_SIM_HOMES_H

#include <stdbool.h>
#include <stdint.h>

struct homes_seen {
    uint32_t seals;
    uint32_t appends; /* that were acknowledged */
    uint32_t moves;   /* that came to their end */
};

/* One random run. Returns what is wrong, a static text, or NULL. */
const char *homes_run(uint64_t seed);

/* The same. Also says how much succeeded. `is_version_first` breaks a rule: the
 * newer version wins, whatever its home. */
const char *homes_run_with(uint64_t seed, bool is_version_first,
                           struct homes_seen *ret_seen);

#endif
