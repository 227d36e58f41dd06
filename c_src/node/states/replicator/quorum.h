/* SPDX-License-Identifier: Apache-2.0
 * The write path: reads and writes a state with a majority of its replicas. */
#ifndef QUORATE_NODE_STATES_REPLICATOR_QUORUM_H
#define QUORATE_NODE_STATES_REPLICATOR_QUORUM_H

#include "node/states/shared/shared.h"

struct id_buf;
struct peer_lag;
struct write_mark;

/* --- coordinator.c -------------------------------------------------------- */

/* Starts a read or a write of a request (`user` is its number), whose handler
 * has `stored`; errors as of state_start(). */
[[nodiscard]] int states_start(struct node *node,
                               const struct state_request *request);

/* A seal recovers the newest acknowledged state, and has the replicas refuse
 * older epochs; a move takes a state to other replicas. `user` of the request
 * points to this structure, which must stay until
 * done() is called. */
struct states_task {
    void (*done)(struct node *node, struct states_task *seal,
                 const struct state_completion *completion);
};

/* Repairs the replicas of a state by a read, in the background. */
void states_repair(struct node *node, struct bytes id);

/* Takes the answer of a replica. ERR_MALFORMED, ERR_TRUNCATED, ERR_NOMEM. */
[[nodiscard]] int coordinator_receive(struct node *node, uint64_t from,
                                      struct bytes message, struct blob *blob);
/* Passes a replica's refusal to the member whose operation it is. If that is
 * this member, it gets it in the next turn, like an answer of its store. */
void coordinator_refuse(struct node *node, uint64_t to, struct bytes message);
void coordinator_open(struct node *node);
void coordinator_close(struct node *node);
/* Repeats lost messages, and ends the operations whose time is over. */
void coordinator_turn(struct node *node);

/* Is called with an empty key when a write begins, and with the state's key
 * when a write or a seal ends, with any result, before anybody learns of it. */
typedef void states_observer_fn(struct node *node, struct bytes ended,
                                bool is_write);
/* NULL removes the observer. */
void states_observe(struct node *node, states_observer_fn *observer);

/* --- pause.c -------------------------------------------------------------- */

enum { STATES_PAUSE_MS = 500 }; /* at most */

/* Begins a pause, unless one is on, or has only just ended. */
void states_pause(struct node *node);
void states_resume(struct node *node);
/* Returns whether the write of this request has to wait. The pause then ends
 * while the request still has time. */
bool states_pause_delays(struct node *node, const struct request *request);
void pause_turn(struct node *node);
uint64_t pause_deadline_ms(const struct node *node);

/* --- unconfirmed.c -------------------------------------------------------- */

void unconfirmed_open(struct node *node);
void unconfirmed_close(struct node *node);
void unconfirmed_tick(struct node *node);
/* Notes a write that has ended without some answers, and such an answer. */
void unconfirmed_add(struct node *node, const struct state_completion *done);
void unconfirmed_answered(struct node *node, uint64_t from, uint64_t ticket);
/* Returns the order of the oldest write that a peer has yet to confirm or to
 * check; UINT64_MAX: there is none. */
uint64_t unconfirmed_first_order(const struct node *node);

/* Returns the entry of a connected member or of this member; else NULL. The id
 * 0 finds a free entry. */
struct peer_lag *unconfirmed_peer(const struct node *node, uint64_t id);
/* Gives an entry to a member, which begins with a doubt; 0 frees it. */
void unconfirmed_reset(struct node *node, struct peer_lag *peer, uint64_t id);
/* Notes that a peer may lack anything. NULL is allowed. */
void unconfirmed_doubt(struct node *node, struct peer_lag *peer);
void unconfirmed_doubt_all(struct node *node);
/* Returns the oldest write whose id a peer has yet to check; without one, both
 * numbers are UINT64_MAX. */
struct write_mark unconfirmed_first_missed(const struct peer_lag *peer);
/* Moves the oldest ids into the peer's batch, unless that is still open. */
void unconfirmed_fill_batch(struct node *node, struct peer_lag *peer);
/* Removes the oldest id. False: there is none. */
bool unconfirmed_take_id(struct peer_lag *peer, struct id_buf *ret_id);

/* --- states.c ------------------------------------------------------------- */

/* Sets the id, the creation epoch and the replicas of an operation. */
void states_address(struct state_request *request, struct bytes key,
                    struct replica_set set);

/* states_address() with the replica set in the registry. False: there is no
 * state with this key. */
bool states_find(const struct node *node, struct bytes key,
                 struct state_request *request);
