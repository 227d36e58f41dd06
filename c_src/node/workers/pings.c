/* SPDX-License-Identifier: Apache-2.0
 * Tells a worker now and then which other workers to ping. Workers connect only
 * when they need each other, so a closed port would otherwise show when
 * sandboxes move, which is too late. The worker reports the failures as
 * `workers_apart` (quorate_worker_pings). */
#include "etf/build.h"
#include "node/workers/internal.h"

enum {
    ROUNDS_A_WINDOW = 12, /* of `health_window_ms` */
    PAUSE_MIN_MS = 1000,
    /* A large cluster must not test each pair. */
    PINGED_MAX = 32,
};

/* Nobody calls a worker that takes no sandboxes, so it may have no open port.
 */
static bool takes_pings(const struct worker *worker)
{
    return worker->lease != 0 && worker->serves != SERVES_NONE;
}

/* Lists the workers that follow this one in the table, as in a ring. */
static void put_followers(const struct node *node, const struct worker *own,
                          struct term_list *list)
{
    const struct map *workers = &node->machine.registry.workers;
    const struct worker *worker;
    size_t position = 0;
    size_t count = 0;

    while (map_next(workers, &position) != own) {
    }
    while (count < PINGED_MAX &&
           (worker = map_next(workers, &position)) != own) {
        if (worker == NULL) {
            position = 0;
        } else if (takes_pings(worker)) {
            etf_put_atom_bytes(term_list_add(list), worker->name);
            count++;
        }
    }
}

void pings_put(const struct node *node, struct agent *agent,
               struct term_map *renewed)
{
    const struct worker *own;
    struct term_list list;

    if (!agent->probes_ports || node->now_ms < agent->pings_due_ms) {
        return;
    }
    agent->pings_due_ms =
        node->now_ms +
        u64_max(node->settings->health_window_ms / ROUNDS_A_WINDOW,
                PAUSE_MIN_MS);
    own = registry_worker(&node->machine.registry, agent->worker);
    if (own != NULL) {
        list = term_list_begin(pair_key(renewed, "ping"));
        put_followers(node, own, &list);
        term_list_end(&list);
    }
}
