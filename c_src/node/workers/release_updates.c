/* SPDX-License-Identifier: Apache-2.0
 * Puts the releases that agents offer into the log, and tells the agents about
 * deployments. By this they know which earlier states to keep
 * (quorate_deployment_table). Each start order has it, too, so a lost message
 * only makes a worker keep a state for longer. */
#include "etf/build.h"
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
        (agent->lease == 0 || worker == NULL ||
         !bytes_equal(worker->releases, agent->releases))) {
        consensus_submit(node, &command);
    }
}

static void put_numbers(struct term_map *map, const struct releases *releases,
                        const char *key, bool are_kept)
{
    pair_key(map, key);
    for (uint32_t i = 0; i < releases->deployment_count; i++) {
        const struct deployment *deployment = &releases->deployments[i];

        if (are_kept ? deployment_keeps_dropped(deployment)
                     : deployment->phase == DEPLOYMENT_REVERTED) {
            etf_put_u64(term_cons(map->buf), deployment->number);
        }
    }
    etf_put_nil(map->buf);
}

static struct term_map put_view(struct buf *body,
                                const struct releases *releases)
{
    struct term_map map = term_map_begin(body);

    pair_u64(&map, "last", releases->number_last);
    pair_key(&map, "open");
    for (uint32_t i = 0; i < releases->deployment_count; i++) {
        const struct deployment *deployment = &releases->deployments[i];

        if (deployment->phase == DEPLOYMENT_OPEN) {
            TERM_PUT_TUPLE(term_cons(body), OF_STRING(deployment->app),
                           OF_U64(deployment->number));
        }
    }
    etf_put_nil(body);
    put_numbers(&map, releases, "reverted", false);
    put_numbers(&map, releases, "kept", true);
    return map;
}

void release_updates_put(const struct node *node, struct term_map *map,
                         const struct sandbox *sandbox)
{
    TERM_PUT_TUPLE(pair_key(map, "deployment"), OF_U64(sandbox->deployment),
                   OF_NEXT);
    put_view(map->buf, node->machine.registry.releases);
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
            struct term_map map = put_view(result_begin(node), releases);

            agent_order(node, agent, "deployments", &map);
        }
    }
}
