/* SPDX-License-Identifier: Apache-2.0
 * The homes of states: the members that store the state of a sandbox, or of a
 * conflict copy.
 *
 *   created ──> home 0 ──MOVE──> home 0, next: K ──MOVED K──> home K ──> ...
 *                                  └──MOVE──> home 0, next: K2
 *
 * A home has a number, the index of the entry that named it. The one in force
 * is used until its successor has the state. Also counts the states by their
 * home, so that nobody has to look at a million of them. */
#ifndef QUORATE_REGISTRY_HOMES_H
#define QUORATE_REGISTRY_HOMES_H

#include "base/attr.h"
#include "base/bytes.h"
#include "base/list.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct registry;
struct sandbox;

enum { HOMES_REPLICAS_MAX = 7, HOMES_WANTED_DEFAULT = 3 };

/* The next home of a state that moves. */
struct next_home {
    struct list link; /* in homes->moves, the oldest first */
    struct bytes key; /* of the state; borrowed from it */
    uint64_t number;
    uint8_t count;
    uint64_t *replicas; /* `count` member ids; owned */
};

/* The states whose home is the same set of members. There are few such sets. */
struct home_set {
    uint64_t members[HOMES_REPLICAS_MAX]; /* ascending, then zeros */
    uint8_t count;
    uint8_t wanted;  /* replicas that they asked for */
    uint32_t states; /* that are here */
    uint32_t moving; /* of these: that have a next home */
    uint32_t coming; /* whose next home this is */
};

struct homes {
    struct home_set *sets; /* owned; in no order */
    uint32_t count;
    uint32_t room;
    struct list moves; /* of struct next_home */
    uint32_t moving;   /* states with a next home */
};

void homes_init(struct homes *homes);
void homes_close(struct homes *homes);
void homes_move(struct homes *to, struct homes *from);

/* Where a state is, by the log. Borrowed until the registry changes. */
struct home {
    uint64_t birth;  /* of the sandbox; the number of the copy */
    uint64_t number; /* of the home in force */
    const uint64_t *replicas;
    uint8_t count;
    uint8_t wanted;         /* replicas that it asked for */
    struct next_home *next; /* NULL: it doesn't move */
};

/* Finds the home of the state with this key: the id of a sandbox, or the key of
 * a conflict copy. */
bool registry_find_home(const struct registry *registry, struct bytes key,
                        struct home *ret_home);

/* Names the next home of a state, in place of an earlier next one. ERR_NOMEM:
 * nothing has changed. */
int registry_begin_move(struct registry *registry, struct bytes key,
                        uint64_t number, const uint64_t *replicas,
                        uint8_t count) MUST_USE;

/* Makes the next home the one in force. */
void registry_end_move(struct registry *registry, struct bytes key);

/* Makes this member the only replica, if the state has replicas. ERR_NOMEM. */
int registry_lone_home(struct registry *registry, struct bytes key,
                       uint64_t number, uint64_t member) MUST_USE;

/* Put a member in the place of another replica of a state that isn't moving:
 * of a sandbox, and of a conflict copy. ERR_NOMEM: nothing has changed. */
int registry_replace_replica(struct registry *registry, struct sandbox *sandbox,
                             uint64_t from, uint64_t to) MUST_USE;
int homes_replace(struct homes *homes, struct home home, uint64_t from,
                  uint64_t to) MUST_USE;

/* Whether a member is a replica in force; whether it is that or a next one. */
bool home_has(const struct home *home, uint64_t member);
bool home_names(const struct home *home, uint64_t member);

bool home_set_has(const struct home_set *set, uint64_t member);

/* Returns how many states have this member as a replica, or as a next one. */
uint32_t registry_states_at(const struct registry *registry, uint64_t member);

/* Changes the number of replicas that a sandbox asks for. ERR_NOMEM. */
int registry_want_replicas(struct registry *registry, struct sandbox *sandbox,
                           uint8_t wanted) MUST_USE;

/* Returns the number of replicas that a sandbox asked for in its options, a raw
 * map. */
uint8_t registry_wanted_replicas(struct bytes options);

/* Compares the counts with all sandboxes and copies. */
void registry_check_homes(const struct registry *registry);

/* For tables.c and conflict_copies.c: count and forget a state. ERR_NOMEM:
 * nothing has changed. The second one frees the next home. */
void homes_free_next(struct next_home *next); /* NULL is allowed */
int homes_add(struct homes *homes, const struct home *home) MUST_USE;
void homes_drop(struct homes *homes, const struct home *home);

#endif
