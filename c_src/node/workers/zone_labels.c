/* SPDX-License-Identifier: Apache-2.0
 * Keeps the zone label of a worker equal to its node's setting `zone`, also
 * after a caller has replaced all of its labels. */
#include "node/workers/internal.h"
#include "registry/custom.h"

enum { RETRY_MS = 5000 }; /* after a proposal that was lost or refused */

static void follow(struct node *node, struct agent *agent,
                   const struct worker *worker)
{
    const struct command command = {
        .type = COMMAND_SET_LABEL,
        .worker = agent->worker,
        .label = {.key = bytes_of_string(node->settings->zone_label),
                  .value = agent->zone}};
    struct bytes present;

    if (registry_find_label(worker, command.label.key, &present) &&
        bytes_equal(present, agent->zone)) {
        agent->zone_due_ms = 0;
    } else if (node->now_ms >= agent->zone_due_ms) {
        agent->zone_due_ms = node->now_ms + RETRY_MS;
        consensus_submit(node, &command);
    }
}

void zone_labels_event(struct node *node, const struct command_event *event)
{
    struct agent *agent;

    if ((event->type != EVENT_LEASE_GRANTED &&
         event->type != EVENT_LEASE_RENEWED &&
         event->type != EVENT_WORKER_CHANGED) ||
        node->settings->zone_label[0] == '\0') {
        return;
    }
    agent = agents_find(node, event->worker->name);
    if (agent != NULL && agent->zone.size > 0 && agent->lease != 0 &&
        agent->lease == event->worker->lease) {
        follow(node, agent, event->worker);
    }
}
