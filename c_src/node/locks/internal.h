/* SPDX-License-Identifier: Apache-2.0
 * Private to node/locks/. */
#ifndef QUORATE_NODE_LOCKS_INTERNAL_H
#define QUORATE_NODE_LOCKS_INTERNAL_H

#include "node/calls/requests.h"
#include "node/locks/locks.h"
#include "node/states/states.h"
#include "registry/lock_deadlines.h"
#include "state/seal_window.h"

enum { LOCK_LISTS = 1024 };

struct contention {
    uint64_t restored_ms;     /* when a snapshot last replaced the locks */
    uint64_t report_ms;       /* when this leader sends its next report */
    uint64_t stalls_until_ms; /* until when a lock may be stalled */
    /* The last report, whether it was sent or received. */
    uint64_t report_until_ms; /* when it becomes too old */
    struct map reported;      /* the received queues, by id */
    bool is_complete;         /* other locks have no queue */
    uint32_t stall_count;
    uint64_t stalled_epoch; /* of an example */
    size_t stalled_id_size;
    uint8_t stalled_id[REGISTRY_ID_SIZE_MAX];
};

struct locks {
    struct lock_deadlines deadlines;
    uint64_t seed[2]; /* of the hash that chooses the list of an id */
    struct list proposals[LOCK_LISTS]; /* taking.c: LOCKs that aren't applied */
    struct list waiting[LOCK_LISTS];   /* struct request: for their ids */
    struct map queues;                 /* queues.c: by id */
    struct heap wait_ends;             /* queues.c: all waiters */
    struct list behind;                /* struct request: for their epochs */
    struct list woken;                 /* struct request: about to continue */
    struct list sealed;                /* struct request: about to write */
    struct list seals;                 /* sealing.c: those in progress */
    struct list restores;              /* restoring.c: those in progress */
    size_t restore_position;           /* of its pass */
    uint64_t restores_size;            /* of their copies */
    uint32_t restore_count;
    bool is_closed;
    uint64_t resumed_ms;        /* when RESUME_LOCKS was last proposed */
    uint32_t expiry_seal_count; /* seals of expiry.c in progress */
    uint64_t log_seen_ms;       /* when this member could last follow the log */
    struct seal_window expiry_window;
    struct contention contention;
};

extern const struct handler holders_handlers[];
extern const struct handler unowned_handlers[];
extern const struct handler waiting_handlers[];

/* part.c: returns the index of an id's lists. */
size_t locks_list_of(const struct node *node, struct bytes id);

/* taking.c. The lead() and at_read() of a call that takes a lock. Its applied()
 * gets the result of LOCK. */
void taking_lead(struct node *node, struct request *request);
void taking_at_read(struct node *node, struct request *request);
/* The stored() of acquire_lock, which may read an adopted state first. */
void taking_stored(struct node *node, struct request *request,
                   const struct state_completion *done);
/* For applied(): returns the lock that the request has got, and sets its
 * `epoch`. NULL: the request has its answer. */
struct lock *taking_result(struct node *node, struct request *request,
                           const struct command_result *result);
/* After the UNLOCK of a lock was proposed: lets the first waiter propose its
 * LOCK for the same entry, which halves the time of a turn. */
void taking_follow(struct node *node, struct lock *lock);

/* sealing.c. Gets the result of a seal, while its lock is still held. `rv` is
 * also ERR_STATE_LOST, or ERR_STALE_EPOCH with `lock` NULL if the lock has
 * ended. It must not start an operation on a state. */
typedef void sealing_done_fn(struct node *node, uint64_t user,
                             struct lock *lock,
                             const struct state_completion *done);
/* The seal continues after its deadline while a large state keeps moving.
 * Errors as of states_start(); then `done` is not called. */
[[nodiscard]] int sealing_start(struct node *node, struct lock *lock,
                                uint64_t deadline_ms, sealing_done_fn *done,
                                uint64_t user);
/* Seals for a request, whose number is `user`. Answers it if that can't begin.
 */
void sealing_start_for(struct node *node, struct request *request,
                       struct lock *lock, sealing_done_fn *done);
/* Answers a request whose seal has failed. */
void sealing_fail(struct node *node, struct request *request, int rv);
void sealing_close(struct node *node);

/* expiry.c. Returns whether this member keeps the deadlines now: it leads, and
 * has caught up. Then `*ret_now_ms` is the time. */
bool expiry_leads(struct node *node, uint64_t *ret_now_ms);
void expiry_tick(struct node *node);

/* contention.c. contention_gave_up() notes a call that ends without the lock.
 * contention_describe() is `describes_lock` of node/shared/parts.h. */
void contention_open(struct node *node);
void contention_close(struct node *node);
void contention_tick(struct node *node);
void contention_locked(struct node *node, const struct sandbox *sandbox);
void contention_restored(struct node *node);
void contention_gave_up(struct node *node, const struct request *request);
bool contention_describe(const struct node *node, struct bytes id,
                         struct lock_use *ret_use);
[[nodiscard]] int contention_receive(struct node *node, struct link *link,
                                     struct bytes body, struct blob *shared);

/* restoring.c */
void restoring_turn(struct node *node);
void restoring_close(struct node *node);

/* unowned.c: starts the writes whose seals are complete. */
void unowned_turn(struct node *node);

/* queues.c. queues_may_wait() returns whether a call has `wait` left, and
 * queues_have_earlier() whether it has to let a waiter go first. */
bool queues_may_wait(const struct node *node, const struct request *request);
bool queues_have_earlier(const struct node *node,
                         const struct request *request);
/* Returns a lower bound of the time since the call was sent, on any clock. */
uint32_t queues_waited_ms(const struct request *request);
/* Has a request wait in the queue of its id, until it is woken as the first. */
void queues_wait(struct node *node, struct request *request);
void queues_wake_first(struct node *node, struct bytes id);
void queues_leave(struct node *node, struct request *request); /* if it waits */
void queues_dissolve(struct node *node); /* wakes all, to find the leader */
uint32_t queues_count(const struct node *node, struct bytes id); /* waiters */
/* Appends `[{Id, Waiters}]` for up to this many queues. */
void queues_put(const struct node *node, size_t count_max, struct buf *out);
void queues_open(struct node *node);
void queues_tick(struct node *node);
void queues_close(struct node *node);

/* waiting.c. waiting_add() has a request wait until waiting_wake() is called
 * for its id, which also wakes the first of its queue. Woken requests, and
 * those of waiting_resume(), are started again in waiting_continue(). */
void waiting_add(struct node *node, struct request *request);
void waiting_wake(struct node *node, struct bytes id);
void waiting_wake_all(struct node *node);
void waiting_resume(struct node *node, struct request *request);
void waiting_continue(struct node *node);
void waiting_applied(struct node *node);
void waiting_tick(struct node *node);

#endif
