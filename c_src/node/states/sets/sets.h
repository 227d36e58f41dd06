/* SPDX-License-Identifier: Apache-2.0
 * Questions about sets of replicas, which the log and the links answer. Nothing
 * here changes anything. */
#ifndef QUORATE_NODE_STATES_SETS_SETS_H
#define QUORATE_NODE_STATES_SETS_SETS_H

#include "node/states/shared/shared.h"

/* --- replica_sets.c ------------------------------------------------------- */

/* Returns whether a majority of an operation's replicas is connected. */
bool states_are_reachable(const struct node *node,
                          const struct state_request *request);

/* Counts the states that have lost a replica with a removed member, or lack one
 * that a connected voter could store. A member that is only down still counts.
 */
uint64_t replica_sets_count_lacking(const struct node *node);

/* The states that depend on this member, which is stopping. */
struct replica_sets_dependents {
    uint64_t to_move; /* the leader is to give them other replicas */
    uint64_t
        needed; /* the members that stay are no majority of their replicas */
};
struct replica_sets_dependents replica_sets_dependents(const struct node *node);

/* Returns whether states would be lost if the leavers exited now. */
bool replica_sets_depend_on_leavers(const struct node *node);

/* Lists the members that may store a state with `wanted` replicas: without full
 * members, if there are enough others. Returns their number. */
uint32_t replica_sets_members(const struct node *node, uint32_t wanted,
                              uint64_t ret_ids[MEMBERSHIP_VOTERS_MAX]);

/* Returns how many of these replicas are connected, and not stopping. */
size_t replica_sets_count_staying(const struct node *node,
                                  const uint64_t *replicas, size_t count);
/* Returns whether all replicas are among the members that may store states, and
 * as many as `wanted` or as these members. */
bool replica_sets_are_complete_among(const uint64_t *replicas, uint32_t count,
                                     uint32_t wanted, const uint64_t *members,
                                     uint32_t member_count);

/* Whether re-replication has work. */
bool replica_sets_are_to_move(const struct node *node);
/* Whether any state is on the members, and not in the database. */
bool replica_sets_are_on_members(const struct node *node);
/* Whether a leaver waits for the move of any state, or of those with these
 * replicas. */
bool replica_sets_are_urgent(const struct node *node);
bool replica_sets_is_urgent(const struct node *node, const uint64_t *replicas,
                            size_t count);
/* Whether most of these replicas are connected, and not stopping. */
bool replica_sets_keep_majority(const struct node *node,
                                const uint64_t *replicas, size_t count);
/* Whether a state has all of its replicas. */
bool replica_sets_is_complete(const struct node *node,
                              const struct replica_set *replica_set);
/* Whether most of these replicas are connected. */
bool replica_sets_has_majority(const struct node *node,
                               const uint64_t *replicas, size_t count);

/* --- replica_spread.c ----------------------------------------------------- */

/* Chooses the next replicas of a state among the members in `ordered`, the best
 * first. Its present replicas stay, unless the spread is to be repaired now.
 * Returns their number: `wanted`, or all that there are. */
size_t replica_spread_choose(const struct node *node,
                             const struct replica_set *present,
                             const uint64_t *ordered, size_t count,
                             uint64_t *ret_chosen);

/* Returns whether these replicas are to move now, for a better spread. */
bool replica_spread_is_to_repair(const struct node *node,
                                 const uint64_t *replicas, size_t count);

/* --- lost_members.c ------------------------------------------------------- */

enum fate {
    FATE_SAFE,    /* a majority is connected */
    FATE_AWAITED, /* a member that is down may return */
    FATE_SURVIVES,
    FATE_LOST,
    FATES
};

/* What becomes of a state with these replicas, if the operator accepts its
 * survivors. */
enum fate survivors_fate(const struct node *node, const uint64_t *replicas,
                         size_t count);

/* Returns whether an operator has accepted that a state with these
 * replicas moves without a majority of them. */
bool survivors_suffice(const struct node *node, const uint64_t *replicas,
                       size_t count);
/* Returns whether the operator has given up a member that is down. */
bool survivors_give_up(const struct node *node, uint64_t id);

/* --- successor.c ---------------------------------------------------------- */

/* Returns whether a successor is taking over the replicas of a leaver. */
bool states_are_taken_over(const struct node *node);
/* Returns how long a round may take on a standby that is ready. */
uint64_t standby_round_max_ms(const struct node *node);
/* Returns the standbys that copy the states, and whether this member is among
 * them. */
struct spread_set standbys_chosen(const struct node *node);
bool standby_is_chosen(const struct node *node);
/* Returns the chosen standby for whose copy new members wait; if they need not
 * wait, a standby with a copy. NULL: there is no standby. */
const struct member *standby_awaited(const struct node *node);

#endif
