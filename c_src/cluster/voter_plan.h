/* SPDX-License-Identifier: Apache-2.0
 * Decides how a cluster changes its voters automatically. The leader asks again
 * and again, and carries out the next single change:
 *
 *   take in    a member that waits becomes a learner and gets the log
 *   grow       1 voter becomes 3, 5 or 7 in one joint change, never 2
 *   replace    a learner that has the log gets the vote of a lost voter
 *   leave      the same for all voters that leave or have left; if nobody can
 *              take their votes and those that stay would be no majority, there
 *              are fewer voters, unless the leavers keep the size
 *   shrink     with takeovers, 3 voters become 1 if one has left, because two
 *              nodes are three for a moment in each deployment
 *   drop       a learner that is lost or has left goes, once no state names it
 *   spread     a learner gets the vote of a voter whose zone or host has too
 *              many (consensus/spread.h), once it has a copy of the states
 *   make room  a learner goes, if only a member that waits can do that, or can
 *              keep the spread when a voter leaves
 *
 * Zones and hosts also order the candidates of the other changes. They never
 * prevent a change, and delay only a leaver, for at most `spread_ms`.
 *
 * Nothing changes unless a majority of all voters is reachable, lost ones
 * included. A lost voter without a successor keeps its vote, so a loss alone
 * never makes the number of voters smaller. Who loses its vote stays as a
 * learner, since its disk may have replicas of states.
 *
 * Pure. */
#ifndef QUORATE_CLUSTER_VOTER_PLAN_H
#define QUORATE_CLUSTER_VOTER_PLAN_H

#include "cluster/directory.h"
#include "consensus/membership.h"
#include "consensus/spread.h"

#include <stdint.h>

enum {
    VOTER_PLAN_MEMBERS_MAX = 2 * DIRECTORY_MAX, /* and those that wait */
    VOTER_PLAN_HAS_COPY = 2,                    /* as `copy_rank` */
    VOTER_PLAN_NEVER = 0 /* as `replace_after_ms`: nobody counts as lost */
};

/* What is known of a voter, a learner, or a member that waits. */
struct voter_plan_member {
    uint64_t id;
    bool is_heard;     /* by one of the voters that decide */
    uint32_t since_ms; /* how long it has been reachable, or not */
    bool has_log;      /* learner: it has what is committed */
    uint8_t copy_rank; /* learner: member_copy_rank() */
    bool cannot_copy;  /* learner: its last attempts have failed */
    bool is_named;     /* a state has a replica there */
    bool is_unfit;     /* must not get a vote */
    bool is_outdated;  /* it never counts again */
    bool is_stopping;  /* it is about to exit, or has exited gracefully */
    bool is_leaving;   /* also, it wants to give its vote away ... */
    bool may_return;   /* ... but only to a successor, or to keep a majority */
    bool keeps_size;   /* ... or only to a successor */
    uint32_t stopping_ms; /* for how long that has been known */
    bool has_left; /* it has given its replicas away, and keeps no copy */
    struct spread_domains domains;
};

struct voter_plan_settings {
    uint32_t voters;           /* wanted: 1, 3, 5 or 7 */
    uint32_t replace_after_ms; /* silence after which a member is lost */
    uint32_t well_ms; /* how long a new voter must have been reachable before */
    /* How long a leaver keeps its vote in any case, so that members that are
     * stopped together are seen together; and how long it waits for a
     * successor that still lacks the log, before there are fewer voters. */
    uint32_t settle_ms;
    uint32_t patience_ms;
    /* How long it waits until the successor that keeps the spread is ready. */
    uint32_t spread_ms;
};

struct voter_plan_input {
    const struct membership *now;
    const struct voter_plan_member *members;
    uint32_t count;
    struct voter_plan_settings settings;
    bool may_shrink; /* it has takeovers, and needn't have three nodes */
    /* For changes that only improve the spread: */
    uint64_t leader;
    bool is_calm;     /* no member has come or gone for a while */
    bool is_complete; /* all states have their replicas */
    bool needs_copy;  /* the members store states */
};

enum voter_plan_type {
    VOTER_PLAN_NONE,
    VOTER_PLAN_TAKE_IN, /* `gains` becomes a learner */
    VOTER_PLAN_GROW,    /* to `target`, as in the next two */
    VOTER_PLAN_REPLACE, /* the vote of `loses` goes to `gains` */
    VOTER_PLAN_LEAVE,  /* the same, or `gains` is 0 and there are fewer votes */
    VOTER_PLAN_DROP,   /* `loses`, a learner, leaves */
    VOTER_PLAN_SPREAD, /* as REPLACE */
    VOTER_PLAN_MAKE_ROOM /* as DROP; `loses` then waits for a place */
};

struct voter_plan {
    enum voter_plan_type type;
    uint64_t gains;
    uint64_t loses;
    struct membership target; /* the membership afterwards */
};

/* Returns the next change. */
struct voter_plan voter_plan_next(const struct voter_plan_input *input);

/* Returns the learner that should copy the states, since it then gets a vote by
 * VOTER_PLAN_SPREAD; 0: none. It needs nothing that only the leader knows. */
uint64_t voter_plan_next_voter(const struct voter_plan_input *input);

/* Returns the learners that should copy the states: for each voter, the learner
 * that keeps the spread best if that voter leaves. If that learner cannot copy,
 * it keeps trying, and the next best learner copies too. Without zones and
 * hosts all voters have the same successor. It needs nothing that only the
 * leader knows. */
struct spread_set voter_plan_successors(const struct voter_plan_input *input);

/* Returns whether a member counts as lost: it has been silent for long, or has
 * left. */
bool voter_plan_is_lost(const struct voter_plan_settings *settings,
                        const struct voter_plan_member *member);

/* Returns whether a member has stopped gracefully, and nobody waits for its
 * return. `may_shrink` is that of the input. */
bool voter_plan_is_gone(bool may_shrink,
                        const struct voter_plan_member *member);

/* Returns whether the cluster can continue after those that are stopping: a
 * majority of the voters is reachable, and a member stays that has or can get a
 * vote. */
bool voter_plan_can_continue(const struct voter_plan_input *input);

/* Returns whether the vote of a leaver lets it exit: it has none any more, or
 * no change will take it. */
bool voter_plan_may_end(const struct voter_plan_input *input, uint64_t id);

#endif
