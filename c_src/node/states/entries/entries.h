/* SPDX-License-Identifier: Apache-2.0
 * The entries of evicted sandboxes on the members, and the rounds that keep
 * them and their states complete (node/states/entries/README.md). */
#ifndef QUORATE_NODE_STATES_ENTRIES_ENTRIES_H
#define QUORATE_NODE_STATES_ENTRIES_ENTRIES_H

#include "node/states/shared/entries_data.h"

/* --- entry_calls.c -------------------------------------------------------- */

/* Fails the calls whose time is over, or whose link is lost. */
void entry_calls_expire(struct node *node);

/* The set is empty if the members have never had an entry. */
const struct evicted_set *entry_holders(const struct node *node);
/* Requests with an earlier epoch are refused. */
uint64_t entry_lowest_epoch(const struct node *node);
void holder_member_down(struct node *node, struct member *member);
/* Takes a message of command/entry_message.h. ERR_MALFORMED. */
[[nodiscard]] int holder_receive(struct node *node, uint64_t from,
                                 struct bytes bytes, struct blob *blob);
/* Sends a message to another member. It may get lost. */
void holder_send(struct node *node, uint64_t to,
                 const struct entry_message *message);

/* ERR_NO_QUORUM: there is no link; ERR_BUSY, ERR_NOMEM. */
[[nodiscard]] int entry_call_start(struct node *node, struct entry_call *call,
                                   uint64_t to, struct entry_message request);
/* The same for this member's store, for work that a later tick begins again
 * while the call is not under way. */
void entry_call_try(struct node *node, struct entry_call *call,
                    struct entry_message request);
void entry_call_cancel(struct node *node, struct entry_call *call);

/* --- entry_jobs.c --------------------------------------------------------- */

extern const struct entry_store_ops entry_jobs_ops;

void entry_jobs_tick(struct node *node);
void entry_jobs_close(struct node *node);

/* --- entry_reports.c ------------------------------------------------------ */

/* Tells all members the result of the last round. */
void entry_reports_send(struct node *node);
void entry_reports_take(struct node *node, uint64_t from,
                        const struct entry_message *message);
/* Has zeros until the member reports. */
struct holder_report *entry_report_of(const struct node *node, uint64_t member);

/* --- entry_rounds.c ------------------------------------------------------- */

/* Returns whether this member does rounds, and may have missed writes. */
bool entry_rounds_are_behind(const struct node *node);
void entry_rounds_tick(struct node *node);
void entry_rounds_turn(struct node *node);
uint64_t entry_rounds_deadline_ms(const struct node *node);
void entry_rounds_event(struct node *node, const struct command_event *event);
/* Called when this member may have missed writes. */
void entry_rounds_again(struct node *node);
/* Returns how many evicted sandboxes a member that is behind has to check. */
uint64_t entry_rounds_lag(const struct node *node);
/* Returns how many of its evicted states this member couldn't compare in the
 * last round, because it didn't reach a majority of their replicas. */
uint64_t entry_rounds_unreached(const struct node *node);
/* Returns whether this standby has all evicted sandboxes, except for what it
 * could get during a takeover. */
bool entry_rounds_are_prepared(const struct node *node);

/* --- entry_round.c -------------------------------------------------------- */

/* Aborts unless the table of moves allows it. */
void entry_round_move(struct entry_round *round, enum round_step next);
uint64_t entry_round_worked_ms(const struct node *node);
/* Returns whether a move makes this member a new replica of a set. */
bool entry_set_is_joined(const struct node *node,
                         const struct evicted_set *set);
/* Returns how many items the next page may have. */
uint32_t entry_round_limit(const struct node *node);
/* Between two pages: leaves some of the time to callers, if there are any. */
void entry_round_rest(struct node *node);
void entry_round_end(struct node *node, int rv, uint64_t failed_sets);
/* Uses the round's call. After an error, `done` is called at once. */
void entry_round_ask(struct node *node, uint64_t to,
                     struct entry_message request,
                     void (*done)(struct node *, struct entry_call *,
                                  const struct entry_message *));
/* Deletes all items of this member, and ends the round. */
void entry_round_wipe(struct node *node, uint64_t horizon);

/* --- entry_pull.c --------------------------------------------------------- */

void entry_pull_begin(struct node *node);
void entry_pull_step(struct node *node);

/* --- evicted_compare.c ---------------------------------------------------- */

void evicted_compare_begin(struct node *node);
void evicted_compare_turn(struct node *node);
void evicted_compare_stored(struct node *node,
                            const struct state_message *answer);
void evicted_compare_close(struct node *node);

/* The members from which the states of a set are copied. */
struct evicted_sources {
    uint64_t replicas[REPLICA_SET_SIZE_MAX]; /* the rest are 0 */
    uint8_t needed; /* answers: a majority, or all survivors */
    bool are_reachable;
};

struct evicted_sources evicted_sources_of(const struct node *node,
                                          const struct evicted_set *set);

/* --- entry_repair.c ------------------------------------------------------- */

void entry_repair_tick(struct node *node);
/* Has the leader compare the buckets with the log. */
void entry_repair_doubt(struct node *node);
/* The same, since the holders' files are older than the log. */
void entry_repair_gone_back(struct node *node);

/* --- entry_invariants.c --------------------------------------------------- */

/* Aborts if the state of the calls, the round, the cleanup or the repair is
 * inconsistent. For simulators, between two events. */
void holder_check_invariants(const struct node *node);

#endif
