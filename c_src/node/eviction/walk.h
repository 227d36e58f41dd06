/* SPDX-License-Identifier: Apache-2.0
 * The sandboxes of the registry and of one page of evicted sandboxes, in the
 * order of their ids. A walk is valid until the registry changes. */
#ifndef QUORATE_NODE_EVICTION_WALK_H
#define QUORATE_NODE_EVICTION_WALK_H

#include "node/eviction/eviction.h"

struct sandbox_walk {
    const struct registry *registry;
    struct eviction_page page; /* what is left of it */
    struct bytes prefix;
    enum record_kind kind;
    bool only_marked;
    const struct sandbox *loaded; /* the next one of the registry */
    struct sandbox evicted;       /* the last one of the page */
    bool evicted_may_wake;
};

/* `page` is the result of the query; NULL: nothing is evicted. */
void sandbox_walk_begin(struct sandbox_walk *walk,
                        const struct registry *registry,
                        const struct eviction_query *query,
                        const struct eviction_page *page);

/* Returns NULL at the end of the page. A sandbox is valid until the next call,
 * and its id as long as the page. */
const struct sandbox *sandbox_walk_next(struct sandbox_walk *walk);

/* Returns whether the sandbox that the walk has just returned may have an
 * alarm: it neither runs, nor sleeps without one. */
bool sandbox_walk_may_wake(const struct sandbox_walk *walk,
                           const struct sandbox *sandbox);

#endif
