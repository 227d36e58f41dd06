/* SPDX-License-Identifier: Apache-2.0
 * The probes of a member, for HTTP and for `quorate probe`. Those of an
 * embedded member include its Erlang node. Neither the start nor the life of a
 * member depends on a majority: a platform would end the members that it needs.
 */
#include "etf/build.h"
#include "node/consensus/consensus.h"
#include "node/membership/membership.h"
#include "node/merging/merging.h"
#include "node/monitoring/internal.h"
#include "node/postgres/postgres.h"
#include "node/states/states.h"

#include <string.h>

enum {
    NODE_SILENT_MS = 30000, /* it reports every second */
    TEXT_SIZE_MAX = 1024,
};

/* Says why a cluster for which node_awaits_members() holds creates nothing. */
static const char *why_new(const struct node *node)
{
    return node_is_unfounded(node)
               ? MERGING_INIT_ADVICE
               : "this new cluster waits for cluster_size members";
}

/* Returns whether a lease of its node shows that the cluster works, which a
 * spare member can't see itself. */
static bool is_worker_only(const struct node *node)
{
    return membership_is_spare(node) &&
           node->own_worker == OWN_WORKER_ELSEWHERE;
}

static bool is_ready(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    if (merging_awaits_init(node)) {
        buf_printf(why, "%s", MERGING_INIT_ADVICE);
        return false;
    }
    buf_printf(why, "it has not applied the log yet, or waits to be added");
    return node->is_ready || is_worker_only(node);
}

static bool has_leader(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "no leader is known");
    return consensus_leader(node) != 0 || is_worker_only(node);
}

static bool has_started(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "the applications of its Erlang node are starting");
    return node->own_worker != OWN_WORKER_STARTING || node->is_leaving;
}

/* The node's last report may be old. A spare member has no log to ask. */
static bool lacks_lease(const struct node *node)
{
    const struct worker *worker;

    if (node->own_worker != OWN_WORKER_HERE &&
        node->own_worker != OWN_WORKER_ELSEWHERE) {
        return node->own_worker == OWN_WORKER_DETACHED;
    }
    if (node->own_node[0] == '\0' || !node->is_ready ||
        !node->self->is_expected) {
        return false;
    }
    worker = registry_worker(&node->machine.registry,
                             bytes_of_string(node->own_node));
    return worker == NULL || worker->lease == 0;
}

static bool awaits_size(const struct node *node)
{
    return node_awaits_members(node) && !node_is_unfounded(node) &&
           !membership_is_waiting(node);
}

static bool has_worker(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    if (lacks_lease(node)) {
        buf_printf(why, "its Erlang node has no lease");
        if (node->awaits_peers) {
            buf_printf(why, ": %s", node_peers_text(node));
        }
        return false;
    }
    if (node->own_worker == OWN_WORKER_UNKNOWN) {
        return true;
    }
    if (awaits_size(node)) {
        buf_printf(why, "%s", why_new(node));
        return false;
    }
    return has_started(source, why);
}

static bool has_live_node(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "its Erlang node has been unresponsive for %llu s",
               (unsigned long long)(node->now_ms - node->own_worker_ms) / 1000);
    return node->own_worker == OWN_WORKER_UNKNOWN ||
           node->own_worker == OWN_WORKER_STARTING || node->is_leaving ||
           node->now_ms - node->own_worker_ms < NODE_SILENT_MS;
}

static bool stays(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "it is about to stop");
    return !node->is_leaving;
}

static bool has_log(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "the disk has no space for the log");
    return !consensus_is_full(node);
}

static bool has_store(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "states cannot be written: %s", states_store(node));
    return strcmp(states_store(node), "ok") == 0;
}

static bool has_replicas(const void *source, struct buf *why)
{
    return states_are_ready((const struct node *)source, why);
}

static bool has_quorum(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "%s",
               consensus_can_write(node)
                   ? why_new(node)
                   : "no majority of the voters can be reached");
    return consensus_accepts_changes(node);
}

