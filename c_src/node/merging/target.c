/* SPDX-License-Identifier: Apache-2.0
 * The target cluster of a merge. It stores the states of the source's sandboxes
 * with its replicas, under separate keys, until its log has answered the
 * source. */
#include "api/guest.h"
#include "api/results.h"
#include "base/err.h"
#include "cluster/descriptor.h"
#include "etf/writer.h"
#include "node/membership/membership.h"
#include "node/merging/internal.h"
#include "registry/conflict_copies.h"

enum {
    STATE_SEQ = 1, /* each state is written once */
    /* A source that has made no progress for this long is refused. It hears
     * that when it asks. */
    SILENT_MS = 10 * 60 * 1000,
};

void merging_answer(struct node *node, struct request *request, int rv)
{
    if (rv == 0) {
        results_put_ok(result_begin(node));
        request_finish(node, request);
    } else if (rv == ERR_CLOSED) {
        results_put_error(result_begin(node), "refused");
        request_finish(node, request);
    } else {
        request_fail(node, request, rv);
    }
}

static void applied(struct node *node, struct request *request,
                    const struct command_result *result)
{
    merging_answer(node, request, result->rv);
}

/* Returns whether this is the cluster that is asked. */
static bool is_asked(const struct node *node, const struct request *request)
{
    return request->api.guest.host == membership_descriptor(node)->cluster;
}

static struct command command_of(const struct request *request,
                                 enum command_type type)
{
    return (struct command){.type = type,
                            .merge.cluster = request->api.guest.cluster,
                            .merge.attempt = request->api.guest.attempt};
}

static void receive_source(struct node *node, struct request *request)
{
    const struct command command = command_of(request, COMMAND_RECEIVE);

    if (is_asked(node, request)) {
        request_propose(node, request, &command, applied);
    } else {
        request_fail(node, request, ERR_NOT_FOUND);
    }
}

static void dismiss(struct node *node, struct request *request)
{
    const struct command command = command_of(request, COMMAND_DISMISS);

    if (is_asked(node, request)) {
        request_propose(node, request, &command, applied);
    } else {
        request_fail(node, request, ERR_NOT_FOUND);
    }
}

/* --- Sandboxes ------------------------------------------------------------ */

static void received(struct node *node, struct request *request,
                     const struct command_result *result)
{
    const struct guest *source =
        guests_find(&node->machine.guests, request->api.guest.cluster);
    const struct guest_sandbox *sandbox =
        source == NULL ? NULL : guest_sandbox(source, request->api.id);
    struct state_request write = {.type = STATE_WRITE,
                                  .seq = STATE_SEQ,
                                  .value = request->api.state,
                                  .blob = request->blob,
                                  .has_crc = request->has_crc,
                                  .crc = request->crc,
                                  .deadline_ms = request->deadline.key,
                                  .user = request->number};
    uint8_t key[REGISTRY_COPY_KEY_SIZE];
    int rv = result->rv;

    if (rv == 0 && (sandbox == NULL || sandbox->copy.number != result->epoch)) {
        rv = ERR_CLOSED; /* another attempt has begun since */
    }
    if (rv != 0) {
        merging_answer(node, request, rv);
        return;
    }
    registry_copy_key(sandbox->copy.number, key);
    write.id = bytes_of(key, sizeof(key));
    write.birth = sandbox->copy.number;
    write.epoch = sandbox->copy.number;
    write.replica_count = sandbox->copy.replica_count;
    memcpy(write.replicas, sandbox->copy.replicas,
           sandbox->copy.replica_count * sizeof(write.replicas[0]));
    rv = states_start(node, &write);
    if (rv != 0) {
        request_fail(node, request, rv);
    }
}

static void stored(struct node *node, struct request *request,
                   const struct state_completion *done)
{
    merging_answer(node, request, done->rv);
}

/* Appends what the copy of the state is about: #{guest => Cluster}, with
 * `worker => Node` if it is known where the sandbox ran. */
static void put_about(struct buf *about, const struct api_request *api)
{
    etf_put_map(about, api->worker.size > 0 ? 2 : 1);
    etf_put_atom(about, "guest");
    guest_put_cluster(about, api->guest.cluster);
    if (api->worker.size > 0) {
        etf_put_atom(about, "worker");
        etf_put_atom_bytes(about, api->worker);
    }
}

