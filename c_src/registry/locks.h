/* SPDX-License-Identifier: Apache-2.0
 * Locks: ownership for nodes that are no workers. The record of a lock is a
 * sandbox that never runs, so its state is stored, moved, evicted and backed up
 * like any other. Its option `lock` tells it from a worker's sandbox.
 *
 *   SLEEPING <──unlock── LOCKED ──its state is lost──> FAILED
 *       └──lock, with a new epoch──┘
 *
 * Each record that is LOCKED has a `struct lock`.
 *
 * An ephemeral lock has no state, and its record is removed when it ends. It
 * names replicas like any record, so that it can move into a database or
 * receive a state. But on the members' disks nothing is stored for it. */
#ifndef QUORATE_REGISTRY_LOCKS_H
#define QUORATE_REGISTRY_LOCKS_H

#include "base/buf.h"
#include "registry/registry.h"

enum {
    LOCKS_HELD_MAX = 100000,
    LOCK_TTL_MS_MIN = 1000,
    LOCK_TTL_MS_DEFAULT = 10000,
    LOCK_TTL_MS_MAX = 60000,
    LOCK_HOLDER_SIZE_MAX = 512, /* bytes of the raw term */
};

/* The option `lock`, as the last lock of a record has set it. */
struct lock_option {
    uint32_t ttl_ms;
    struct bytes holder; /* raw term, for people; borrowed */
    bool was_acquired;   /* ever; then only holders may write the state */
    bool is_ephemeral;   /* counts only while it is LOCKED */
};

struct lock {
    struct sandbox *sandbox;
    uint32_t ttl_ms;
    /* The rest is not replicated. Only a leader uses it (lock_deadlines.h). */
    struct heap_node check; /* when to look at the deadline; begins as 0 */
    uint64_t renewed_ms;    /* 0: the lock is new to this member */
    bool is_sealed;         /* this member knows that the seal was completed */
    bool is_sealing;        /* a seal of this member is in progress */
    uint8_t seal_timeouts;  /* in a row, although the replicas were there */
    bool is_ending;         /* this member has proposed its UNLOCK */
    /* For operators (node/locks/contention.c); 0: never. */
    uint64_t taken_ms;          /* when this member has applied its LOCK */
    uint64_t refusing_since_ms; /* when the first caller came that gave up */
    uint64_t refused_ms;        /* when the last one gave up */
};

void locks_init(struct registry *registry, uint64_t seed);
void locks_close(struct registry *registry);
void locks_check(const struct registry *registry); /* the invariants */

/* Returns the specification of all these records, a raw term that no worker
 * can start. */
struct bytes lock_spec(void);

/* Reads the option from the options of a record. */
struct lock_option lock_option_of(struct bytes options);

/* Appends `present`, or no options if that is empty, with this option, and with
 * `rf` unless that is 0. Errors are those of the buffer. */
[[nodiscard]] int lock_put_options(struct bytes present,
                                   const struct lock_option *option, uint8_t rf,
                                   struct buf *out);

/* Returns the `holder` of a lock that the cluster has taken itself: `nobody` if
 * it must last for its `ttl`, or `restore` if it ends with its restore. */
struct bytes lock_stand_in(bool is_held);

/* Returns whether a record is locked only until it has the state of a conflict
 * copy. */
bool lock_only_restores(const struct sandbox *sandbox);

/* Returns whether a holder may rely on a record's lock. A write without an
 * epoch was promised no time. */
bool lock_is_held(const struct sandbox *sandbox);

/* Returns whether a record is locked, and will be removed when that ends. */
bool lock_is_ephemeral(const struct sandbox *sandbox);

/* Returns a holder for people: an Erlang string becomes a binary in `ret_room`,
 * which the caller closes in any case. */
struct bytes lock_readable_holder(struct bytes holder, struct buf *ret_room);

/* Returns the lock of a record, or NULL if it isn't LOCKED. */
struct lock *registry_lock(const struct registry *registry, struct bytes id);

/* The same, if it is locked under this epoch. */
struct lock *registry_lock_at(const struct registry *registry, struct bytes id,
                              uint64_t epoch);

/* Locks a record that is SLEEPING or FAILED, for the `ttl` in its options.
 * ERR_NOMEM. */
[[nodiscard]] int registry_take_lock(struct registry *registry,
                                     struct sandbox *sandbox, uint64_t epoch);

/* Ends a lock. The record is FAILED then, and in no list. */
void registry_end_lock(struct registry *registry, struct sandbox *sandbox);

/* For tables.c: add and remove the `struct lock` alone. ERR_NOMEM. */
[[nodiscard]] int locks_add(struct registry *registry, struct sandbox *sandbox);
void locks_forget(struct registry *registry, const struct sandbox *sandbox);

#endif
