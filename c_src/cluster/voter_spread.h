/* SPDX-License-Identifier: Apache-2.0
 * The rules of voter_plan.h that concern zones and hosts. Private to
 * voter_plan.c and voter_spread.c. */
#ifndef QUORATE_CLUSTER_VOTER_SPREAD_H
#define QUORATE_CLUSTER_VOTER_SPREAD_H

#include "cluster/voter_plan.h"

static inline bool voter_plan_stays(const struct voter_plan_member *member)
{
    return member != NULL && member->is_heard && !member->is_stopping &&
           !member->is_leaving;
}

/* Returns whether a learner is better than `best` for the vote of `replaced`,
 * or with 0 for a further vote: by whether it can copy the states, what it does
 * to the spread, its copy, the voters in its zone and on its host, and how long
 * it has been reachable. While a voter leaves, the copy comes before the
 * spread, since a leaver has a deadline. */
bool voter_spread_is_better(const struct voter_plan_input *input,
                            const struct membership *membership,
                            uint64_t replaced,
                            const struct voter_plan_member *member,
                            const struct voter_plan_member *best);

/* Returns whether another learner would keep the spread better than `next` with
 * the vote of `replaced`, once it has the log and the copy. */
bool voter_spread_has_better(const struct voter_plan_input *input,
                             const struct membership *membership,
                             uint64_t replaced,
                             const struct voter_plan_member *next);

/* Returns the swap of a voter for a learner that improves the spread most. */
struct spread_swap voter_spread_find_swap(const struct voter_plan_input *input);

/* Returns the waiting member to admit next; 0: none. */
uint64_t voter_spread_find_newcomer(const struct voter_plan_input *input);

/* Returns a learner whose place is needed for a waiting member, since only that
 * member can improve or keep the spread; 0: none. */
uint64_t voter_spread_find_surplus(const struct voter_plan_input *input);

#endif
