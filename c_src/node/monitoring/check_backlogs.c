/* SPDX-License-Identifier: Apache-2.0
 * The health checks of workers that have too much to save or to restore. */
#include "node/monitoring/internal.h"
#include "node/workers/agents.h"

static void add_backlogs(const struct node *node, struct findings *findings,
                         enum worker_problem_kind kind, const char *verb)
{
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        const struct worker_problem *problem = &agent->problems[kind];

        if (agent->link != NULL && problem->count > 0) {
            findings_add(findings, agent->worker, "%llu sandboxes %s %s",
                         (unsigned long long)problem->count, verb,
                         problem->example);
        }
    }
}

void check_saves_behind(const struct node *node, struct findings *findings)
{
    add_backlogs(node, findings, PROBLEM_SAVES_BEHIND, "have waited up to");
}

void check_restores_behind(const struct node *node, struct findings *findings)
{
    add_backlogs(node, findings, PROBLEM_RESTORES_BEHIND, "have waited up to");
}

void check_stop_timeout_short(const struct node *node,
                              struct findings *findings)
{
    add_backlogs(node, findings, PROBLEM_STOP_TIMEOUT_SHORT, "need about");
}
