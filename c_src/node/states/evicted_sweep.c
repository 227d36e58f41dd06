/* SPDX-License-Identifier: Apache-2.0
 * Loads the evicted sandboxes whose states have lost a majority, or have to
 * follow a recovery. They are evicted again once that is done. */
#include "node/membership/membership.h"
#include "node/states/internal.h"
#include "registry/tables.h"

/* Returns whether rereplication.c could improve these replicas now. */
static bool can_improve(const struct node *node, const struct replica_set *set)
{
    uint64_t members[MEMBERSHIP_VOTERS_MAX];
    uint32_t count;
    uint32_t usable = 0;

    if (set->count == 0 || database_is_among(set->replicas, set->count)) {
        return false;
    }
    if (replica_sets_is_urgent(node, set->replicas, set->count) ||
        survivors_suffice(node, set->replicas, set->count)) {
        return true;
    }
    if (replica_sets_is_complete(node, set) ||
        !replica_sets_has_majority(node, set->replicas, set->count)) {
        return false;
    }
    count = replica_sets_members(node, set->wanted, members);
    for (uint32_t i = 0; i < count; i++) {
        usable += replica_set_has(set, members[i]) ||
                  replica_sets_has_majority(node, &members[i], 1);
    }
    return usable >= size_min(count, set->wanted);
}

static bool is_swept(const struct node *node, const struct evicted_set *set)
{
    return set->states > 0 &&
           (set->recovered != 0 ||
            (set->next_number == 0 && membership_has_staying_majority(node) &&
             !states_are_taken_over(node) &&
             survivors_suffice(node, set->replicas, set->count)));
}

static bool wants(const struct node *node, const struct entry *entry)
{
    const struct evicted_set *set =
        evicted_set(&node->machine.registry, entry->set);

    return set != NULL && is_swept(node, set);
}

void evicted_sweep_tick(struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    if (evicted == NULL || !consensus_is_leader(node)) {
        return;
    }
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        if (is_swept(node, &evicted->sets[i])) {
            node->states->sweep.wants = wants;
            eviction_sweep(node, &node->states->sweep);
            return;
        }
    }
}

bool evicted_sweep_keeps(const struct node *node, const struct sandbox *sandbox)
{
    const struct replica_set set = registry_replica_set_of(sandbox);

    return can_improve(node, &set);
}