const struct health_check monitoring_startup[] = {
    {"started", .is_well = has_started},
    {0},
};
const struct health_check monitoring_live[] = {
    {"node", .is_well = has_live_node},
    {0},
};
const struct health_check monitoring_ready[] = {
    {"ready", .is_well = is_ready},
    {"leader", .is_well = has_leader},
    {"stopping", .is_well = stays},
    {"log", .is_well = has_log},
    {"postgres", .is_well = postgres_is_ready},
    {"states", .is_well = has_store},
    {"replicas", .is_well = has_replicas},
    {"worker", .is_well = has_worker},
    {0},
};
const struct health_check monitoring_quorum[] = {
    {"quorum", .is_well = has_quorum},
    {0},
};

void check_no_cluster(const struct node *node, struct findings *findings)
{
    if (merging_awaits_init(node)) {
        findings_add(findings, node->self->name, "%s holds no cluster",
                     node->settings->data_dir);
    }
}

void check_node_waiting(const struct node *node, struct findings *findings)
{
    bool is_waiting;
    struct buf why;

    buf_init(&why, TEXT_SIZE_MAX);
    if (node->awaits_peers && node->own_worker == OWN_WORKER_DETACHED) {
        is_waiting = !has_worker(node, &why);
    } else if (awaits_size(node)) {
        buf_printf(&why, "%s", why_new(node));
        is_waiting = true;
    } else {
        is_waiting = !has_replicas(node, &why);
    }
    if (is_waiting && why.size > 0) {
        findings_add(findings, node->self->name, "%.*s", (int)why.size,
                     (const char *)why.data);
    }
    buf_close(&why);
}

/* Returns whether another finding says why no worker gets a lease. */
static bool grants_no_leases(const struct node *node)
{
    if (merging_awaits_init(node)) {
        return true;
    }
    if (node->awaits_peers) {
        return node->peer_search != PEER_SEARCH_OTHER_CLUSTER;
    }
    return !membership_is_waiting(node) &&
           (!consensus_accepts_changes(node) ||
            !mode_may_place(&node->machine) || postgres_is_held(node) ||
            checks_blame_database(node));
}

void check_node_without_lease(const struct node *node,
                              struct findings *findings)
{
    if (lacks_lease(node) && !node->is_leaving && !grants_no_leases(node)) {
        findings_add(findings,
                     node->own_node[0] == '\0'
                         ? node->self->name
                         : bytes_of_string(node->own_node),
                     "%s", node->awaits_peers ? node_peers_text(node) : "");
    }
}

/* --- For the command line ------------------------------------------------- */

/* Appends `ok`, or the reasons of the failed checks. Returns whether all pass.
 */
static bool put_probe(const struct node *node, const char *name,
                      const struct health_check *checks, struct term_map *map)
{
    bool is_well = true;
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    for (; checks->name != NULL; checks++) {
        size_t size = text.size;

        buf_printf(&text, "%s", is_well ? "" : "; ");
        if (checks->is_well(node, &text)) {
            buf_truncate(&text, size);
        } else {
            is_well = false;
        }
    }
    pair_key(map, name);
    if (is_well) {
        etf_put_atom(map->buf, "ok");
    } else {
        etf_put_binary(map->buf, buf_bytes(&text));
    }
    buf_close(&text);
    return is_well;
}

/* Appends NAME or NAME=ADDRESS of any other connected member. */
static void put_proxy(struct node *node, struct buf *result)
{
    uint32_t first = (uint32_t)rng_below(&node->rng, node->members.count);
    struct buf text;

    buf_init(&text, TEXT_SIZE_MAX);
    for (uint32_t i = 0; text.size == 0 && i < node->members.count; i++) {
        const struct member *member =
            members_at(&node->members, (first + i) % node->members.count);

        if (member != node->self && member->is_up) {
            buf_printf(&text, "%s%s%s", (const char *)member->name.data,
                       member->address[0] == '\0' ? "" : "=", member->address);
        }
    }
    etf_put_binary(result, buf_bytes(&text));
    buf_close(&text);
}

static void put_probes(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    bool is_spare;
    struct term_map map = term_map_begin(result);

    (void)api;
    (void)put_probe(node, "startup", monitoring_startup, &map);
    (void)put_probe(node, "live", monitoring_live, &map);
    is_spare =
        put_probe(node, "ready", monitoring_ready, &map) && !node->is_ready;
    pair_key(&map, "proxy");
    if (is_spare) {
        put_proxy(node, result);
    } else {
        etf_put_atom(result, "undefined");
    }
}

const struct handler probes_handlers[] = {
    {.type = API_PROBES, .answer = put_probes},
    {0},
};
