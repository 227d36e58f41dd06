/* SPDX-License-Identifier: Apache-2.0
 * A hash map from byte strings to pointers: open addressing, linear probing,
 * SipHash-1-3 under a seed (keys come from peers), removal without
 * tombstones. Reference: Aumasson and Bernstein, "SipHash: a fast short-input
 * PRF" (2012).
 *
 * Keys are borrowed: they must live and not change as long as their entry,
 * which is easiest if they are part of the value. */
#ifndef QUORATE_BASE_MAP_H
#define QUORATE_BASE_MAP_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

struct map_slot {
    struct bytes key; /* borrowed */
    void *value;      /* NULL: the slot is free */
    uint64_t hash;    /* of the key */
};

/* The table from before the last growth, while it has entries. */
struct map_old {
    struct map_slot *slots; /* owned; NULL: there is none */
    size_t slot_count;      /* a power of two */
    size_t next;            /* the slot that moves next, modulo slot_count */
    size_t left;            /* slots that have not moved */
};

struct map {
    struct map_slot *slots; /* owned */
    size_t slot_count;      /* a power of two, or 0 */
    size_t count;           /* entries */
    size_t count_max;       /* limit on entries */
    uint64_t seed[2];       /* of the hash */
    struct map_old old;
};

/* An empty map for at most `count_max` entries. Allocates nothing. */
void map_init(struct map *map, size_t count_max, uint64_t seed);

/* Reserves room for `count` entries in all, so that adding them moves nothing.
 * ERR_LIMIT: above the maximum; ERR_NOMEM. */
[[nodiscard]] int map_reserve(struct map *map, size_t count);

/* Replaces a table that is mostly empty by a smaller table, in one step. */
void map_shrink(struct map *map);

/* Frees the table; keys and values are the caller's. NULL is allowed. */
void map_close(struct map *map);

/* The value under `key`, or NULL. */
void *map_get(const struct map *map, struct bytes key);

/* Stores or replaces. `value` must not be NULL. ERR_LIMIT if the map is full,
 * ERR_NOMEM; the map is unchanged then. */
[[nodiscard]] int map_put(struct map *map, struct bytes key, void *value);

/* Removes and returns the value, or NULL. */
void *map_remove(struct map *map, struct bytes key);

/* Walks all entries in no particular order: start with *position = 0; returns
 * the next value or NULL at the end. No changes while walking. */
void *map_next(const struct map *map, size_t *position);

/* The keyed hash of the map, for other uses too. */
uint64_t map_hash(const uint64_t seed[2], struct bytes key);

#endif
