/* SPDX-License-Identifier: Apache-2.0
 * Checks whether the attached workers have applied the cluster's
 * configuration, and which limits for jobs it pauses. */
#include "etf/term.h"
#include "node/monitoring/internal.h"
#include "node/workers/agents.h"

/* A value that was given as JSON has strings as its keys. */
static bool is_paused(struct bytes limit)
{
    struct term_iterator pairs = term_keywords(limit);

    while (term_next(&pairs)) {
        if (bytes_is(term_text(pairs.key), "paused")) {
            return term_is(pairs.value, "true");
        }
    }
    return false;
}

/* See quorate_limit_config.erl. */
void check_limits_paused(const struct node *node, struct findings *findings)
{
    const struct bytes prefix = bytes_of_string("job_limits.");
    struct cursor items = cursor_of(buf_bytes(&node->machine.config.table));
    struct config_item item;

    while (config_item_next(&items, &item)) {
        if (item.key.size > prefix.size &&
            bytes_equal(bytes_of(item.key.data, prefix.size), prefix) &&
            is_paused(item.value)) {
            findings_add(findings, bytes_of(NULL, 0), "%.*s",
                         (int)(item.key.size - prefix.size),
                         (const char *)item.key.data + prefix.size);
        }
    }
}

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
            findings_add(findings, agent->worker,
                         "a callback is still running");
        }
    }
}
