/* SPDX-License-Identifier: Apache-2.0
 * The health checks of sandboxes that have or need the option `tree`. */
#include "node/monitoring/internal.h"
#include "node/workers/agents.h"

#include <string.h>

/* An example names a child, a field, a remedy and the sandbox. If that is too
 * long for one finding, it continues in the next. */
static void add_example(struct findings *findings, struct bytes worker,
                        const char *text)
{
    size_t end = HEALTH_DETAIL_SIZE_MAX;

    if (strlen(text) <= end) {
        findings_add(findings, worker, "%s", text);
        return;
    }
    while (end > HEALTH_DETAIL_SIZE_MAX / 2 && text[end] != ' ') {
        end--;
    }
    findings_add(findings, worker, "%.*s", (int)end, text);
    findings_add(findings, worker, "...%s", text + end);
}

static void add_counted(const struct node *node, struct findings *findings,
                        enum server_problem_kind kind, const char *things)
{
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        const struct server_problem *problem = &agent->servers[kind];
        size_t shown = agent->link != NULL ? problem->example_count : 0;

        for (size_t i = 0; i < shown; i++) {
            add_example(findings, agent->worker, problem->examples[i]);
        }
        if (shown > 0 && problem->count > shown) {
            findings_add(findings, agent->worker, "%llu %s in all",
                         (unsigned long long)problem->count, things);
        }
    }
}

static void add_trees(const struct node *node, struct findings *findings,
                      enum server_problem_kind kind)
{
    add_counted(node, findings, kind, "trees");
}

void check_trees_not_carried(const struct node *node, struct findings *findings)
{
    add_trees(node, findings, TREES_NOT_CARRIED);
}

void check_tree_states_set_aside(const struct node *node,
                                 struct findings *findings)
{
    add_trees(node, findings, TREES_SET_ASIDE);
}

void check_tree_parts_left_out(const struct node *node,
                               struct findings *findings)
{
    add_trees(node, findings, TREES_LEFT_OUT);
}

void check_trees_not_durable(const struct node *node, struct findings *findings)
{
    add_trees(node, findings, TREES_NOT_DURABLE);
}

void check_tree_init_skipped(const struct node *node, struct findings *findings)
{
    add_trees(node, findings, TREES_INIT_SKIPPED);
}

void check_tree_hints(const struct node *node, struct findings *findings)
{
    add_counted(node, findings, TREES_HINTED, "hints");
}

void check_boot_starts_failing(const struct node *node,
                               struct findings *findings)
{
    add_trees(node, findings, BOOT_STARTS_FAILING);
}

void check_checkpoints_lose_state(const struct node *node,
                                  struct findings *findings)
{
    add_trees(node, findings, TREES_LOSING_STATE);
}

void check_code_change_skipped(const struct node *node,
                               struct findings *findings)
{
    add_trees(node, findings, TREES_NOT_CONVERTED);
}
