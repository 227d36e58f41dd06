/* SPDX-License-Identifier: Apache-2.0
 * Chooses the next replicas of one state, for the leader's re-replication, and
 * says whether to move it now. Writes of a state wait while it moves, so a move
 * only begins while most of its replicas are connected, the old ones and the
 * next ones. */
#include "base/ensure.h"
#include "node/states/repair/repair.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"
#include "placement/replica_set.h"

/* Names the replicas that a state has. */
void replica_choice_stay(const struct replica_set *replica_set,
                         struct command *command)
{
    command->replica_count = replica_set->count;
    memcpy(command->replicas, replica_set->replicas,
           replica_set->count * sizeof(replica_set->replicas[0]));
}

/* Puts the next replicas into `command`, chosen among the connected members and
 * the state's present replicas. Returns how many replicas there could be if all
 * members were connected. */
static size_t choose_among(const struct node *node, struct bytes key,
                           const struct replica_set *replica_set,
                           bool takes_leavers, struct command *command)
{
    uint64_t members[MEMBERSHIP_VOTERS_MAX];
    uint32_t member_count =
        replica_sets_members(node, replica_set->wanted, members);
    struct placement_replica_set state = {.id = key,
                                          .replicas = replica_set->replicas,
                                          .replica_count = replica_set->count,
                                          .wanted = member_count,
                                          .members = members};
    uint64_t ordered[MEMBERSHIP_VOTERS_MAX];
    size_t count;

    for (uint32_t i = 0; i < member_count; i++) {
        const struct member *member = members_by_id(&node->members, members[i]);

        if (((member != NULL && member->is_up) ||
             u64_is_among(members[i], replica_set->replicas,
                          replica_set->count)) &&
            (takes_leavers || !member_leaves(member))) {
            members[state.member_count++] = members[i];
        }
    }
    count = placement_choose_replica_set(&state, ordered);
    command->replica_count = (uint8_t)replica_spread_choose(
        node, replica_set, ordered, count, command->replicas);
    return replica_set->wanted < member_count ? replica_set->wanted
                                              : member_count;
}

/* Returns whether the state is to stay in PostgreSQL, or to move there now.
 * postgres_misplaced() names the store to which a state has to move, if any. */
static bool goes_to_database(const struct node *node, struct bytes key,
                             const struct replica_set *replica_set)
{
    enum state_store store = postgres_misplaced(node, key, replica_set);

    return database_is_among(replica_set->replicas, replica_set->count)
               ? store != STORE_MEMBERS
               : store == STORE_POSTGRES && postgres_is_available(node);
}

/* Puts the next replicas into `command`, and returns whether to move now: if
 * they differ from the present ones, if an earlier move (`next`) is to be
 * completed, or if `is_forced`, for a damaged replica. */
bool replica_choice_next(const struct node *node, struct bytes key,
                         const struct replica_set *replica_set, bool is_forced,
                         struct command *command)
{
    size_t least = choose_among(node, key, replica_set, true, command);
    bool is_same = true;

    ensure(replica_set->count > 0);
    if (goes_to_database(node, key, replica_set)) {
        command->replica_count = 1;
        command->replicas[0] = DATABASE_REPLICA;
        return replica_sets_has_majority(node, replica_set->replicas,
                                         replica_set->count);
    }
    if (replica_sets_is_urgent(node, command->replicas,
                               command->replica_count)) {
        /* A leaver would wait for the chosen set too: choose without
         * leavers. */
        (void)choose_among(node, key, replica_set, false, command);
    }
    if (replica_sets_is_urgent(node, replica_set->replicas,
                               replica_set->count)) {
        /* A leaver waits, so fewer replicas than wanted are acceptable. */
        least = 1;
    }
    for (size_t i = 0; i < command->replica_count; i++) {
        is_same &= u64_is_among(command->replicas[i], replica_set->replicas,
                                replica_set->count);
    }
    if (replica_set->next == NULL && !is_forced &&
        ((is_same && command->replica_count == replica_set->count) ||
         command->replica_count < least)) {
        return false; /* it is complete, or another member has to come first */
    }
    if (!replica_sets_has_majority(node, replica_set->replicas,
                                   replica_set->count) &&
        !survivors_suffice(node, replica_set->replicas, replica_set->count)) {
        return false;
    }
    if (!replica_sets_has_majority(node, command->replicas,
                                   command->replica_count)) {
        /* Most of the next replicas are down. A move in progress blocks writes,
         * so it is ended by a move to the present replicas. */
        replica_choice_stay(replica_set, command);
        return replica_set->next != NULL;
    }
    ensure(command->replica_count > 0);
    return true;
}
