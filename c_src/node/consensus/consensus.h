/* SPDX-License-Identifier: Apache-2.0
 * The replicated log, as the other parts of a member use it. They propose
 * commands, which all members apply in the same order; they wait for reads to
 * be linearizable; and they ask who leads.
 *
 * Other parts know nothing else of it. Only this folder uses the Raft engine
 * (raft/), and another engine would be connected here:
 *
 *   log.c        gives events to the engine, and carries out its effects
 *   propose.c    turns commands into entries
 *   disk.c       the write-ahead log
 *   apply.c      applies committed entries to the command machine
 *   snapshot*.c  the state as bytes, on disk and between members
 *   view.c       questions to the engine */
#ifndef QUORATE_NODE_CONSENSUS_CONSENSUS_H
#define QUORATE_NODE_CONSENSUS_CONSENSUS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/list.h"
#include "command/command.h"
#include "consensus/membership.h"

#include <stdint.h>

struct node;

extern const struct part consensus_part;

/* --- Opening and running -------------------------------------------------- */

struct consensus_config {
    /* The first voters. None: this member waits for a leader whose membership
     * includes it. */
    uint64_t voters[MEMBERSHIP_VOTERS_MAX];
    uint32_t voter_count;
    bool is_begun; /* the directory was used before */
};

/* Restores the state and the log from disk. On error appends a sentence. */
[[nodiscard]] int consensus_open(struct node *node,
                                 const struct consensus_config *config,
                                 struct buf *error);

/* Returns the last entry of the snapshot restored at the start; 0: none. */
uint64_t consensus_restored_index(const struct node *node);

/* The steps of each turn, in this order: finished writes; timers; committed
 * entries, as far as time allows; gathered proposals and reads. */
void consensus_drain(struct node *node);
void consensus_tick(struct node *node);
void consensus_apply(struct node *node);
void consensus_flush(struct node *node);

/* Returns the time of the next timer. */
uint64_t consensus_deadline_ms(const struct node *node);

/* --- Commands ------------------------------------------------------------- */

/* Called when a proposed command was applied. `result` NULL: the member stops,
 * its term has ended before the entry was made, Raft has refused the entry, or
 * a new leader has replaced it, so that it was not applied. */
typedef void proposal_done_fn(struct node *node, void *arg,
                              const struct command_result *result);

/* Adds a command to the next entry; leader only. `done` may be NULL. On error
 * nothing was added, and `done` is not called. Otherwise it is called once, and
 * never from within consensus_propose(), consensus_submit() or
 * consensus_settle(). So the caller may note the proposal after the call. */
[[nodiscard]] int consensus_propose(struct node *node,
                                    const struct command *command,
                                    proposal_done_fn *done, void *arg);

/* Proposes a command, or sends it to the leader. It may get lost; the caller
 * repeats it if it matters. */
void consensus_submit(struct node *node, const struct command *command);

/* Lets the command that the leader has just added wait some milliseconds, to
 * share an entry with the next command, if such commands are frequent. */
void consensus_let_wait(struct node *node);

/* Tells the leader that a caller needs such a command now. */
void consensus_hurry(struct node *node);

/* Proposes the gathered commands. Returns the index whose application includes
 * all that this member has proposed. */
uint64_t consensus_settle(struct node *node);

/* Returns whether this member's log has never had an entry. */
bool consensus_is_empty(const struct node *node);

/* Returns the commands of the committed entry at `index` that are not applied
 * yet. False: no such entry. */
bool consensus_peek(const struct node *node, uint64_t index,
                    struct bytes *ret_batch);

/* Returns the commands of an entry that is not committed, and may never be.
 * They are borrowed for this turn. An entry of an earlier term has none, since
 * it may be replaced without another change of term. False: no such entry. */
bool consensus_peek_proposed(const struct node *node, uint64_t index,
                             struct bytes *ret_batch);

/* Returns the commands of any entry in this member's log, committed or not.
 * They are borrowed for this turn. False: no such entry. */
bool consensus_peek_stored(const struct node *node, uint64_t index,
                           struct bytes *ret_batch);

/* Returns the index of a partly applied entry; 0: none. */
uint64_t consensus_applying(const struct node *node);

/* Returns the epoch of the last entry that is completely applied. */
uint64_t consensus_applied_epoch(const struct node *node);

/* --- Reads ---------------------------------------------------------------- */

/* A waiting read. It is done when this member has applied all that was
 * acknowledged before the read began. */
