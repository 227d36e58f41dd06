/* SPDX-License-Identifier: Apache-2.0
 * The operator's tasks with whole nodes. */
#include "command/modes.h"
#include "node/consensus/consensus.h"
#include "sim/cluster/nodes/internal.h"

#include <inttypes.h>

enum { NEWCOMERS = 3, APART_MS = 6000 };

/* --- Two clusters --------------------------------------------------------- */

static bool has_room_for_newcomers(void)
{
    size_t used = 0;

    FOREACH_MEMBER_HOST (host) {
        if (host->is_in_service &&
            (host->node == NULL || !reign_includes(host->node))) {
            return false;
        }
        used += host->is_in_service || host->member_id != 0 ||
                nodes_worker_of(host)->peers != NULL;
    }
    return used + NEWCOMERS <= MEMBER_HOSTS;
}

/* docs/operations/merging.md: "Two clusters by mistake". */
void nodes_agree_to_merge(void)
{
    struct host *leader = members_settled_leader();
    char text[TEXT_MAX];

    if (leader == NULL || !leader->node->machine.outgoing.has_grown ||
        mode_is_merging(&leader->node->machine)) {
        return;
    }
    FOREACH_MEMBER_HOST (host) {
        const uint64_t other = member_cluster(host);

        if (other != 0 && !reign_has_had(other) &&
            consensus_is_leader(host->node) &&
            host->node->machine.outgoing.has_grown) {
            if (other != leader->node->machine.outgoing.agreed) {
                (void)snprintf(text, sizeof(text), "[\"%016" PRIx64 "\"]",
                               other);
                (void)operator_ask(leader, "cluster_merger:agree", text);
            }
            return;
        }
    }
}

/* New nodes form a cluster before they find the one with the states. That one
 * becomes the source of a merge, by itself or with the operator's consent. */
void nodes_outgrow(const struct fault *task)
{
    struct host *newcomers[NEWCOMERS];

    if (!has_room_for_newcomers()) {
        return;
    }
    for (size_t i = 0; i < NEWCOMERS; i++) {
        newcomers[i] = nodes_add(1, 0);
    }
    world_pass(APART_MS + task->ms);
    nodes_connect_all();
    for (size_t i = 0; i < NEWCOMERS; i++) {
        while (newcomers[i]->node == NULL ||
               !reign_includes(newcomers[i]->node)) {
            nodes_agree_to_merge();
            operator_pause("a merge");
        }
    }
}