extern const struct handler states_handlers[];
void states_applied(struct node *node);

/* Starts the write of a request, once its epoch is the current one. */
void states_write(struct node *node, struct request *request,
                  struct state_request *write);
/* Tells the log that a lock has a state, unless it knows that. */
void states_note_lock_saved(struct node *node, const struct sandbox *sandbox);
/* Answers a write that has failed. */
void states_fail_write(struct node *node, struct request *request,
                       const struct state_completion *done);
/* Reads the state for a request from a majority. */
void states_recover(struct node *node, struct request *request);
/* Returns the version of what a request has read, as its owner knows it. */
struct state_version states_version(const struct request *request,
                                    const struct state_completion *done);
/* Appends bytes to the result; those in a blob without a copy. */
void states_put_bytes(struct node *node, struct bytes bytes, struct blob *blob);

/* Answers the request of a read or a write that has ended. */
void states_completed(struct node *node, const struct state_completion *done);

/* The state_replica_set_cb of this member. */
bool states_find_replica_set(void *arg, struct state_request *request);

/* --- appends.c ------------------------------------------------------------ */

extern const struct handler appends_handlers[];

void appends_open(struct node *node);
void appends_close(struct node *node);
void appends_tick(struct node *node);
/* Notes an answer with the status NO_BASE. */
void appends_refused(struct node *node, struct bytes message);

/* --- history.c ------------------------------------------------------------ */

/* Reads the state for a request with the argument At (api/stored.h), or fails
 * it if the sandbox has no history. */
void states_read_history(struct node *node, struct request *request);

/* Returns whether a chain must not begin with what a read or a seal has found,
 * since a plain write may have been acknowledged afterwards, or still may. */
bool states_may_lack_write(const struct sandbox *sandbox,
                           const struct state_completion *done);
extern const struct handler chain_handlers[];

/* --- merged.c ------------------------------------------------------------- */

/* Calls the request's start() or at_read() again, once more of the log is
 * applied, or at the next tick. */
void states_repeat_later(struct node *node, struct request *request);

/* merged_find() points a read to the copy that has the sandbox's
 * state, if there is one. merged_take() turns the result into that of the
 * sandbox; false: the copy was dropped, and the request is repeated. */
bool merged_find(const struct node *node, struct request *request,
                 const struct sandbox *sandbox, struct state_request *read);
bool merged_take(struct node *node, struct request *request,
                 struct state_completion *done);

/* --- folding.c ------------------------------------------------------------ */

/* A record of a chain, with terms that other nodes can decode. Borrowed. */
struct states_folded {
    struct chain_at at;
    struct chain_record record; /* without its bytes */
    bool is_exact;              /* see chain_find() */
    struct state_version stored;
    struct blob *single; /* the chain of this record only */
    struct bytes state;  /* raw term in it; empty: none */
    struct bytes timers; /* idem */
};

typedef void states_folded_fn(struct node *node, struct request *request,
                              const struct states_folded *folded);

/* Folds the chain that a read has found, at the request's argument At, or at
 * the latest record. Calls `done` now or later, if the request still exists, or
 * fails the request. */
void states_fold(struct node *node, struct request *request,
                 const struct state_completion *read, states_folded_fn *done);

void folding_close(struct node *node);

/* --- replica.c ------------------------------------------------------------ */

/* Passes a request to the store. Errors as of
 * state_db_submit_shared(). */
[[nodiscard]] int replica_submit(struct node *node, uint64_t from,
                                 struct bytes head, struct bytes value,
                                 struct blob *blob);

/* Returns whether a request of the member `from` is over and done with. A
 * replica forgets its promises when the sandbox is removed, but requests of an
 * earlier owner can arrive later: from a member that is behind, or as the next
 * step of an operation. The log knows that they are outdated, so they are
 * refused. Until this member has caught up after its start, or without memory,
 * requests are dropped, and repeated by their sender. */
bool replica_refuses(struct node *node, uint64_t from, struct bytes head,
                     struct bytes value);

/* --- state_alarm.c -------------------------------------------------------- */

/* What the stored value of a sleeping sandbox says about its next wake. */
enum { STATES_ALARM_AT_ONCE = 1 };
struct states_alarm {
    uint64_t at_ms;       /* Unix time; 0: none */
    bool has_outbox_work; /* that a restore or a recovery would change */
};
struct states_alarm states_read_alarm(const struct node *node,
                                      const struct sandbox *sandbox,
                                      struct bytes value);

/* `known_ms` 0: no alarm is known. */
bool states_alarm_is_earlier(struct states_alarm read, uint64_t known_ms);

#endif
