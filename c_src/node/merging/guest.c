/* SPDX-License-Identifier: Apache-2.0
 * The cluster that goes over. It has one voter, unless a person has agreed. */
#include "api/guest.h"

#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/descriptor.h"
#include "etf/writer.h"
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
                                    .cluster = api->guest.host,
                                    .attempt = api->guest.attempt};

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
                                    .cluster = request->api.guest.host,
                                    .attempt = 1};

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
                                    .cluster = going->cluster,
                                    .attempt = going->attempt};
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

/* --- Showing a sandbox ---------------------------------------------------- */

/* Reads the state for a request, and has the replicas refuse all earlier
 * epochs: nothing is acknowledged here after it was shown. */
struct taking {
    struct states_task states;
    uint64_t request; /* its number */
};

/* Appends {ok, Record, Epoch, [State]}, or {ok, [State]} without a sandbox. */
static void put_taken(struct node *node, const struct sandbox *sandbox,
                      const struct state_completion *done)
{
    struct buf *result = result_begin(node);

    results_put_ok_tuple(result, sandbox == NULL ? 2 : 4);
    if (sandbox != NULL) {
        guest_put_record(result, sandbox);
        etf_put_u64(result, sandbox->epoch);
    }
    if (!done->has_value || done->value.size == 0) {
        etf_put_nil(result);
        return;
    }
    etf_put_list(result, 1);
    if (done->blob != NULL) {
        result_splice(node, done->value, done->blob);
    } else {
        etf_put_raw(result, done->value);
    }
    etf_put_nil(result);
}

static void taken(struct node *node, struct states_task *states,
                  const struct state_completion *done)
{
    struct taking *taking = LIST_ENTRY(states, struct taking, states);
    struct request *request = requests_find(node, taking->request);
    const struct sandbox *sandbox = NULL;

    mem_free(taking);
    if (request == NULL) {
        return;
    }
    if (request->api.type == API_MERGE_TAKE) {
        sandbox = registry_sandbox(&node->machine.registry, request->api.id);
    }
    if (done->rv != 0) {
        request_fail(node, request, done->rv);
    } else if (request->api.type == API_MERGE_TAKE && sandbox == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else {
        put_taken(node, sandbox, done);
        request_finish(node, request);
    }
}

static void start_taking(struct node *node, struct request *request,
                         struct state_request *seal)
{
    struct taking *taking = mem_alloc(sizeof(*taking));
    int rv;

    if (taking == NULL) {
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    taking->states.done = taken;
    taking->request = request->number;
    seal->type = STATE_SEAL;
    seal->deadline_ms = request->deadline.key;
    seal->user = (uint64_t)(uintptr_t)&taking->states;
    rv = states_start(node, seal);
    if (rv != 0) {
        mem_free(taking);
        request_fail(node, request, rv);
    }
}

/* Returns the copy with the state of a sandbox that came from another cluster,
 * and has not started since; else NULL. */
static const struct copy *copy_with_state(const struct node *node,
                                          const struct sandbox *sandbox)
{
    const struct copy *copy =
        registry_restoring(&node->machine.registry, sandbox);

    return copy != NULL && copy->kind == COPY_MOVES ? copy : NULL;
}

static void fill_seal(const struct node *node, const struct sandbox *sandbox,
                      struct state_request *seal)
{
    seal->id = sandbox->id;
    seal->birth = sandbox->birth;
    seal->home = sandbox->home;
    seal->epoch = command_epoch(&node->machine, node->machine.applied_index);
    seal->replica_count = sandbox->replica_count;
    memcpy(seal->replicas, sandbox->replicas,
           sandbox->replica_count * sizeof(seal->replicas[0]));
}

/* It was written once, under its number. */
static void fill_seal_of_copy(const struct copy *copy,
                              struct state_request *seal)
{
    seal->id = bytes_of(copy->key, sizeof(copy->key));
    seal->birth = copy->number;
    seal->home = copy->home;
    seal->epoch = copy->number + 1;
    seal->replica_count = copy->replica_count;
    memcpy(seal->replicas, copy->replicas,
           copy->replica_count * sizeof(seal->replicas[0]));
}

static void take(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);
    struct state_request seal = {0};
    const struct copy *copy;

    if (node->machine.going.phase == GOING_NOT || sandbox == NULL ||
        sandbox->worker != NULL) {
        request_fail(node, request, sandbox == NULL ? ERR_NOT_FOUND : ERR_BUSY);
        return;
    }
    copy = copy_with_state(node, sandbox);
    if (copy == NULL) {
        fill_seal(node, sandbox, &seal);
    } else {
        fill_seal_of_copy(copy, &seal);
    }
    start_taking(node, request, &seal);
}

/* --- Showing conflict copies ---------------------------------------------- */

/* Appends [{Id, Copy, Epoch}]. Those that sandboxes are to start with go over
 * with the sandboxes. */
static void put_copies(struct node *node, const struct api_request *api,
                       struct buf *result)
{
    (void)api;
    LIST_FOREACH (link, &node->machine.registry.copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (copy->kind != COPY_MOVES) {
            etf_put_list(result, 1);
            etf_put_tuple(result, 3);
            etf_put_binary(result, copy->id);
            etf_put_u64(result, copy->number);
            etf_put_u64(result, copy->epoch);
        }
    }
    etf_put_nil(result);
}

static void take_copy(struct node *node, struct request *request)
{
    const struct copy *copy =
        registry_copy(&node->machine.registry, request->api.copy);
    struct state_request seal = {0};

    if (copy == NULL || !bytes_equal(copy->id, request->api.id)) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    if (node->machine.going.phase == GOING_NOT) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    fill_seal_of_copy(copy, &seal);
    start_taking(node, request, &seal);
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

/* Ends this member, which starts again as a new one of the host. */
static void join(struct node *node, struct request *request)
{
    struct descriptor of;
    int rv = descriptor_parse(request->api.identity, &of);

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
    {.type = API_MERGE_TAKE, .repeat = HANDLER_AGAIN, .start = take},
    {.type = API_MERGE_COPIES, .answer = put_copies},
    {.type = API_MERGE_TAKE_COPY, .repeat = HANDLER_AGAIN, .start = take_copy},
    {.type = API_MERGE_JOIN, .repeat = HANDLER_AGAIN, .start = join},
    {0},
};
