/* SPDX-License-Identifier: Apache-2.0
 * Waits a moment for workers that are about to attach, because sandboxes would
 * otherwise pile up on those that are there first:
 *
 * - The sandboxes of a merged cluster start on their previous workers, which
 *   attach only after the merge.
 * - An outage of the majority ends all leases at about the same time, and each
 *   worker gets a new lease with its next attempt. A worker whose process has
 *   exited is not awaited. The log doesn't show that, since a worker that has
 *   stopped its sandboxes in an outage releases its lease too. So the member
 *   that has seen the exit tells the others. */
#include "base/numbers.h"
#include "etf/term.h"
#include "node/scheduling/internal.h"
#include "registry/conflict_copies.h"

enum {
    AWAITED_MS = 1500,  /* a worker asks for a lease at least each second */
    LATE_MS = 200,      /* keep-alives from before the outage have arrived */
    TOGETHER_MS = 3000, /* between the ends of leases in one outage */
};

/* --- After a merge -------------------------------------------------------- */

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

/* --- After an outage ------------------------------------------------------ */

/* Returns whether a worker was lost together with the last one to return. */
static bool shared_outage(const struct node *node,
                          const struct worker_local *local)
{
    uint64_t lost_ms = node->scheduling->returned_lost_ms;

    return local != NULL && local->lost_ms != 0 &&
           local->lost_ms + TOGETHER_MS > lost_ms &&
           lost_ms + TOGETHER_MS > local->lost_ms;
}

/* These figures are from different moments of the outage, or of sandboxes that
 * have ended, and a difference of 40 points would outweigh 80 sandboxes. */
static void forget_cpu_loads(struct node *node)
{
    struct registry *registry = &node->machine.registry;
    struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        struct worker_local *local = worker->user_data;

        if (shared_outage(node, local)) {
            local->load.figures[LOAD_CPU] = 0;
            local->load.figures[LOAD_CPU_PRESSURE] = 0;
            local->load.figures[LOAD_RUN_QUEUE] = 0;
            registry_worker_changed(registry, worker);
        }
    }
}

void arrivals_event(struct node *node, const struct command_event *event)
{
    struct worker_local *local =
        event->type == EVENT_LEASE_ENDED || event->type == EVENT_LEASE_GRANTED
            ? worker_local(node, event->worker)
            : NULL;

    if (local == NULL || !consensus_is_caught_up(node)) {
        return;
    }
    if (event->type == EVENT_LEASE_ENDED) {
        /* A worker that has handed over its sandboxes has left on purpose. */
        local->lost_ms =
            event->worker->serves == SERVES_NONE ? 0 : node->now_ms;
        local->lost_lease = event->lease;
        /* It has worked since the outage, so this is an ordinary failover. */
        if (event->lease >= node->scheduling->returned_lease ||
            local->renewed_ms > node->scheduling->returned_ms + LATE_MS) {
            node->scheduling->returned_ms = 0;
        }
    } else if (local->lost_ms != 0 && event->worker->lease == event->index) {
        node->scheduling->returned_ms = node->now_ms;
        node->scheduling->returned_lost_ms = local->lost_ms;
        node->scheduling->returned_lease = event->worker->lease;
        forget_cpu_loads(node);
    }
}

static bool is_expected(const struct node *node, const struct worker *worker,
                        const struct worker_local *local)
{
    uint64_t since_ms = u64_max(local->lost_ms, node->scheduling->returned_ms);

    return worker->lease == 0 && local->exited_lease != local->lost_lease &&
           node->now_ms < since_ms + AWAITED_MS &&
           (worker->member == node->self->id ||
            parts_are_hearing(node, worker->member));
}

/* Another worker's lease doesn't disprove an outage, since a keep-alive from
 * before the outage may have renewed it. */
bool arrivals_are_awaited(const struct node *node)
{
    const struct map *workers = &node->machine.registry.workers;
    const struct worker *worker;
    size_t position = 0;

    if (node->scheduling->returned_ms == 0 ||
        node->now_ms >=
            node->scheduling->returned_ms + TOGETHER_MS + AWAITED_MS) {
        return false;
    }
    while ((worker = map_next(workers, &position)) != NULL) {
        const struct worker_local *local = worker->user_data;

        if (shared_outage(node, local) && is_expected(node, worker, local)) {
            return true;
        }
    }
    return false;
}
