/* SPDX-License-Identifier: Apache-2.0
 * When a new cluster has the members that it waits for.
 *
 * Of two new clusters only one may ever get so many, or the same sandbox could
 * begin in both. So a member counts only while it is reachable: one that is not
 * may have lost its disk since, and belong to another new cluster by now.
 *
 * Pure. */
#ifndef QUORATE_CLUSTER_BOOTSTRAP_RULE_H
#define QUORATE_CLUSTER_BOOTSTRAP_RULE_H

#include "consensus/membership.h"

#include <stdint.h>

#ifdef RAFT_MUTATIONS
/* A deliberate bug that the simulator must find: members that are gone count.
 */
extern bool bootstrap_rule_is_mutated;
#endif

struct bootstrap_rule {
    const struct membership *now;
    uint32_t awaited; /* members */
    uint32_t voters;  /* wanted: 1, 3, 5 or 7 */
    bool (*is_heard)(void *arg, uint64_t id);
    void *arg;
};

/* Returns the number of members that are reachable. */
uint32_t bootstrap_rule_count(const struct bootstrap_rule *rule);

/* Returns whether the awaited members are there, and as many of them vote as
 * may. */
bool bootstrap_rule_is_met(const struct bootstrap_rule *rule);

#endif
