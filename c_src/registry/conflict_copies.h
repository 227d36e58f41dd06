/* SPDX-License-Identifier: Apache-2.0
 * The conflict copies: the last states of duplicates. Each has a record here.
 * The state itself is with the replicas, under a key of its own.
 *
 *   KEEP ──> one list, oldest first ──DISCARD, no capacity, too old──> dropped
 *              └─ RESTORE: its sandbox restarts with it ─ RESTORED ─┘
 *
 * Copies of sandboxes that came from another cluster have a kind of their own.
 */
#ifndef QUORATE_REGISTRY_CONFLICT_COPIES_H
#define QUORATE_REGISTRY_CONFLICT_COPIES_H

#include "base/bytes.h"
#include "base/list.h"
#include "registry/registry.h"

#include <stdint.h>

enum {
    REGISTRY_COPIES_MAX = 1024,          /* of duplicates */
    REGISTRY_COPIES_ALL_MAX = 32 * 1024, /* of all kinds */
    REGISTRY_COPIES_OF_ONE_MAX = 8,      /* of one sandbox */
    REGISTRY_COPY_SIZE_MAX = 64 * 1024 * 1024,
    REGISTRY_COPY_ABOUT_SIZE_MAX = 2048,
    REGISTRY_COPY_KEY_SIZE = 6 + 8, /* prefix, number */
};

/* Bytes of all states of duplicates. */
#define REGISTRY_COPIES_SIZE_MAX (UINT64_C(1) << 30)

enum copy_restore : uint8_t {
    COPY_TAKE = 1,    /* the sandbox restarts with the copy */
    COPY_RESOLVE = 2, /* the sandbox's callback chooses the state */
};

/* What becomes of a copy. */
enum copy_kind {
    COPY_OF_DUPLICATE, /* gives way to newer ones, and is dropped after days */
    COPY_LASTS,        /* stays until somebody discards it */
    COPY_MOVES,        /* of a sandbox that came from another cluster: dropped
                          once the sandbox has it */
};

struct copy {
    struct list link; /* in registry->copies, the oldest first */
    /* Unique and growing; also the creation epoch and epoch of its state. */
    uint64_t number;
    uint64_t epoch;         /* the epoch that the state had */
    uint64_t time_s;        /* Unix time in seconds */
    uint64_t size;          /* of the state, bytes */
    uint64_t restore_epoch; /* epoch of the sandbox when a restore was
                               requested; 0: none */
    enum copy_restore how;  /* of the restore, else COPY_TAKE */
    enum copy_kind kind;
    uint64_t replica_set;  /* number of its replicas: replica_sets.h */
    struct next_set *next; /* owned; NULL: its state doesn't move */
    uint8_t replica_count;
    uint64_t replicas[REGISTRY_REPLICAS_MAX]; /* member ids */
    uint8_t key[REGISTRY_COPY_KEY_SIZE];      /* registry_copy_key() */
    struct bytes id;    /* of the sandbox; memory after this structure */
    struct bytes about; /* raw term from the worker that kept it; idem */
    /* Raw term: the result of a restore; owned; or empty. */
    struct bytes outcome;
};

void registry_init_copies(struct registry *registry, uint64_t seed);

/* Returns the copy with this number, or NULL. */
struct copy *registry_copy(const struct registry *registry, uint64_t number);

/* Returns the copy with which this sandbox is about to restart, or NULL. */
struct copy *registry_restoring(const struct registry *registry,
                                const struct sandbox *sandbox);

/* Returns the copy that has the state of a sandbox that came with a merge, and
 * has not started since; else NULL. */
static inline struct copy *
registry_copy_with_state(const struct registry *registry,
                         const struct sandbox *sandbox)
{
    struct copy *copy = registry_restoring(registry, sandbox);

    return copy != NULL && copy->kind == COPY_MOVES ? copy : NULL;
}

/* Returns whether the owner must end the sandbox first, because it became the
 * owner before the restore was requested. */
bool registry_must_yield(const struct registry *registry,
                         const struct sandbox *sandbox);

/* Returns the copy to be deleted to make room for one of `size` bytes of this
 * id: the oldest of the id, or of all. NULL: there is room, or (`*ret_is_full`)
 * there can't be any, because all copies are about to be restored. */
struct copy *registry_copy_in_the_way(const struct registry *registry,
                                      struct bytes id, uint64_t size,
                                      bool *ret_is_full);

/* Counts the copies that need no decision: of states that the restore of a
 * sandbox has replaced, and those of reverts, which stay for a while if the
 * revert fails. */
size_t registry_count_restore_copies(const struct registry *registry);

/* Adds a copy, whose state doesn't move, in the order of the numbers. Id, about
 * and outcome of `values` are copied. ERR_NOMEM; ERR_LIMIT: there are too
 * many. */
[[nodiscard]] int registry_add_copy(struct registry *registry,
                                    const struct copy *values,
                                    struct copy **ret_copy);

/* Sets the copy with which a sandbox restarts, in place of an earlier one;
 * NULL: none. */
void registry_restore_from(struct registry *registry, struct sandbox *sandbox,
                           struct copy *copy, enum copy_restore how);

/* Sets the outcome of a copy. ERR_NOMEM: nothing has changed. */
[[nodiscard]] int registry_put_outcome(struct copy *copy, struct bytes outcome);

/* For replica_sets.c: the replica set of a copy; and makes `next` the one in
 * force. */
struct replica_set registry_replica_set_of_copy(const struct copy *copy);
void registry_put_replica_set_of_copy(struct copy *copy,
                                      const struct next_set *next);

void registry_take_copy(struct registry *registry, struct copy *copy);
void registry_free_copy(struct copy *copy); /* NULL is allowed */
void registry_free_copies(struct registry *registry);

/* Returns the key of a copy's state at the replicas, which no sandbox can have
 * as its id. */
void registry_copy_key(uint64_t number,
                       uint8_t ret_key[REGISTRY_COPY_KEY_SIZE]);

static inline struct bytes registry_key_of_copy(const struct copy *copy)
{
    return bytes_of(copy->key, sizeof(copy->key));
}

/* Returns whether an id is reserved for conflict copies. */
bool registry_id_is_reserved(struct bytes id);

void registry_check_copies(const struct registry *registry);

#endif
