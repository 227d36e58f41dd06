/* SPDX-License-Identifier: Apache-2.0
 * A state gets other replicas while its owners write: the production replicas,
 * coordinators and log under lost, doubled and reordered messages. */
#ifndef QUORATE_TEST_SIM_REPLICA_SETS_H
#define QUORATE_TEST_SIM_REPLICA_SETS_H

#include <stdint.h>

struct replica_sets_seen {
    uint32_t seals;
    uint32_t early_seals; /* of these, begun before the owner's grant */
    uint32_t appends;     /* that were acknowledged */
    uint32_t moves;       /* that came to their end */
};

/* One random run. Returns what is wrong, a static text, or NULL. */
const char *replica_sets_run(uint64_t seed);

/* The same. Also says how much succeeded. `is_version_first` breaks a rule: the
 * newer version wins, whatever its replica set. */
const char *replica_sets_run_with(uint64_t seed, bool is_version_first,
                                  struct replica_sets_seen *ret_seen);

#endif
