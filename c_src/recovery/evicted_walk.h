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
    struct survivor *target; /* one of them, which gets all items; or NULL */
    /* An error ends the walk. */
    int (*visit)(void *arg, const struct sandbox *sandbox);
    void *arg;
};

int evicted_walk(const struct evicted_walk *walk) MUST_USE;

#endif
