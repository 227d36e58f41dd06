/* SPDX-License-Identifier: Apache-2.0
 * Sends the cluster's configuration to the attached agents: the whole table,
 * and the worker's labels, by which it chooses its values.
 *
 *   agent <-- config: before `attached`, after each change, on a new link --
 *         --- keepalive: config => {Applied, RefusingModules} ------------->
 *
 * A link keeps the order of messages. So a sandbox never starts with older
 * values than the log had at its grant. */
#include "cluster/descriptor.h"
#include "etf/writer.h"
#include "node/membership/membership.h"
#include "node/workers/internal.h"

enum { OVERDUE_MS = 15000 }; /* longer than a callback may take by default */

void config_news_send(struct node *node, struct agent *agent)
{
    const struct config_store *store = &node->machine.config;
    const struct worker *worker =
        registry_worker(&node->machine.registry, agent->worker);
    struct buf *body;

    if (!agent->config.is_supported || agent->lease == 0 || worker == NULL) {
        return;
    }
    if (agent->config.behind_ms == 0 &&
        agent->config.applied != store->revision) {
        agent->config.behind_ms = node->now_ms;
    }
    body = agent_body(node, agent, 5);
    etf_put_atom(body, "from");
    etf_put_u64(body, membership_descriptor(node)->cluster);
    etf_put_atom(body, "position");
    etf_put_tuple(body, 2);
    etf_put_u64(body, store->revision);
    etf_put_u64(body,
                command_epoch(&node->machine, node->machine.applied_index));
    etf_put_atom(body, "labels");
    if (worker->labels.size > 0) {
        etf_put_raw(body, worker->labels);
    } else {
        etf_put_map(body, 0);
    }
    etf_put_atom(body, "items");
    etf_put_binary(body, buf_bytes(&store->table));
    agent_send(node, agent, "config");
}

void config_news_follow(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    if (node->workers->config_revision == node->machine.config.revision) {
        return;
    }
    node->workers->config_revision = node->machine.config.revision;
    while ((agent = agents_next(node, &position)) != NULL) {
        config_news_send(node, agent);
    }
    result_end(node);
}

void config_news_event(struct node *node, const struct command_event *event)
{
    struct agent *agent = event->type == EVENT_WORKER_CHANGED
                              ? agents_find(node, event->worker->name)
                              : NULL;

    config_news_follow(node);
    if (agent != NULL) {
        config_news_send(node, agent);
    }
}

int config_news_read(const struct node *node, struct agent *agent,
                     struct etf_reader *reader)
{
    struct agent_config *config = &agent->config;
    struct etf_reader fields = *reader;
    struct bytes modules;
    uint64_t applied;
    size_t size;

    if (etf_read_tuple_of(&fields, 2) != 0 ||
        etf_read_u64(&fields, &applied) != 0 ||
        etf_read_binary(&fields, &modules) != 0) {
        return etf_skip(reader);
    }
    if (applied == node->machine.config.revision) {
        config->behind_ms = 0;
    } else if (applied != config->applied) {
        config->behind_ms = node->now_ms; /* it makes progress */
    }
    config->applied = applied;
    size = size_min(modules.size, sizeof(config->refusing) - 1);
    for (size_t i = 0; i < size; i++) {
        uint8_t byte = modules.data[i];

        config->refusing[i] = (char)(byte >= ' ' && byte <= '~' ? byte : '?');
    }
    config->refusing[size] = '\0';
    return etf_skip(reader);
}

bool agent_refuses_config(const struct agent *agent)
{
    return agent->lease != 0 && agent->config.refusing[0] != '\0';
}

bool agent_lacks_config(const struct node *node, const struct agent *agent)
{
    if (!agent->config.is_supported) {
        return agent->lease != 0 && node->machine.config.table.size > 0;
    }
    return agent->lease != 0 && agent->config.behind_ms != 0 &&
           node->now_ms - agent->config.behind_ms >= OVERDUE_MS;
}