struct consensus_read {
    struct list link; /* remove it to cancel the read */
    uint64_t number;  /* this and the next: private to consensus/ */
    uint64_t index;
    uint64_t index_min; /* an entry that it must include */
    /* `rv` 0: everything is applied; ERR_NO_QUORUM: no majority has confirmed
     * the read. */
    void (*done)(struct node *node, struct consensus_read *read, int rv);
};

/* Begins a read, on the leader or a member that knows it. */
void consensus_read(struct node *node, struct consensus_read *read);

/* Returns whether the log waits for free space on the disk. */
bool consensus_is_full(const struct node *node);

/* Returns whether confirmed reads wait for entries that have not arrived. */
bool consensus_has_stuck_reads(const struct node *node);
void consensus_fail_stuck_reads(struct node *node);

/* --- Leadership and membership -------------------------------------------- */

bool consensus_is_leader(const struct node *node);
uint64_t consensus_leader(const struct node *node); /* 0: unknown */
uint64_t consensus_term(const struct node *node);
/* How often another one began to lead, since the start. */
uint64_t consensus_leader_changes(const struct node *node);
/* When this member became leader, or ceased to be. */
uint64_t consensus_leader_since_ms(const struct node *node);
/* Returns "leader", "follower", "candidate" or "learner". */
const char *consensus_role(const struct node *node);

/* Returns whether this leader has applied all that was committed before its
 * election. Before that, its registry is out of date. Never below the floor of
 * the cluster version, where a leader decides nothing. */
bool consensus_is_caught_up(const struct node *node);

/* has_quorum: a majority was heard recently. can_write: and it can write. */
bool consensus_has_quorum(const struct node *node);
bool consensus_can_write(const struct node *node);

/* Returns what users know as a quorum: the log can be written, and the cluster
 * doesn't wait for its first members. */
bool consensus_accepts_changes(const struct node *node);

uint64_t consensus_commit_index(const struct node *node);
/* The last index that this member's log has on disk. */
uint64_t consensus_stored_index(const struct node *node);
/* Returns the term of the last applied entry, even if a snapshot has replaced
 * it. */
uint64_t consensus_applied_term(const struct node *node);

/* Returns the last epoch before the term of the last applied entry. Valid on a
 * leader that is caught up: no earlier leader has applied a later epoch. */
uint64_t consensus_epoch_before_term(const struct node *node);

/* Returns whether another member has the log up to `index`, on disk; leader
 * only. */
bool consensus_has_log(const struct node *node, uint64_t id, uint64_t index);

/* Returns whether another member has answered after this time; leader only. */
bool consensus_has_answered(const struct node *node, uint64_t id,
                            uint64_t after_ms);

const struct membership *consensus_membership(const struct node *node);
bool consensus_is_membership_committed(const struct node *node);
/* Proposes a membership; leader only. ERR_NOT_LEADER, ERR_BUSY, ERR_LIMIT,
 * ERR_BADARG. */
[[nodiscard]] int consensus_change_membership(struct node *node,
                                              const struct membership *target);

/* Transfers the leadership to this voter; ERR_NOT_LEADER, ERR_BUSY,
 * ERR_NOT_FOUND. */
[[nodiscard]] int consensus_transfer(struct node *node, uint64_t member_id);
void consensus_step_down(struct node *node); /* to any voter, if possible */

/* Changes since the last look. The reader clears them. */
struct consensus_updates {
    struct membership_change change;
    bool has_membership;      /* the membership is a new one */
    bool has_transfer_failed; /* this member stays leader */
    uint64_t outdated; /* a member that lacks entries which it had acknowledged;
                          0: none */
};

struct consensus_updates *consensus_updates(const struct node *node);

/* --- Deleted files -------------------------------------------------------- */

/* Returns the number of the oldest segment that the log hasn't given up. */
uint64_t consensus_oldest_segment(const struct node *node);

/* Each takes a step to make a deleted file unnecessary: the newest snapshot, or
 * an older segment while that snapshot exists. The caller repeats it. */
void consensus_replace_snapshot(struct node *node);
void consensus_replace_segments(struct node *node);
/* The same for the file that names the newest segment. */
void consensus_replace_mark(struct node *node);

/* --- For status ----------------------------------------------------------- */

struct consensus_snapshots {
    uint64_t last_index;
    uint64_t last_size;
    uint64_t last_time_s; /* wall clock */
    uint64_t taken_count;
    uint64_t failed_count;
    uint64_t installed_count;
    uint32_t failed_in_a_row; /* since the last one that was written */
};

const struct consensus_snapshots *consensus_snapshots(const struct node *node);

#endif
