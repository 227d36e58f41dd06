/* SPDX-License-Identifier: Apache-2.0
 * Which members the states of sandboxes still need. */
#include "node/membership/internal.h"
#include "registry/evicted.h"

enum { EMPTY_MS = 10000 }; /* longest time without a state that moves away */

/* Returns whether these states would have too few replicas without this member.
 * Without a majority of its replicas, an acknowledged state can't be found
 * again. */
static bool needs(const struct node *node, const struct replica_group *set,
                  uint64_t id)
{
    const struct membership *now = consensus_membership(node);
    uint32_t left = 0;

    for (uint32_t i = 0; i < set->count; i++) {
        uint64_t replica = set->members[i];
        const struct member *member = members_by_id(&node->members, replica);

        left += replica != id &&
                (membership_roles(now, replica) & ROLE_VOTER) != 0 &&
                (member == NULL || !members_is_void(member->instance));
    }
    return replica_group_has(set, id) && left < set->count / 2U + 1;
}

uint64_t replicas_count_needing(const struct node *node, uint64_t id)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    const struct replica_group holders =
        evicted_holders_group(&node->machine.registry);
    uint64_t count = 0;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        if (needs(node, &replica_sets->sets[i], id)) {
            count += replica_sets->sets[i].states;
        }
    }
    return needs(node, &holders, id) ? u64_max(count, holders.states) : count;
}

bool replicas_may_leave(struct node *node, uint64_t count)
{
    struct member_change *change = &node->membership->change;

    if (node->machine.version < COMMAND_VERSION_3) {
        return false;
    }
    if (count < change->needing || evicted_is_moving(&node->machine.registry)) {
        change->needing = count;
        change->due_ms = node->now_ms + EMPTY_MS;
    }
    return node->now_ms < change->due_ms;
}
