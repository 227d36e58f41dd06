/* SPDX-License-Identifier: Apache-2.0
 * The cluster that goes over. It has one voter, unless a person has agreed. */
#include "api/results.h"
#include "base/err.h"
#include "cluster/descriptor.h"
#include "node/membership/membership.h"
#include "node/membership/rejoin.h"
#include "node/merging/internal.h"

enum {
    /* So long after the last step the nodes count as gone, and this cluster
     * works on. */
    GIVEN_UP_MS = 60000,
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
                                    .merge.cluster = api->guest.host,
                                    .merge.attempt = api->guest.attempt};

    if (api->guest.cluster != membership_descriptor(node)->cluster) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else {
        request_propose(node, request, &command, applied);
    }
}

static void suspend(struct node *node, struct request *request)
{
    if ((!merging_has_grown(node) ||
         node->machine.going.agreed == request->api.guest.host) &&
        !membership_is_joint(consensus_membership(node))) {
        propose(node, request, COMMAND_SUSPEND);
    } else {
        request_fail(node, request, ERR_FORBIDDEN);
    }
}

static void agree(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_AGREE,
                                    .merge.cluster = request->api.guest.host,
                                    .merge.attempt = 1};

    if (request->api.guest.host == membership_descriptor(node)->cluster) {
        request_fail(node, request, ERR_EXISTS);
    } else {
        request_propose(node, request, &command, applied);
    }
}

static void depart(struct node *node, struct request *request)
{
    int rv = destination_save(node, request->api.identity);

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
 * other members nor anything that was created. */
static bool is_void(const struct node *node)
{
    const struct membership *now = consensus_membership(node);

    return node->machine.going.phase == GOING_WAITS &&
           node->machine.awaited_members > 0 &&
           node->machine.guests.count == 0 &&
           now->voter_count + now->learner_count == 1;
}

static void end_to_begin_anew(struct node *node)
{
    node->begins_anew = true;
    node->merging->is_gone = true;
}

/* The nodes have not gone on. Before the cluster waits for an answer, nothing
 * is lost if it works on. Afterwards only the host could say so, which may be
 * gone for good; but one that has nothing may begin as on an empty disk. */
static void give_up(struct node *node)
{
    const struct going *going = &node->machine.going;
    const struct command command = {.type = COMMAND_STAY,
                                    .merge.cluster = going->cluster,
                                    .merge.attempt = going->attempt};
    int rv = is_void(node) ? rejoin_begin_anew(node)
                           : consensus_propose(node, &command, NULL, NULL);

    if (rv != 0) {
        return; /* tried again */
    }
    node->merging->suspended_ms = node->now_ms;
    log_line(LOG_WARN, "cluster_remains",
             "why=\"it was to go over into another one, and its nodes have "
             "not gone on with that\"");
    if (is_void(node)) {
        end_to_begin_anew(node);
    }
}

void guest_tick(struct node *node)
{
    struct merging *merging = node->merging;

    if (merging->is_gone) {
        /* A tick later, so that the caller got its answer. */
        node->is_stopping = true;
        loop_stop(node->loop);
    } else if (node->machine.going.phase != GOING_STOPS && !is_void(node)) {
        merging->suspended_ms = 0;
    } else if (merging->suspended_ms == 0) {
        merging->suspended_ms = node->now_ms;
    } else if (node->now_ms - merging->suspended_ms >= GIVEN_UP_MS) {
        give_up(node);
    }
}

/* --- The end -------------------------------------------------------------- */

/* Returns whether the cluster needs this member's data no more: the host has
 * them, or this member never had a vote. A voter that was down meanwhile hears
 * it from the host only, when its own cluster is gone. */
static bool may_join(const struct node *node)
{
    return !rejoin_is_early(node) &&
           (node->machine.going.phase == GOING_WAITS ||
            !consensus_has_quorum(node) ||
            (membership_roles(consensus_membership(node), node->self->id) &
             ROLES_VOTING) == 0);
}

/* Returns whether this member belongs to that cluster, or has begun anew for
 * it and is about to be welcomed. A node may ask late, by what it saw earlier.
 */
static bool has_joined(const struct node *node, const struct descriptor *of)
{
    const struct descriptor *own = membership_descriptor(node);

    return own->cluster != 0
               ? own->cluster == of->cluster
               : !merging_is_stray(node) &&
                     directory_find(&own->directory, of->id) != NULL;
}

/* Ends this member, which starts again as a new one of the host. */
static void join(struct node *node, struct request *request)
{
    struct descriptor of;
    int rv = descriptor_parse(request->api.identity, &of);

    if (rv == 0 && has_joined(node, &of)) {
        merging_answer(node, request, 0);
        return;
    }
    if (rv == 0 && !may_join(node)) {
        rv = ERR_BUSY;
    }
    rv = rv == 0 ? rejoin_begin(node, &of) : rv;
    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    results_put_ok(result_begin(node));
    request_finish(node, request);
    log_line(LOG_INFO, "cluster_gone_over", "into=%s members=%u", of.name,
             of.directory.count);
    end_to_begin_anew(node);
}

const struct handler guest_handlers[] = {
    {.type = API_MERGE_AGREE, .repeat = HANDLER_AGAIN, .lead = agree},
    {.type = API_MERGE_SUSPEND, .repeat = HANDLER_AGAIN, .start = suspend},
    {.type = API_MERGE_DEPART, .repeat = HANDLER_AGAIN, .start = depart},
    {.type = API_MERGE_REMAIN, .repeat = HANDLER_AGAIN, .start = remain},
    {.type = API_MERGE_STAY, .repeat = HANDLER_AGAIN, .start = stay},
    {.type = API_MERGE_JOIN, .repeat = HANDLER_AGAIN, .start = join},
    {0},
};
