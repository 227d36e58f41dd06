/* SPDX-License-Identifier: Apache-2.0
 * The source cluster of a merge. It has one voter, unless an operator has
 * agreed. */
#include "base/err.h"
#include "cluster/descriptor.h"
#include "node/membership/membership.h"
#include "node/membership/rejoin.h"
#include "node/merging/internal.h"
#include "node/postgres/postgres.h"
#include "node/states/states.h"
#include "registry/evicted.h"

enum {
    /* This long after the last step the merge counts as abandoned, and the
     * cluster resumes. */
    GIVEN_UP_MS = 60000,
    EXIT_IOERR = 74,
};

/* --- The steps ------------------------------------------------------------ */

static void applied(struct node *node, struct request *request,
                    const struct command_result *result)
{
    merging_answer(node, request, result->rv);
}

static void propose(struct node *node, struct request *request,
                    enum command_type type)
{
    const struct api_request *api = &request->api;
    const struct command command = {.type = type,
                                    .merge.cluster = api->merge.target,
                                    .merge.attempt = api->merge.attempt};

    if (api->merge.cluster != membership_descriptor(node)->cluster) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else {
        request_propose(node, request, &command, applied);
    }
}

static void suspend(struct node *node, struct request *request)
{
    /* The target would run the work of unmarked servers. */
    if (postgres_hold_is_pending(node)) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    /* A held cluster has nothing to lose, so it needs no operator. */
    if (postgres_is_held(node) && merging_has_grown(node)) {
        consensus_submit(
            node, &(struct command){.type = COMMAND_AGREE,
                                    .merge.cluster = request->api.merge.target,
                                    .merge.attempt = 1});
    }
    if ((!merging_has_grown(node) || postgres_is_held(node) ||
         node->machine.outgoing.agreed == request->api.merge.target) &&
        !membership_is_joint(consensus_membership(node))) {
        propose(node, request, COMMAND_SUSPEND);
    } else {
        request_fail(node, request, ERR_FORBIDDEN);
    }
}

static void agree(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_AGREE,
                                    .merge.cluster = request->api.merge.target,
                                    .merge.attempt = 1};

    if (request->api.merge.target == membership_descriptor(node)->cluster) {
        request_fail(node, request, ERR_EXISTS);
    } else {
        request_propose(node, request, &command, applied);
    }
}

static void depart(struct node *node, struct request *request)
{
    int rv = target_file_save(node, request->api.merge.identity);

    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    propose(node, request, COMMAND_DEPART);
}

static void remain(struct node *node, struct request *request)
{
    propose(node, request, COMMAND_REMAIN);
}

static void stay(struct node *node, struct request *request)
{
    propose(node, request, COMMAND_STAY);
}

/* Returns whether this cluster waits for an answer, but has nothing: neither
 * other members, nor sandboxes, nor clusters merged earlier. */
static bool is_empty_and_waiting(const struct node *node)
{
    const struct membership *now = consensus_membership(node);

    return mode_has_departed(&node->machine) &&
           registry_has_no_sandbox(&node->machine.registry) &&
           node->machine.sources.count == 0 &&
           now->voter_count + now->learner_count == 1;
}

void source_restart(struct node *node)
{
    node->begins_anew = true;
    node->merging->is_restarting = true;
}

/* The merge was abandoned. Before the cluster waits for an answer, nothing is
 * lost if it resumes. Afterwards only the target could allow that, and it may
 * be gone permanently; but an empty source may restart as on an empty disk. */
static void give_up(struct node *node)
{
    const struct outgoing_merge *outgoing = &node->machine.outgoing;
    const struct command command = {.type = COMMAND_STAY,
                                    .merge.cluster = outgoing->cluster,
                                    .merge.attempt = outgoing->attempt};
    int rv = is_empty_and_waiting(node)
                 ? rejoin_begin_alone(node)
                 : consensus_propose(node, &command, NULL, NULL);

    if (rv != 0) {
        return; /* tried again */
    }
    node->merging->suspended_ms = node->now_ms;
    log_line(LOG_WARN, "cluster_remains",
             "why=\"the merge into another cluster made no progress for 60 s, "
             "so this cluster resumes\"");
    if (is_empty_and_waiting(node)) {
        source_restart(node);
    }
}

/* Lets the files of a cluster that has a successor be deleted later, unless
 * they may have the only copy of a state. */
static void mark_succeeded(struct node *node)
{
    if (states_store_is_empty(node)) {
        rejoin_mark_succeeded(node->settings->data_dir);
    }
}

