/* SPDX-License-Identifier: Apache-2.0
 * Sends the cluster's configuration to the attached agents, with the worker's
 * labels, by which it chooses its values.
 *
 *   agent <-- config, the whole table: before `attached`, on a new link --
 *         <-- config, a patch: after each change -------------------------
 *         --- keepalive: config => {Applied, RefusingModules} ----------->
 *         --- keepalive: config => incomplete, if a patch didn't fit ---->
 *
 * A link keeps the order of messages. So a sandbox never starts with older
 * values than the log had at its grant. */
#include "base/ascii.h"
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/membership/membership.h"
#include "node/workers/internal.h"
#include "settings/cluster_settings.h"

enum { OVERDUE_MS = 15000 }; /* longer than a callback may take by default */

/* `base`: the revision that the items are a patch for; NULL: they are all. */
static void send_items(struct node *node, struct agent *agent,
                       const uint64_t *base, struct bytes items)
{
    const struct config_store *store = &node->machine.config;
    const struct worker *worker =
        registry_worker(&node->machine.registry, agent->worker);
    struct term_map map;

    if (agent->lease == 0 || worker == NULL) {
        return;
    }
    if (agent->config.behind_ms == 0 &&
        agent->config.applied != store->revision) {
        agent->config.behind_ms = node->now_ms;
    }
    map = agent_body(node, agent);
    if (base != NULL) {
        pair_u64(&map, "base", *base);
    }
    pair_u64(&map, "from", membership_descriptor(node)->cluster);
    TERM_PUT_TUPLE(
        pair_key(&map, "position"), OF_U64(store->revision),
        OF_U64(command_epoch(&node->machine, node->machine.applied_index)));
    if (worker->labels.size > 0) {
        pair_raw(&map, "labels", worker->labels);
    } else {
        pair_map(&map, "labels");
    }
    pair_binary(&map, "items", items);
    agent_send(node, agent, "config");
}

void config_updates_send(struct node *node, struct agent *agent)
{
    send_items(node, agent, NULL, buf_bytes(&node->machine.config.table));
}

/* False unless the last change was made to the revision `base`. */
static bool put_last_change(const struct config_store *store, uint64_t base,
                            struct buf *patch)
{
    const struct config_change *last;
    struct config_join join;
    struct config_pair pair;

    if (store->change_count == 0) {
        return false;
    }
    last = &store->changes[store->change_count - 1];
    join = config_join_of(buf_bytes(&store->table), buf_bytes(&last->undo));
    while (cursor_left(&join.right) > 0 && config_join_next(&join, &pair)) {
        if (pair.has_right) {
            config_item_put(patch, &pair.left);
        }
    }
    return last->previous == base && buf_error(patch) == 0;
}

void config_updates_follow(struct node *node)
{
    const struct config_store *store = &node->machine.config;
    const uint64_t base = node->workers->config_revision;
    struct agent *agent;
    size_t position = 0;
    struct buf patch;
    bool has_patch;

    if (base == store->revision) {
        return;
    }
    node->workers->config_revision = store->revision;
    buf_init(&patch, store->table.size); /* or else the table is shorter */
    has_patch = put_last_change(store, base, &patch);
    while ((agent = agents_next(node, &position)) != NULL) {
        send_items(node, agent, has_patch ? &base : NULL,
                   buf_bytes(has_patch ? &patch : &store->table));
    }
    buf_close(&patch);
    result_end(node);
}

void config_updates_event(struct node *node, const struct command_event *event)
{
    struct agent *agent = event->type == EVENT_WORKER_CHANGED
                              ? agents_find(node, event->worker->name)
                              : NULL;

    config_updates_follow(node);
    if (agent != NULL) { /* its labels may have changed */
        send_items(node, agent, &node->machine.config.revision,
                   bytes_of(NULL, 0));
    }
}

void config_updates_read(struct node *node, struct agent *agent,
                         struct bytes raw)
{
    struct agent_config *config = &agent->config;
    struct bytes modules;
    uint64_t applied;

    if (term_is(raw, "incomplete")) {
        config_updates_send(node, agent);
    }
    if (TERM_MATCH_TUPLE(raw, AS_U64(&applied), AS_BINARY(&modules)) != 0) {
        return;
    }
    if (applied == node->machine.config.revision) {
        config->behind_ms = 0;
    } else if (applied != config->applied) {
        config->behind_ms = node->now_ms; /* it makes progress */
    }
    config->applied = applied;
    ascii_copy_printable(config->refusing, sizeof(config->refusing), modules);
}

bool agent_refuses_config(const struct agent *agent)
{
    return agent->lease != 0 && agent->config.refusing[0] != '\0';
}

bool agent_lacks_config(const struct node *node, const struct agent *agent)
{
    return agent->lease != 0 && agent->config.behind_ms != 0 &&
           node->now_ms - agent->config.behind_ms >= OVERDUE_MS;
}
