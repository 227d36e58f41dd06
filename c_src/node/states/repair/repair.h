/* SPDX-License-Identifier: Apache-2.0
 * Keeps the replicas of the states in the registry complete: after missed
 * writes, damage, and changes of the members. */
#ifndef QUORATE_NODE_STATES_REPAIR_REPAIR_H
#define QUORATE_NODE_STATES_REPAIR_REPAIR_H

#include "node/states/shared/shared.h"
#include "registry/outbox.h"

struct rereplication;

/* --- catch_up.c ----------------------------------------------------------- */

void catch_up_open(struct node *node);
void catch_up_close(struct node *node);
void catch_up_tick(struct node *node);
void catch_up_turn(struct node *node);
/* Returns whether each replica here was checked since writes were missed. */
bool catch_up_has_passed(const struct node *node);
/* Called when this member may have missed writes. */
void catch_up_again(struct node *node);
/* Checks a state of which this member has missed a write. `checks` counts that
 * check until the replica is current, or counts in the lag. */
void catch_up_missed(struct node *node, struct bytes key, uint32_t *checks);
/* Checks a sandbox that was loaded before a round had compared its state. */
void catch_up_loaded(struct node *node, struct bytes id);
/* Leaves a state to the rounds if no pass has checked it yet. */
void catch_up_evicted(struct node *node, struct bytes id);
/* Returns the lag that this member knows of, without catch_up_missed(). */
struct states_lag catch_up_lag(const struct node *node);

/* --- lags.c --------------------------------------------------------------- */

/* Returns the greatest lag of a member that any connected member knows of. */
struct states_lag states_lag(const struct node *node,
                             const struct member *member);
/* Return whether a member, or each connected one, tracks its writes. */
bool lags_are_tracked_by(const struct node *node, uint64_t member);
bool lags_are_tracked_by_all(const struct node *node);
/* Asks all members about the writes so far. Returns the question's number. */
uint64_t lags_ask(struct node *node);
/* Has the next turn send the reports, which otherwise wait for a tick. */
void lags_wake(struct node *node);
void lags_turn(struct node *node);
void lags_tick(struct node *node);
void lags_member_up(struct node *node, const struct member *member);
void lags_member_down(struct node *node, const struct member *member);
[[nodiscard]] int lags_receive(struct node *node, struct link *link,
                               struct bytes message, struct blob *shared);
[[nodiscard]] int lags_receive_batch(struct node *node, struct link *link,
                                     struct bytes message, struct blob *shared);

/* --- gates.c -------------------------------------------------------------- */

/* Returns whether all members that can answer a question have done so. */
bool gates_are_answered(const struct node *node, uint64_t question);
/* Answers a linearizable status. Its states count as complete only if each
 * connected member has confirmed that since this call. */
void gates_answer_status(struct node *node, struct request *request);
/* Returns whether a leaver that is otherwise done should wait for the repair of
 * other replicas. It logs a warning if its time is over first. */
bool gates_delay_exit(struct node *node, uint64_t deadline_ms);
void gates_turn(struct node *node);
void gates_close(struct node *node);

/* --- damaged.c ------------------------------------------------------------ */

/* Asks the leader to copy a state again. False: there is no leader. */
bool damaged_tell(struct node *node, struct bytes id);
void damaged_tick(struct node *node);
[[nodiscard]] int damaged_receive(struct node *node, struct link *link,
                                  struct bytes message, struct blob *shared);

/* --- held_work.c ---------------------------------------------------------- */

void held_work_tick(struct node *node);
void held_work_close(struct node *node);

/* --- survivors.c ---------------------------------------------------------- */

/* Makes a move read from the surviving replicas, if survivors_suffice(). */
void survivors_ask(struct node *node, struct state_request *move);
/* Submits the option `restored`, by which the next owner holds its work. */
void survivors_mark(struct node *node, struct bytes id,
                    struct outbox_hold hold);
/* Wakes the sandbox if the copy that a move has found needs an owner. */
void survivors_copied(struct node *node, struct bytes id, struct bytes value);
/* Takes the id of a sandbox that was called; valid until the next event. */
bool survivors_next_called(struct node *node, struct bytes *ret_id);
/* Returns whether this pass of the scan leaves a state for a later pass. */
bool survivors_defer(const struct node *node, const struct sandbox *sandbox);
void survivors_end_pass(struct node *node);
void survivors_event(struct node *node, const struct command_event *event);
void survivors_tick(struct node *node);
void survivors_forget(struct node *node);
extern const struct handler survivors_handlers[];

/* --- rereplication.c ------------------------------------------------------ */

/* Leader only: gives a damaged replica its state again. */
void rereplication_renew(struct node *node, struct bytes key);

/* Once a tick; when a move has ended; after log entries; at an event. */
void rereplication_tick(struct node *node);
void rereplication_continue(struct node *node);
void rereplication_applied(struct node *node);
void rereplication_event(struct node *node, const struct command_event *event);

/* --- replica_choice.c ----------------------------------------------------- */

/* Both name replicas in a MOVE. The first names those that the state has. The
 * second returns whether to move now. */
void replica_choice_stay(const struct replica_set *replica_set,
                         struct command *command);
bool replica_choice_next(const struct node *node, struct bytes key,
                         const struct replica_set *replica_set, bool is_forced,
                         struct command *command);

/* --- state_moves.c -------------------------------------------------------- */

/* Proposes a MOVE to the replicas in `command`, and carries it out. `is_back`:
 * they are those that the state has, after a failed move. */
[[nodiscard]] int state_moves_begin(struct node *node, struct bytes key,
                                    uint64_t created_epoch, bool is_back,
                                    struct command *command);
bool state_moves_include(const struct node *node, struct bytes key);
/* Returns whether a leaver or an operator waits for the moves. */
bool state_moves_are_hurried(const struct node *node);
bool state_moves_have_capacity(const struct rereplication *rereplication);
/* The scan begins no move for this long; shorter if the moves are hurried. */
void state_moves_rest(struct node *node, uint64_t ms);
/* Ends the moves older than `limit_ms` whose next replicas lack a majority. */
void state_moves_limit(struct node *node, uint64_t limit_ms);
void state_moves_close(struct node *node);

/* --- replica_report.c ----------------------------------------------------- */

/* How many states have all of their replicas, by the log; of those that this
 * member stores, or 0: of all. */
struct replica_sets_report {
    uint64_t states;      /* in all */
    uint64_t complete;    /* have as many replicas as there can be */
    uint64_t moving;      /* are getting others */
    uint64_t waiting;     /* for that */
    uint64_t unreachable; /* wait until most of their replicas are connected */
};
struct replica_sets_report replica_sets_report(const struct node *node,
                                               uint64_t member);
extern const struct handler replica_sets_handlers[];

#endif