/* Restarts this member after it has won or lost a takeover. */
static void leave_for_successor(struct node *node, enum failover_state state,
                                uint64_t cluster)
{
    static const char *const causes[] = {
        [FAILOVER_SUCCEEDING] = "it has taken over the states in PostgreSQL",
        [FAILOVER_FOLLOWING] = "the states in PostgreSQL have a later owner",
        [FAILOVER_YIELDING] =
            "another new cluster was the first in PostgreSQL"};
    int rv = state == FAILOVER_YIELDING
                 ? rejoin_begin_alone(node)
                 : rejoin_begin_successor(
                       node, state == FAILOVER_SUCCEEDING ? cluster : 0);

    if (rv != 0) {
        node_fail(node, EXIT_IOERR, "begin_anew_failed", err_text(rv));
        return;
    }
    mark_succeeded(node);
    if (state == FAILOVER_YIELDING ||
        (node->is_ready && postgres_awaits_tables(node))) {
        postgres_log_lost_config(
            buf_bytes(&node->machine.config.table), bytes_of(NULL, 0),
            "this new member restarts before PostgreSQL has its changes");
    }
    log_line(LOG_WARN, "begins_anew",
             "why=\"%s; this member moves its files aside, and %s\"",
             causes[state],
             state == FAILOVER_SUCCEEDING ? "begins a new cluster"
                                          : "joins that cluster");
    source_restart(node);
}

void source_tick(struct node *node)
{
    struct merging *merging = node->merging;
    uint64_t cluster;
    enum failover_state state = postgres_failover_state(node, &cluster);

    if (merging->is_restarting) {
        /* A tick later, so that the caller got its answer. */
        node->is_stopping = true;
        loop_stop(node->loop);
    } else if ((state == FAILOVER_SUCCEEDING || state == FAILOVER_FOLLOWING ||
                state == FAILOVER_YIELDING) &&
               !node->is_leaving) {
        leave_for_successor(node, state, cluster);
    } else if (node->machine.outgoing.phase != MERGE_STOPPING &&
               !is_empty_and_waiting(node)) {
        merging->suspended_ms = 0;
    } else if (merging->suspended_ms == 0) {
        merging->suspended_ms = node->now_ms;
    } else if (node->now_ms - merging->suspended_ms >= GIVEN_UP_MS) {
        give_up(node);
    }
}

/* --- The end -------------------------------------------------------------- */

/* Returns whether the cluster needs this member's data no more: the target has
 * it, or this member never had a vote. A voter that was down during the merge
 * learns of it from the target only, when its own cluster is gone. */
static bool may_join(const struct node *node)
{
    return !rejoin_is_early(node) &&
           (mode_has_departed(&node->machine) || !consensus_has_quorum(node) ||
            (membership_roles(consensus_membership(node), node->self->id) &
             ROLES_VOTING) == 0);
}

/* Returns whether this member belongs to that cluster, or has restarted to join
 * it and is about to be welcomed. A node may ask late, by what it saw earlier.
 */
static bool has_joined(const struct node *node, const struct descriptor *of)
{
    const struct descriptor *own = membership_descriptor(node);

    return own->cluster != 0
               ? own->cluster == of->cluster
               : !merging_is_unjoined(node) &&
                     directory_find(&own->directory, of->id) != NULL;
}

/* Restarts this member as a new member of the target. */
static void join(struct node *node, struct request *request)
{
    struct descriptor of;
    int rv = descriptor_parse(request->api.merge.identity, &of);

    if (rv == 0 && has_joined(node, &of)) {
        merging_answer(node, request, 0);
        return;
    }
    if (rv == 0 && !may_join(node) && !postgres_may_follow(node)) {
        rv = ERR_BUSY;
    }
    rv = rv == 0 ? rejoin_begin(node, &of) : rv;
    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    if (node->settings->postgres_failover) {
        mark_succeeded(node);
    }
    request_ok(node, request);
    log_line(LOG_INFO, "cluster_gone_over", "into=%s members=%u", of.name,
             of.directory.count);
    source_restart(node);
}

static void introduce(struct node *node, struct request *request)
{
    struct descriptor of;
    int rv = descriptor_parse(request->api.merge.identity, &of);

    if (rv == 0) {
        membership_learn(node, &of);
    }
    merging_answer(node, request, rv);
}

const struct handler source_handlers[] = {
    {.type = API_MERGE_INTRODUCE, .repeat = HANDLER_AGAIN, .start = introduce},
    {.type = API_MERGE_AGREE, .repeat = HANDLER_AGAIN, .lead = agree},
    {.type = API_MERGE_SUSPEND, .repeat = HANDLER_AGAIN, .start = suspend},
    {.type = API_MERGE_DEPART, .repeat = HANDLER_AGAIN, .start = depart},
    {.type = API_MERGE_REMAIN, .repeat = HANDLER_AGAIN, .start = remain},
    {.type = API_MERGE_STAY, .repeat = HANDLER_AGAIN, .start = stay},
    {.type = API_MERGE_JOIN, .repeat = HANDLER_AGAIN, .start = join},
    {0},
};
