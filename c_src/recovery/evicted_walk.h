/* SPDX-License-Identifier: Apache-2.0
 * Goes through the evicted sandboxes in the data directories of stopped
 * members. Damaged entries are left out; a recovered cluster finds the loss by
 * its log (node/eviction/check.c). */
#ifndef QUORATE_RECOVERY_EVICTED_WALK_H
#define QUORATE_RECOVERY_EVICTED_WALK_H

#include "recovery/survivor.h"

struct evicted_walk {
    const struct registry *registry;
    struct survivor *survivors[REPLICA_SET_SIZE_MAX];
    size_t count;
    struct survivor *target;   /* one of them, which gets all items; or NULL */
    struct replayed *replayed; /* of the registry's log; or NULL */
    struct bucket *sums;       /* gets the counts and digests; or NULL */
    bool takes_any_copy;       /* as in struct recover */
    /* An error ends the walk. The bytes of a sandbox are valid until the end of
     * its page. end_page() may be NULL. */
    int (*visit)(void *arg, const struct sandbox *sandbox);
    int (*end_page)(void *arg);
    void *arg;
};

[[nodiscard]] int evicted_walk(const struct evicted_walk *walk);

/* Returns whether a directory has missed tombstones that another directory has
 * dropped. A holder has then gone back in time. Its entries don't count. */
bool evicted_walk_is_stale(const struct evicted_walk *walk,
                           const struct survivor *survivor);

/* Finds the newest item of an id in the stores, which borrows from `item`.
 * ERR_NOT_FOUND, or an error of a store. */
[[nodiscard]] int evicted_walk_find(const struct evicted_walk *walk,
                                    struct bytes id, struct buf *item,
                                    struct entry *ret_entry);

#endif
