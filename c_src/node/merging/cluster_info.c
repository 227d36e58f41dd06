/* SPDX-License-Identifier: Apache-2.0
 * The cluster info that nodes exchange, to decide which cluster is the target
 * of a merge; and the clusters that stay separate. */
#include "api/merge.h"
#include "api/results.h"
#include "base/fields.h"
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "node/membership/lineage.h"
#include "node/membership/membership.h"
#include "node/merging/internal.h"
#include "node/partitions/partitions.h"
#include "node/postgres/postgres.h"
#include "node/shared/metric_read.h"
#include "node/states/states.h"
#include "registry/evicted.h"

/* A member is welcomed sooner by the cluster that takes it in. */
enum { WELCOME_MS = 3000 };

static const char *phase_name(enum merge_phase phase)
{
    static const char *const names[] = {[MERGE_NONE] = "works",
                                        [MERGE_STOPPING] = "stops",
                                        [MERGE_WAITING] = "waits"};

    return names[phase];
}

static void put_cluster_or_none(struct buf *result, uint64_t cluster)
{
    if (cluster == 0) {
        etf_put_atom(result, "none");
    } else {
        merge_put_cluster(result, cluster);
    }
}

/* Appends [{Cluster, Attempt}] of the clusters merged earlier, or of those
 * that have only tried. */
static void put_sources(const struct merge_sources *sources, bool are_admitted,
                        struct buf *result)
{
    for (uint32_t i = 0; i < sources->count; i++) {
        const struct merge_source *source = sources->items[i];

        if ((source->answer == SOURCE_ADMITTED) == are_admitted) {
            term_cons(result);
            etf_put_tuple(result, 2);
            merge_put_cluster(result, source->cluster);
            etf_put_u64(result, source->attempt);
        }
    }
    etf_put_nil(result);
}

/* Appends the keys `ancestors` and `recovered_from`, with their lists. */
static void put_past(const struct node *node, struct term_map *map)
{
    pair_key(map, "ancestors");
    for (uint8_t i = 0; i < node->machine.backups.ancestor_count; i++) {
        merge_put_cluster(term_cons(map->buf),
                          node->machine.backups.ancestors[i]);
    }
    etf_put_nil(map->buf);
    pair_key(map, "recovered_from");
    for (size_t i = 0; lineage_recovered_from(node, i) != 0; i++) {
        merge_put_cluster(term_cons(map->buf), lineage_recovered_from(node, i));
    }
    etf_put_nil(map->buf);
}

static void put_identity(const struct node *node, struct buf *result)
{
    struct buf text;

    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    membership_print_descriptor(node, &text);
    etf_put_binary(result, buf_error(&text) == 0 ? buf_bytes(&text)
                                                 : bytes_of(NULL, 0));
    buf_close(&text);
}

bool merging_is_unjoined(const struct node *node)
{
    if (!membership_is_waiting(node)) {
        return false;
    }
    if (membership_descriptor(node)->cluster == 0) {
        return node->members.count == 1 ||
               node->now_ms - node->started_ms >= WELCOME_MS;
    }
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member != node->self &&
            (member->is_up || node->now_ms - member->changed_ms < WELCOME_MS)) {
            return false;
        }
    }
    return true;
}

/* Appends #{key, generation, state}: the rows that the log names, and whether
 * the rule on leases lets this member serve. */
static void put_failover(const struct node *node, struct buf *result)
{
    const struct database *database = &node->machine.database;
    struct term_map map = term_map_begin(result);

    pair_u64(&map, "key", database->key);
    pair_u64(&map, "generation", database->generation);
    pair_atom(&map, "state",
              database->rule == LEASE_RULE_OFF ? "off"
              : node_may_serve(node, 0)        ? "serves"
                                               : "lapsed");
}

static void put_info(struct node *node, const struct api_request *api,
                     struct buf *result)
{
    const struct descriptor *descriptor = membership_descriptor(node);
    const struct outgoing_merge *outgoing = &node->machine.outgoing;
    const struct membership *now = consensus_membership(node);
    struct term_map map = term_map_begin(result);

