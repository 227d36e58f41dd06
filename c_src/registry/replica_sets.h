/* SPDX-License-Identifier: Apache-2.0
 * The replica sets of states: the members that store the state of a sandbox, or
 * of a conflict copy.
 *
 *   created ──> set 0 ──MOVE──> set 0, next: K ──MOVED K──> set K ──> ...
 *                                  └──MOVE──> set 0, next: K2
 *
 * A replica set has a number, the index of the entry that named it. The one in
 * force is used until its successor has the state. Also counts the states by
 * their replica set, so that nobody has to look at a million of them. */
#ifndef QUORATE_REGISTRY_REPLICA_SETS_H
#define QUORATE_REGISTRY_REPLICA_SETS_H

#include "base/bytes.h"
#include "base/list.h"

#include <stddef.h>
#include <stdint.h>

struct registry;
struct sandbox;

enum { REPLICA_SET_SIZE_MAX = 7, REPLICA_SET_SIZE_DEFAULT = 3 };

/* The next replica set of a state that moves. */
struct next_set {
    struct list link; /* in replica_sets->moves, the oldest first */
    struct bytes key; /* of the state; borrowed from it */
    uint64_t number;
    uint8_t count;
    uint64_t *replicas; /* `count` member ids; owned */
};

/* The states whose replica set is the same set of members. There are few such
 * sets. */
struct replica_group {
    uint64_t members[REPLICA_SET_SIZE_MAX]; /* ascending, then zeros */
    uint8_t count;
    uint8_t wanted;  /* replicas that they asked for */
    uint32_t states; /* that are here */
    uint32_t moving; /* of these: that have a next replica set */
    uint32_t coming; /* whose next replica set this is */
};

struct replica_sets {
    struct replica_group *sets; /* owned; in no order */
    uint32_t count;
    uint32_t room;
    struct list moves; /* of struct next_set */
    uint32_t moving;   /* states with a next replica set */
};

void replica_sets_init(struct replica_sets *replica_sets);
void replica_sets_close(struct replica_sets *replica_sets);
void replica_sets_move(struct replica_sets *to, struct replica_sets *from);

/* Where a state is, by the log. Borrowed until the registry changes. */
struct replica_set {
    uint64_t created_epoch; /* of the sandbox; the number of the copy */
    uint64_t number;        /* of the replica set in force */
    const uint64_t *replicas;
    uint8_t count;
    uint8_t wanted;        /* replicas that it asked for */
    struct next_set *next; /* NULL: it doesn't move */
};

/* Finds the replica set of the state with this key: the id of a sandbox, or the
 * key of a conflict copy. */
bool registry_find_replica_set(const struct registry *registry,
                               struct bytes key, struct replica_set *ret_set);

/* Names the next replica set of a state, in place of an earlier next one.
 * ERR_NOMEM: nothing has changed. */
[[nodiscard]] int registry_begin_move(struct registry *registry,
                                      struct bytes key, uint64_t number,
                                      const uint64_t *replicas, uint8_t count);

/* Makes the next replica set the one in force. */
void registry_end_move(struct registry *registry, struct bytes key);

/* Makes this member the only replica, if the state has replicas. ERR_NOMEM. */
[[nodiscard]] int registry_lone_replica_set(struct registry *registry,
                                            struct bytes key, uint64_t number,
                                            uint64_t member);

/* Put a member in the place of another replica of a state that isn't moving:
 * of a sandbox, and of a conflict copy. ERR_NOMEM: nothing has changed. */
[[nodiscard]] int registry_replace_replica(struct registry *registry,
                                           struct sandbox *sandbox,
                                           uint64_t from, uint64_t to);
[[nodiscard]] int replica_sets_replace(struct replica_sets *replica_sets,
                                       struct replica_set replica_set,
                                       uint64_t from, uint64_t to);

/* Whether a member is a replica in force; whether it is that or a next one. */
bool replica_set_has(const struct replica_set *replica_set, uint64_t member);
bool replica_set_names(const struct replica_set *replica_set, uint64_t member);

bool replica_group_has(const struct replica_group *set, uint64_t member);

/* Returns whether any state is on the members, and not in the database. */
bool replica_sets_have_members(const struct replica_sets *replica_sets);

/* Returns how many states have this member as a replica, or as a next one. */
uint32_t registry_states_at(const struct registry *registry, uint64_t member);

/* Changes the number of replicas that a sandbox asks for. ERR_NOMEM. */
[[nodiscard]] int registry_want_replicas(struct registry *registry,
                                         struct sandbox *sandbox,
                                         uint8_t wanted);

/* Returns the number of replicas that a sandbox asked for in its options, a raw
 * map. */
uint8_t registry_wanted_replicas(struct bytes options);

/* Compares the counts with all sandboxes and copies. */
void registry_check_replica_sets(const struct registry *registry);

/* For tables.c and conflict_copies.c: count and forget a state. ERR_NOMEM:
 * nothing has changed. The second one frees the next replica set. */
void replica_sets_free_next(struct next_set *next); /* NULL is allowed */
[[nodiscard]] int replica_sets_add(struct replica_sets *replica_sets,
                                   const struct replica_set *replica_set);
void replica_sets_drop(struct replica_sets *replica_sets,
                       const struct replica_set *replica_set);
/* For evicted.c: adds or subtracts states that don't move. ERR_NOMEM. */
[[nodiscard]] int replica_sets_count(struct replica_sets *replica_sets,
                                     const struct replica_set *replica_set,
                                     int64_t change);

#endif
