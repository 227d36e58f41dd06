/* SPDX-License-Identifier: Apache-2.0
 * Checks whether the attached workers have applied the cluster's
 * configuration. */
#include "node/monitoring/internal.h"
#include "node/workers/agents.h"

void check_config_refused(const struct node *node, struct findings *findings)
{
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (agent_refuses_config(agent)) {
            findings_add(findings, agent->worker, "%s", agent->config.refusing);
        }
    }
}

void check_config_not_applied(const struct node *node,
                              struct findings *findings)
{
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (agent_lacks_config(node, agent)) {
            findings_add(findings, agent->worker, "%s",
                         agent->config.is_supported
                             ? "a callback is still running"
                             : "it runs an earlier release of Quorate");
        }
    }
}