    (void)api;
    put_cluster_or_none(pair_key(&map, "cluster"), descriptor->cluster);
    pair_u64(&map, "version", node->machine.version);
    pair_atom(&map, "phase", phase_name(outgoing->phase));
    put_cluster_or_none(pair_key(&map, "host"), outgoing->cluster);
    target_file_put(node, pair_key(&map, "host_members"));
    put_cluster_or_none(pair_key(&map, "agreed"), outgoing->agreed);
    pair_u64(&map, "attempt", outgoing->attempt);
    pair_u64(&map, "voters", now->voter_count);
    pair_bool(&map, "has_grown",
              merging_has_grown(node) && !postgres_is_held(node));
    /* Until the log is applied after a start, every cluster looks empty. And a
     * member without a leader may hold states whose creation it has missed. */
    pair_bool(
        &map, "has_data",
        !registry_has_no_sandbox(&node->machine.registry) || !node->is_ready ||
            (!consensus_has_quorum(node) && !states_store_is_empty(node)));
    pair_bool(&map, "may_vote", node->settings->vote);
    pair_u64(&map, "born", node->machine.first_epoch);
    pair_u64(&map, "members", node->members.count);
    pair_u64(&map, "awaits",
             node_awaits_members(node) ? (mode_awaits_members(&node->machine)
                                              ? node->machine.awaited_members
                                              : node->settings->cluster_size)
                                       : 0);
    pair_u64(&map, "cluster_size", node->settings->cluster_size);
    pair_bool(&map, "founds", node->settings->found);
    pair_bool(&map, "awaits_init", merging_awaits_init(node));
    pair_bool(&map, "awaits_restore", node_awaits_restore(node));
    bootstrap_put(node, pair_key(&map, "founders"));
    pair_bool(&map, "stray", merging_is_unjoined(node));
    pair_bool(&map, "leads", consensus_is_leader(node));
    pair_u64(&map, "leases", registry_count_leases(&node->machine.registry));
    pair_bool(&map, "quorum", consensus_has_quorum(node));
    pair_u64(&map, "epoch",
             command_epoch(&node->machine, node->machine.applied_index));
    put_sources(&node->machine.sources, true, pair_key(&map, "wards"));
    put_sources(&node->machine.sources, false, pair_key(&map, "attempts"));
    put_past(node, &map);
    if (node->settings->postgres_failover) {
        put_failover(node, pair_key(&map, "failover"));
    }
    put_identity(node, pair_key(&map, "identity"));
}

/* --- Clusters that stay apart --------------------------------------------- */

/* The node repeats it for as long as it lasts. */
enum { APART_MS = 150 * 1000, APART_SIZE_MAX = 1024 };

uint64_t merging_count_apart(const struct node *node)
{
    const struct merging *merging = node->merging;

    return node->now_ms - merging->apart_ms < APART_MS ? merging->apart_count
                                                       : 0;
}

/* Appends the list of these clusters. */
static void put_apart(struct node *node, struct buf *result)
{
    uint64_t count = merging_count_apart(node);

    for (uint64_t i = 0; i < count; i++) {
        merge_put_cluster(term_cons(result), node->merging->apart[i]);
    }
    etf_put_nil(result);
}

/* Sends {quorate, clusters_apart, [Cluster]}. */
static void tell_apart(struct node *node)
{
    struct buf message;

    buf_init(&message, APART_SIZE_MAX);
    TERM_PUT_TUPLE(&message, OF_ATOM("quorate"), OF_ATOM("clusters_apart"),
                   OF_NEXT);
    put_apart(node, &message);
    if (buf_error(&message) == 0) {
        partitions_tell(node, API_TOPIC_CLUSTERS, buf_bytes(&message));
    }
    buf_close(&message);
}

void cluster_info_tick(struct node *node)
{
    if (node->merging->apart_count > 0 && merging_count_apart(node) == 0) {
        node->merging->apart_count = 0;
        tell_apart(node);
    }
}

static bool is_known_apart(const struct merging *merging, uint64_t cluster)
{
    return u64_is_among(cluster, merging->apart, merging->apart_count);
}

static void apart(struct node *node, const struct api_request *api,
                  struct buf *result)
{
    struct merging *merging = node->merging;
    struct buf packed;
    struct fields fields;

    buf_init(&packed, MERGE_ENTRIES_SIZE_MAX);
    merge_pack_merged(api->merge.merged, &packed);
    fields = fields_of(buf_bytes(&packed));
    merging->apart_ms = node->now_ms;
    merging->apart_count = 0;
    while (merging->apart_count < MERGE_OPEN_MAX && fields_more(&fields)) {
        uint64_t cluster = take_u64(&fields);

        take_u64(&fields); /* the attempt */
        /* The node may know several members of one cluster. */
        if (!is_known_apart(merging, cluster)) {
            merging->apart[merging->apart_count++] = cluster;
        }
    }
    buf_close(&packed);
    tell_apart(node);
    results_put_ok(result);
}

/* What an operator should know before agreeing to a merge. */
static void plan(struct node *node, const struct api_request *api,
                 struct buf *result)
{
    struct term_map map = term_map_begin(result);

    (void)api;
    put_cluster_or_none(pair_key(&map, "cluster"),
                        membership_descriptor(node)->cluster);
    pair_u64(&map, "voters", consensus_membership(node)->voter_count);
    pair_u64(&map, "sandboxes", evicted_count_all(&node->machine.registry));
    pair_u64(&map, "names", node->machine.registry.names.count);
    put_cluster_or_none(pair_key(&map, "goes_into"),
                        node->machine.outgoing.agreed);
    put_apart(node, pair_key(&map, "apart"));
}

METRIC_READ(clusters_apart, merging_count_apart(node))

const struct metric merging_metrics[] = {
    {"quorate_clusters_apart", METRIC_GAUGE, METRIC_COUNT,
     "Other clusters of connected nodes that have not merged with this "
     "cluster.",
     .read = read_clusters_apart, .status = "clusters_apart"},
    {0},
};

const struct handler cluster_info_handlers[] = {
    {.type = API_MERGE_APART, .answer = apart},
    {.type = API_MERGE_PLAN, .answer = plan},
    {.type = API_MERGE_LOOK, .answer = put_info},
    {0},
};
