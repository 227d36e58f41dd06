/* SPDX-License-Identifier: Apache-2.0
 * Answers questions about replica sets, from the log and from who is connected:
 * which members may store states, which states have all of their replicas, and
 * for which states a leaver waits (they are urgent). Re-replication, graceful
 * stops and health checks decide by these answers.
 *
 * The registry counts the states by groups with the same replicas, so nothing
 * here looks at single states. A member stays if it is connected and not
 * stopping. PostgreSQL appears as the one replica DATABASE_REPLICA. */
#include "command/without_entry.h"
#include "node/membership/membership.h"
#include "node/states/disk/disk.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

/* Lists the voters that may store a state with `wanted` replicas: not a voter
 * that is being removed (`leaving`) or that an operator has given up, and no
 * full voter if there are enough others. */
uint32_t replica_sets_members(const struct node *node, uint32_t wanted,
                              uint64_t ret_ids[MEMBERSHIP_VOTERS_MAX])
{
    const struct membership *now = consensus_membership(node);
    uint64_t leaving = membership_leaving(node);
    uint32_t left = now->voter_count;
    uint32_t count = 0;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        left -= now->voters[i] == leaving ||
                survivors_give_up(node, now->voters[i]);
    }
    for (uint32_t i = 0; i < now->voter_count; i++) {
        if (now->voters[i] == leaving ||
            survivors_give_up(node, now->voters[i])) {
            continue;
        }
        if (left > wanted && full_is(node, now->voters[i])) {
            left--;
        } else {
            ret_ids[count++] = now->voters[i];
        }
    }
    return count;
}

static size_t count_up(const struct node *node, const uint64_t *replicas,
                       size_t count)
{
    size_t there = 0;

    for (size_t i = 0; i < count; i++) {
        const struct member *member =
            members_by_id(&node->members, replicas[i]);

        there += replicas[i] == DATABASE_REPLICA
                     ? postgres_is_available(node)
                     : member != NULL && member->is_up;
    }
    return there;
}

bool replica_sets_has_majority(const struct node *node,
                               const uint64_t *replicas, size_t count)
{
    return count_up(node, replicas, count) > count / 2;
}

/* Returns whether an operation is worth starting. */
bool states_are_reachable(const struct node *node,
                          const struct state_request *request)
{
    /* PostgreSQL is always tried, since its own error says more. */
    return database_is_among(request->replicas, request->replica_count) ||
           replica_sets_has_majority(node, request->replicas,
                                     request->replica_count);
}

size_t replica_sets_count_staying(const struct node *node,
                                  const uint64_t *replicas, size_t count)
{
    size_t staying = 0;

    for (size_t i = 0; i < count; i++) {
        staying += replicas[i] == DATABASE_REPLICA ||
                   member_stays(members_by_id(&node->members, replicas[i]));
    }
    return staying;
}

bool replica_sets_keep_majority(const struct node *node,
                                const uint64_t *replicas, size_t count)
{
    return replica_sets_count_staying(node, replicas, count) > count / 2;
}

/* Returns whether `id` is a leaver that waits until these states have other
 * replicas: it has no vote any more, or they would have no majority without it.
 * It doesn't wait for states that can't move, for lack of a connected
 * majority. With `keep_size`, the replicas stay as long as the vote does. */
static bool keeps_waiting(const struct node *node, const uint64_t *replicas,
                          size_t count, uint64_t id)
{
    const struct member *member = members_by_id(&node->members, id);

    return member_leaves(member) &&
           ((membership_roles(consensus_membership(node), id) & ROLE_VOTER) ==
                0 ||
            ((member->flags & MEMBER_KEEPS_SIZE) == 0 &&
             !replica_sets_keep_majority(node, replicas, count))) &&
           replica_sets_has_majority(node, replicas, count);
}

bool replica_sets_is_urgent(const struct node *node, const uint64_t *replicas,
                            size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (keeps_waiting(node, replicas, count, replicas[i])) {
            return true;
        }
    }
    return false;
}

bool replica_sets_are_on_members(const struct node *node)
{
    return replica_sets_have_members(&node->machine.registry.replica_sets);
}

bool replica_sets_are_urgent(const struct node *node)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];

        if (set->states > 0 &&
            replica_sets_is_urgent(node, set->members, set->count)) {
            return true;
        }
    }
    return false;
}

/* Returns whether states would lose their majority if the leavers exited
 * now. */
bool replica_sets_depend_on_leavers(const struct node *node)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];

        if (set->states > 0 &&
            !replica_sets_keep_majority(node, set->members, set->count) &&
            replica_sets_is_urgent(node, set->members, set->count)) {
            return true;
        }
    }
    return false;
}

