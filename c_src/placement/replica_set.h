/* SPDX-License-Identifier: Apache-2.0
 * Chooses the members that store an existing state from now on. It changes as
 * few replicas as possible, because each new replica needs a copy. */
#ifndef QUORATE_PLACEMENT_REPLICA_SET_H
#define QUORATE_PLACEMENT_REPLICA_SET_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

struct placement_replica_set {
    struct bytes id;
    const uint64_t *replicas; /* that it has */
    size_t replica_count;
    size_t wanted;           /* replicas that it asked for */
    const uint64_t *members; /* that may store states; at most
                                PLACEMENT_REPLICA_SET_MEMBERS_MAX */
    size_t member_count;
};

enum { PLACEMENT_REPLICA_SET_MEMBERS_MAX = 16 };

/* Keeps the replicas that may stay, and adds others, as placement_replicas()
 * chooses them. Returns their number: `wanted`, or all that there are. */
size_t placement_choose_replica_set(const struct placement_replica_set *state,
                                    uint64_t *ret_chosen);

#endif
