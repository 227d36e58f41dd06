/* SPDX-License-Identifier: Apache-2.0
 * `quorate init`. An empty disk looks the same at the first start and after a
 * failed mount, so only the operator can know that there was no cluster before.
 *
 *   a single member   waits without a cluster, and restarts as the only voter
 *                     of a new one, which the others then join
 *   listed members    elect a leader, and create nothing before FOUND
 *
 * The call is repeated until it answers `exists`, so nothing is remembered. */
#include "base/err.h"
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/membership/membership.h"
#include "node/membership/rejoin.h"
#include "node/merging/internal.h"

enum {
    PATIENCE_MS = 3000, /* a new node joins a running cluster sooner */
    AGAIN_MS = 60000,
    JOINING_MS = 10000, /* for the connected nodes to join a new cluster */
};

/* Returns whether this member has no cluster, and has never heard of one. */
static bool is_unused(const struct node *node)
{
    return membership_is_waiting(node) &&
           membership_descriptor(node)->cluster == 0 &&
           node->members.count == 1 && node->settings->join_count == 0;
}

bool merging_awaits_init(const struct node *node)
{
    if (membership_is_waiting(node)) {
        return is_unused(node) && !node->settings->found &&
               node->peer_search != PEER_SEARCH_OTHER_CLUSTER;
    }
    /* Until the log is applied after a start, every cluster looks new. */
    return node_is_unfounded(node) &&
           (node->is_ready || consensus_is_empty(node));
}

static int found(struct node *node)
{
    int rv = node->merging->is_restarting ? 0 : rejoin_begin_founder(node);

    if (rv == 0) {
        source_restart(node);
    }
    return rv;
}

/* --- Signs of an earlier cluster ------------------------------------------ */

static bool has_bound_worker(const struct node *node)
{
    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->is_bound) {
            return true;
        }
    }
    return false;
}

/* Returns whether the states would exist only until the container ends. */
static bool would_lose_states(const struct node *node)
{
    const struct settings *settings = node->settings;

    for (const struct link *link = links_next(node, NULL); link != NULL;
         link = links_next(node, link)) {
        if (link->join_ms != 0) {
            return false;
        }
    }
    return node->is_disk_volatile && !node->has_neighbours &&
           settings->cluster_size <= 1 &&
           settings->state_store != SETTINGS_STORE_POSTGRES;
}

/* Returns a reason that `force` overrides, or NULL. */
static const char *find_doubt(const struct node *node)
{
    if (!membership_is_waiting(node)) {
        return members_up(&node->members) < node->members.count
                   ? "members_missing"
                   : NULL;
    }
    if (!is_unused(node)) {
        return "was_member";
    }
    if (!node_has_no_other_cluster(node)) {
        return node->peer_search == PEER_SEARCH_OTHER_CLUSTER
                   ? "peer_has_cluster"
                   : "peers_unknown";
    }
    if (node->has_namesake) {
        return "earlier_data";
    }
    return would_lose_states(node) ? "volatile_disk" : NULL;
}

static const char *find_obstacle(const struct node *node, bool is_forced)
{
    if (node->settings->join_count > 0) {
        return "only_joins";
    }
    if (!membership_is_waiting(node) &&
        !(node->is_ready && consensus_has_quorum(node))) {
        return "no_quorum";
    }
    /* Such a worker would not serve the new cluster anyway. */
    if (has_bound_worker(node)) {
        return "worker_has_cluster";
    }
    return is_forced ? NULL : find_doubt(node);
}

/* --- The call ------------------------------------------------------------- */

static bool has_cluster(const struct node *node)
{
    return membership_is_waiting(node)
               ? membership_descriptor(node)->cluster != 0 &&
                     !merging_is_unjoined(node)
               : !node_is_unfounded(node);
}

/* Returns whether connected nodes may not have heard of this new cluster yet.
 * The command waits for them, or else the next one could found another. */
static bool is_unannounced(const struct node *node)
{
    return node->settings->supervised && node->members.count == 1 &&
           node->now_ms - node->started_ms < JOINING_MS &&
           (node->has_neighbours || node->own_worker == OWN_WORKER_UNKNOWN ||
            node->own_worker == OWN_WORKER_STARTING);
}

static void answer(struct node *node, struct request *request, const char *word)
{
    TERM_PUT_TUPLE(result_begin(node), OF_ATOM("ok"), OF_ATOM(word));
    request_finish(node, request);
}

static void init(struct node *node, struct request *request)
{
    const char *obstacle =
        find_obstacle(node, term_get_bool(request->api.meta, "force"));
    int rv = 0;

    if (has_cluster(node)) {
        answer(node, request, is_unannounced(node) ? "announcing" : "exists");
        return;
    }
    if (obstacle != NULL) {
        request_refuse(node, request, obstacle);
        return;
    }
    if (membership_is_waiting(node)) {
        rv = found(node);
    } else {
        consensus_submit(node, &(struct command){.type = COMMAND_FOUND});
    }
    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    log_line(LOG_INFO, "cluster_founded", "why=\"quorate init\"");
    answer(node, request, "founding");
}

const struct handler founding_handlers[] = {
    {.type = API_INIT_CLUSTER, .start = init},
    {0},
};

void founding_tick(struct node *node)
{
    const struct settings *settings = node->settings;
    uint64_t *due_ms = &node->merging->remind_ms;

    /* The directory has waited under other settings. With `postgres_failover`
     * it may have lost a takeover, and waits for the winner. */
    if (is_unused(node) && !settings->postgres_failover &&
        (settings->found || settings->member_count > 1)) {
        (void)found(node); /* tried again at the next tick */
    }
    if (*due_ms == 0 || !merging_awaits_init(node)) {
        *due_ms = node->now_ms + PATIENCE_MS;
    } else if (node->now_ms >= *due_ms) {
        *due_ms = node->now_ms + AGAIN_MS;
        log_line(LOG_WARN, "no_cluster", "why=\"%s\" data_dir=%s",
                 MERGING_INIT_ADVICE, settings->data_dir);
    }
}
