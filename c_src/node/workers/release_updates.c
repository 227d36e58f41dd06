/* SPDX-License-Identifier: Apache-2.0
 * Puts the releases that agents offer into the log, and tells the agents about
 * deployments. By this they know which earlier states to keep
 * (quorate_deployment_table). Each start order has it, too, so a lost message
 * only makes a worker keep a state for longer. */
#include "etf/writer.h"
#include "node/workers/internal.h"
#include "registry/releases.h"

void release_updates_offer(struct node *node, const struct agent *agent)
{
    const struct worker *worker =
        registry_worker(&node->machine.registry, agent->worker);
    const struct command command = {
        .type = COMMAND_OFFER,
        .worker = agent->worker,
        .deployment = {.incarnation = bytes_of(agent->incarnation,
                                               sizeof(agent->incarnation)),
                       .releases = agent->releases}};

    /* Without a lease the log may still have the offer of an earlier run. */
    if (agent->releases.size > 0 &&
        node->machine.version >= COMMAND_VERSION_4 &&
        (agent->lease == 0 || worker == NULL ||
         !bytes_equal(worker->releases, agent->releases))) {
        consensus_submit(node, &command);
    }
}

static void put_numbers(struct buf *body, const struct releases *releases,
                        const char *key, bool are_kept)
{
    etf_put_atom(body, key);
    for (uint32_t i = 0; i < releases->deployment_count; i++) {
        const struct deployment *deployment = &releases->deployments[i];

        if (are_kept ? deployment_keeps_dropped(deployment)
                     : deployment->phase == DEPLOYMENT_REVERTED) {
            etf_put_list(body, 1);
            etf_put_u64(body, deployment->number);
        }
    }
    etf_put_nil(body);
}

static void put_view(struct buf *body, const struct releases *releases)
{
    etf_put_map(body, 4);
    etf_put_atom(body, "last");
    etf_put_u64(body, releases->number_last);
    etf_put_atom(body, "open");
    for (uint32_t i = 0; i < releases->deployment_count; i++) {
        const struct deployment *deployment = &releases->deployments[i];

        if (deployment->phase == DEPLOYMENT_OPEN) {
            etf_put_list(body, 1);
            etf_put_tuple(body, 2);
            etf_put_string_binary(body, deployment->app);
            etf_put_u64(body, deployment->number);
        }
    }
    etf_put_nil(body);
    put_numbers(body, releases, "reverted", false);
    put_numbers(body, releases, "kept", true);
}

void release_updates_put(const struct node *node, struct buf *body,
                         const struct sandbox *sandbox)
{
    etf_put_atom(body, "deployment");
    etf_put_tuple(body, 2);
    etf_put_u64(body, sandbox->deployment);
    put_view(body, node->machine.registry.releases);
}

void release_updates_tick(struct node *node)
{
    const struct releases *releases = node->machine.registry.releases;
    struct agent *agent;
    size_t position = 0;

    while (releases != NULL && releases->number_last != 0 &&
           (agent = map_next(&node->workers->agents, &position)) != NULL) {
        if (agent->lease != 0 && agent->link != NULL &&
            agent->releases_told != releases->revision) {
            agent->releases_told = releases->revision;
            put_view(result_begin(node), releases);
            agent_order(node, agent, "deployments");
        }
    }
}
