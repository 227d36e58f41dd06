/* SPDX-License-Identifier: Apache-2.0
 * Starts the sandboxes of a merged cluster on their previous workers, if
 * possible. Otherwise they would all pile up on the target cluster's workers,
 * because their previous workers attach only a moment after the merge. */
#include "etf/term.h"
#include "node/scheduling/internal.h"
#include "registry/conflict_copies.h"

enum { AWAITED_MS = 1500 }; /* a worker, after its cluster was admitted */

/* Returns the `worker` in a conflict copy's `about` map
 * (node/merging/target.c); empty: there is none. */
static struct bytes worker_in(struct bytes about)
{
    return term_atom(term_get(about, "worker"));
}

static struct bytes former_worker(const struct node *node,
                                  const struct sandbox *sandbox)
{
    const struct copy *copy =
        registry_restoring(&node->machine.registry, sandbox);

    /* After a failed start, any worker will do. */
    return copy != NULL && copy->kind == COPY_MOVES &&
                   sandbox->epoch == sandbox->created_epoch
               ? worker_in(copy->about)
               : bytes_of(NULL, 0);
}

struct worker *arrivals_worker(const struct node *node,
                               const struct sandbox *sandbox,
                               bool *ret_is_awaited)
{
    struct bytes name = former_worker(node, sandbox);
    struct worker *worker =
        name.size == 0 ? NULL : registry_worker(&node->machine.registry, name);
    bool is_ready =
        worker != NULL && worker->lease != 0 && worker->serves == SERVES_ALL;

    *ret_is_awaited = name.size > 0 && !is_ready &&
                      node->now_ms < node->scheduling->admitted_ms + AWAITED_MS;
    return is_ready ? worker : NULL;
}