static void bring(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    struct command command = command_of(request, COMMAND_BRING);
    struct buf about;

    if (!is_asked(node, request)) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    buf_init(&about, REGISTRY_COPY_ABOUT_SIZE_MAX);
    put_about(&about, api);
    if (buf_error(&about) != 0) {
        buf_close(&about);
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    command.merge.about = buf_bytes(&about);
    command.id = api->id;
    command.epoch = api->epoch;
    command.merge.time_s = sys_wall_s();
    command.merge.spec = api->spec;
    command.merge.options = api->options;
    command.merge.need = api->resources;
    command.merge.priority = api->priority;
    command.merge.size = api->state.size;
    command.merge.has_run = api->has_run;
    command.replica_count =
        (uint8_t)sandboxes_choose_replicas(node, api, command.replicas);
    request_propose(node, request, &command, received);
    buf_close(&about);
}

/* --- The answer ----------------------------------------------------------- */

/* Answers for a target that has since merged into this cluster: yes to the
 * sources that it had admitted, no to all others. ERR_NOT_FOUND: it hasn't
 * merged. */
static int answer_for(const struct node *node, const struct request *request)
{
    const struct guests *guests = &node->machine.guests;
    const struct guest *target = guests_find(guests, request->api.guest.host);
    const struct guest *source =
        guests_find(guests, request->api.guest.cluster);

    if (target == NULL || target->answer != GUEST_ADMITTED) {
        return ERR_NOT_FOUND;
    }
    return source != NULL && source->answer == GUEST_ADMITTED &&
                   source->attempt == request->api.guest.attempt
               ? 0
               : ERR_CLOSED;
}

static void admit_at_read(struct node *node, struct request *request)
{
    merging_answer(node, request, answer_for(node, request));
}

/* ERR_LIMIT and all other errors of an applied command are a no, too. */
static void admitted(struct node *node, struct request *request,
                     const struct command_result *result)
{
    merging_answer(node, request,
                   result->rv == 0 || result->rv == ERR_BUSY ? result->rv
                                                             : ERR_CLOSED);
}

static void admit(struct node *node, struct request *request)
{
    struct command command = command_of(request, COMMAND_ADMIT);
    struct buf wards;

    if (!is_asked(node, request)) {
        request_read(node, request);
        return;
    }
    buf_init(&wards, GUESTS_WARDS_SIZE_MAX);
    guest_pack_wards(request->api.wards, &wards);
    if (buf_error(&wards) != 0) {
        buf_close(&wards);
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    command.merge.wards = buf_bytes(&wards);
    command.merge.count = request->api.count;
    command.merge.last_epoch = request->api.epoch;
    request_propose(node, request, &command, admitted);
    buf_close(&wards);
}

/* --- Sources that have given up ------------------------------------------- */

static bool has_changed(struct awaited *awaited, const struct guest *source)
{
    return awaited->cluster != source->cluster ||
           awaited->attempt != source->attempt ||
           awaited->received != source->by_id.count;
}

static void wait_for(struct node *node, struct awaited *awaited,
                     const struct guest *source)
{
    const struct command command = {.type = COMMAND_DISMISS,
                                    .merge.cluster = source->cluster,
                                    .merge.attempt = source->attempt};

    if (has_changed(awaited, source)) {
        *awaited = (struct awaited){.cluster = source->cluster,
                                    .attempt = source->attempt,
                                    .received = source->by_id.count,
                                    .since_ms = node->now_ms};
    } else if (node->now_ms - awaited->since_ms >= SILENT_MS &&
               consensus_propose(node, &command, NULL, NULL) == 0) {
        awaited->since_ms = node->now_ms;
    }
}

void target_tick(struct node *node)
{
    const struct guests *guests = &node->machine.guests;
    uint32_t open = 0;

    if (!consensus_is_leader(node) || !consensus_is_caught_up(node)) {
        memset(node->merging->awaited, 0, sizeof(node->merging->awaited));
        return;
    }
    for (uint32_t i = 0; i < guests->count && open < GUESTS_OPEN_MAX; i++) {
        if (guests->items[i]->answer == GUEST_OPEN) {
            wait_for(node, &node->merging->awaited[open], guests->items[i]);
            open++;
        }
    }
}

const struct handler target_handlers[] = {
    {.type = API_MERGE_RECEIVE,
     .repeat = HANDLER_AGAIN,
     .lead = receive_source},
    {.type = API_MERGE_BRING,
     .repeat = HANDLER_AGAIN,
     .lead = bring,
     .stored = stored},
    {.type = API_MERGE_ADMIT,
     .repeat = HANDLER_AGAIN,
     .lead = admit,
     .at_read = admit_at_read},
    {.type = API_MERGE_DISMISS, .repeat = HANDLER_AGAIN, .lead = dismiss},
    {0},
};
