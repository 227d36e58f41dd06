/* SPDX-License-Identifier: Apache-2.0
 * Which members the states of sandboxes still need. */
#include "command/without_entry.h"
#include "node/membership/internal.h"
#include "registry/evicted.h"

#include <string.h>

enum { EMPTY_MS = 10000 }; /* longest time without a state that moves away */

/* Returns whether these states would have too few replicas without this member.
 * Without a majority of its replicas, an acknowledged state can't be found
 * again. A replica counts only if it has answered after `since_ms`, unless that
 * is 0. */
static bool needs(const struct node *node, const struct replica_group *set,
                  uint64_t id, uint64_t since_ms)
{
    const struct membership *now = consensus_membership(node);
    uint32_t left = 0;

    for (uint32_t i = 0; i < set->count; i++) {
        uint64_t replica = set->members[i];
        const struct member *member = members_by_id(&node->members, replica);

        left +=
            replica != id &&
            (membership_roles(now, replica) & ROLE_VOTER) != 0 &&
            (member == NULL || !members_is_void(member->instance)) &&
            (since_ms == 0 || consensus_has_answered(node, replica, since_ms));
    }
    return replica_group_has(set, id) && left < set->count / 2U + 1;
}

static uint64_t count_needing(const struct node *node, uint64_t id,
                              uint64_t since_ms)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    const struct replica_group holders =
        evicted_holders_group(&node->machine.registry);
    uint64_t count = 0;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        if (needs(node, &replica_sets->sets[i], id, since_ms)) {
            count += replica_sets->sets[i].states;
        }
    }
    return needs(node, &holders, id, since_ms) ? u64_max(count, holders.states)
                                               : count;
}

uint64_t replicas_count_needing(const struct node *node, uint64_t id)
{
    return count_needing(node, id, 0);
}

static bool will_need(const struct node *node, const struct evicted_set *set,
                      uint64_t id)
{
    struct replica_group next = {.count = set->next_count};

    memcpy(next.members, set->next, sizeof(next.members));
    return set->next_number != 0 && needs(node, &next, id, 0);
}

/* Counts the states that will need this member when their open moves end. */
static uint64_t count_coming(const struct node *node, uint64_t id)
{
    const struct registry *registry = &node->machine.registry;
    const struct evicted *evicted = registry->evicted;
    uint64_t count = 0;

    for (uint32_t i = 0; i < registry->replica_sets.count; i++) {
        const struct replica_group *set = &registry->replica_sets.sets[i];

        count += needs(node, set, id, 0) ? set->coming : 0;
    }
    if (evicted == NULL) {
        return count;
    }
    for (uint32_t i = 0; i < evicted->set_count; i++) {
        if (will_need(node, &evicted->sets[i], id)) {
            count += evicted->sets[i].states;
        }
    }
    return will_need(node, &evicted->holders, id)
               ? u64_max(count, evicted->counts[ENTRIES_MEMBERS])
               : count;
}

/* Counts the states that need a leaver without a vote. Any voter that stays may
 * take them over, without asking the leader. */
static uint64_t count_inherited(const struct node *node, uint64_t id)
{
    const struct membership *now = consensus_membership(node);
    const struct takeover *open = &node->machine.takeover;
    uint64_t count = 0;

    if (open->to == id) {
        return count_needing(node, open->from, 0);
    }
    if ((membership_roles(now, id) & ROLE_VOTER) == 0 ||
        !member_stays(members_by_id(&node->members, id))) {
        return 0;
    }
    for (uint32_t i = 0; i < now->learner_count; i++) {
        if (member_leaves(members_by_id(&node->members, now->learners[i]))) {
            count += count_needing(node, now->learners[i], 0);
        }
    }
    return count;
}

/* An accepted loss waits for the search of a member that is down, until an
 * operator gives that member up by removing it. */
static uint64_t count_without_entry(const struct node *node, uint64_t id)
{
    const struct member *member = members_by_id(&node->members, id);
    const uint64_t count = without_entry_count(&node->machine, id);

    return count > 0 && (member == NULL || !member->is_up) &&
                   kept_has_accepted(node->machine.registry.evicted)
               ? 0
               : count;
}

/* A voter that is silent may have lost its disk. */
uint64_t replicas_count_blocking(const struct node *node)
{
    const struct member_change *change = &node->membership->change;
    const uint64_t id = change->entry.id;
    const uint64_t since_ms =
        change->kind == MEMBER_CHANGE_REMOVE ? change->began_ms : 0;

    return count_needing(node, id, since_ms) + count_coming(node, id) +
           count_inherited(node, id) + count_without_entry(node, id);
}

bool replicas_have_leaver(const struct node *node, const uint64_t *replicas,
                          uint32_t count)
{
    const struct membership *now = consensus_membership(node);

    for (uint32_t i = 0; i < count; i++) {
        const uint64_t id = replicas[i];

        if (id != DATABASE_REPLICA &&
            (id == membership_leaving(node) ||
             (membership_roles(now, id) & ROLE_VOTER) == 0)) {
            return true;
        }
    }
    return false;
}

/* Only the leader knows of a removal, but a follower chooses the replicas when
 * it claims a provisional sandbox. The first MARK makes all voters holders. */
bool replicas_are_misplaced(const struct node *node,
                            const struct command *command)
{
    if (command->type != COMMAND_CLAIM &&
        (command->type != COMMAND_MARK ||
         evicted_holders_group(&node->machine.registry).count > 0)) {
        return false;
    }
    return replicas_have_leaver(node, command->replicas,
                                command->replica_count);
}

bool replicas_may_leave(struct node *node, uint64_t count)
{
    struct member_change *change = &node->membership->change;

    if (count < change->needing || evicted_is_moving(&node->machine.registry)) {
        change->needing = count;
        change->due_ms = node->now_ms + EMPTY_MS;
    }
    return node->now_ms < change->due_ms;
}