/* Counts the states that depend on this member, which is stopping. It waits for
 * the moves of `to_move`, which includes states on their way here (`coming`).
 * `needed` have no majority among the members that stay. */
struct replica_sets_dependents replica_sets_dependents(const struct node *node)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    const struct replica_group holders =
        evicted_holders_group(&node->machine.registry);
    const uint64_t without_entry =
        without_entry_count(&node->machine, node->self->id);
    struct replica_sets_dependents dependents = {.to_move = without_entry,
                                                 .needed = without_entry};

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];

        if (!replica_group_has(set, node->self->id)) {
            continue;
        }
        if (keeps_waiting(node, set->members, set->count, node->self->id)) {
            dependents.to_move += set->states + set->coming;
        }
        if (!replica_sets_keep_majority(node, set->members, set->count)) {
            dependents.needed += set->states;
        }
    }
    /* Evicted sandboxes also depend on the holders of their entries. They may
     * be counted above already, so the counts are not added. */
    if (replica_group_has(&holders, node->self->id)) {
        if (keeps_waiting(node, holders.members, holders.count,
                          node->self->id)) {
            dependents.to_move = u64_max(dependents.to_move, holders.states);
        }
        if (!replica_sets_keep_majority(node, holders.members, holders.count)) {
            dependents.needed = u64_max(dependents.needed, holders.states);
        }
    }
    return dependents;
}

/* Complete: all replicas are among `members`, and they are as many as wanted,
 * or as there are such members. */
bool replica_sets_are_complete_among(const uint64_t *replicas, uint32_t count,
                                     uint32_t wanted, const uint64_t *members,
                                     uint32_t member_count)
{
    uint32_t there = 0;

    for (uint32_t i = 0; i < count; i++) {
        for (uint32_t j = 0; j < member_count; j++) {
            there += replicas[i] == members[j];
        }
    }
    return database_is_among(replicas, count) ||
           (there == count &&
            there >= (wanted < member_count ? wanted : member_count));
}

bool replica_sets_is_complete(const struct node *node,
                              const struct replica_set *replica_set)
{
    uint64_t members[MEMBERSHIP_VOTERS_MAX];
    uint32_t count = replica_sets_members(node, replica_set->wanted, members);

    return replica_sets_are_complete_among(replica_set->replicas,
                                           replica_set->count,
                                           replica_set->wanted, members, count);
}

/* Returns whether a set has too few replicas because a member was removed, or
 * although another voter (`spare`) could store one. A member that is only down
 * still counts as a replica. */
static bool lacks_replicas(const struct node *node, const uint64_t *replicas,
                           uint32_t count, uint32_t wanted)
{
    const struct membership *now = consensus_membership(node);
    uint32_t present = 0;
    uint32_t spare = 0;

    for (uint32_t i = 0; i < count; i++) {
        if (membership_roles(now, replicas[i]) != 0 ||
            count_up(node, &replicas[i], 1) > 0) {
            present++;
        }
    }
    for (uint32_t i = 0; i < now->voter_count; i++) {
        if (!u64_is_among(now->voters[i], replicas, count) &&
            member_stays(members_by_id(&node->members, now->voters[i]))) {
            spare++;
        }
    }
    return count > 0 && !database_is_among(replicas, count) &&
           present < wanted && (spare > 0 || present < count);
}

uint64_t replica_sets_count_lacking(const struct node *node)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    const struct replica_group holders =
        evicted_holders_group(&node->machine.registry);
    uint64_t count = 0;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];

        if (lacks_replicas(node, set->members, set->count, set->wanted)) {
            count += set->states;
        }
    }
    /* An evicted state needs its entry, too. */
    return lacks_replicas(node, holders.members, holders.count,
                          consensus_membership(node)->voter_count)
               ? u64_max(count, holders.states)
               : count;
}

/* Returns whether the leader's re-replication has work. */
bool replica_sets_are_to_move(const struct node *node)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];
        uint64_t members[MEMBERSHIP_VOTERS_MAX];
        uint32_t count = replica_sets_members(node, set->wanted, members);

        if (set->count > 0 && set->states > 0 &&
            (!replica_sets_are_complete_among(set->members, set->count,
                                              set->wanted, members, count) ||
             replica_spread_is_to_repair(node, set->members, set->count)) &&
            replica_sets_has_majority(node, set->members, set->count)) {
            return true;
        }
    }
    return replica_sets->moving > 0 || node->states->accepts_survivors;
}
