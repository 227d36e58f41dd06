/* SPDX-License-Identifier: Apache-2.0
 * Stops the sandboxes whose states another cluster has adopted. That needs no
 * leader. The log keeps them, and they can't start again without a seal. */
#include "node/postgres/postgres.h"
#include "node/workers/internal.h"

enum { TICK_SANDBOXES_MAX = 5000, PAUSE_MS = 1000 };

void fenced_tick(struct node *node)
{
    struct workers *workers = node->workers;

    if (!postgres_was_adopted(node) || node->now_ms < workers->fenced_ms) {
        return;
    }
    for (int i = 0; i < TICK_SANDBOXES_MAX; i++) {
        const struct sandbox *sandbox = map_next(
            &node->machine.registry.sandboxes, &workers->fenced_position);
        const struct agent *agent;

        if (sandbox == NULL) {
            workers->fenced_position = 0;
            workers->fenced_ms = node->now_ms + PAUSE_MS;
            return;
        }
        agent = orders_agent_of(node, sandbox);
        if (agent != NULL && sandbox->status == SANDBOX_RUNNING &&
            postgres_stores(sandbox)) {
            orders_send_stop(node, agent, sandbox, "fenced", false);
        }
    }
}
