/* SPDX-License-Identifier: Apache-2.0
 * The target cluster of a merge. It stores the states of the source's sandboxes
 * with its replicas, under separate keys, until its log has answered the
 * source. */
#include "api/merge.h"
#include "base/err.h"
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "node/membership/membership.h"
#include "node/merging/internal.h"
#include "node/states/states.h"
#include "registry/conflict_copies.h"

enum {
    STATE_SEQ = 1, /* each state is written once */
    /* A source that has made no progress for this long is refused. It learns
     * that when it asks. */
    SILENT_MS = 10 * 60 * 1000,
};

void merging_answer(struct node *node, struct request *request, int rv)
{
    if (rv == 0) {
        request_ok(node, request);
    } else if (rv == ERR_CLOSED) {
        request_refuse(node, request, "refused");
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
    return request->api.merge.target == membership_descriptor(node)->cluster;
}

static struct command command_of(const struct request *request,
                                 enum command_type type)
{
    return (struct command){.type = type,
                            .merge.cluster = request->api.merge.cluster,
                            .merge.attempt = request->api.merge.attempt};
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
    const struct merge_source *source =
        merge_sources_find(&node->machine.sources, request->api.merge.cluster);
    const struct merge_sandbox *sandbox =
        source == NULL ? NULL : merge_source_sandbox(source, request->api.id);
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
    states_address(&write, bytes_of(key, sizeof(key)),
                   registry_replica_set_of_copy(&sandbox->copy));
    write.epoch = sandbox->copy.number;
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
    struct term_map map = term_map_begin(about);

    merge_put_cluster(pair_key(&map, "guest"), api->merge.cluster);
    if (api->worker.size > 0) {
        pair_atom_bytes(&map, "worker", api->worker);
    }
}

static void receive_sandbox(struct node *node, struct request *request)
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
    command.merge.has_run = api->merge.has_run;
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
    const struct merge_sources *sources = &node->machine.sources;
    const struct merge_source *target =
        merge_sources_find(sources, request->api.merge.target);
    const struct merge_source *source =
        merge_sources_find(sources, request->api.merge.cluster);

    if (target == NULL || target->answer != SOURCE_ADMITTED) {
        return ERR_NOT_FOUND;
    }
    return source != NULL && source->answer == SOURCE_ADMITTED &&
                   source->attempt == request->api.merge.attempt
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

static bool is_displaced(const struct node *node,
                         const struct merge_source *source)
{
    LIST_FOREACH (link, &source->sandboxes) {
        const struct copy *copy =
            &LIST_ENTRY(link, struct merge_sandbox, link)->copy;

        if (replicas_have_leaver(node, copy->replicas, copy->replica_count) ||
            !replica_sets_keep_majority(node, copy->replicas,
                                        copy->replica_count)) {
            return true;
        }
    }
    return false;
}

/* No member counts or hands over the states of a source before ADMIT. So if one
 * of their replicas has lost its vote, or most are stopping or down, the log
 * refuses this attempt, unless it has answered already. */
static int dismiss_if_displaced(struct node *node,
                                const struct request *request)
{
    const struct command command = command_of(request, COMMAND_DISMISS);
    const struct merge_source *source =
        merge_sources_find(&node->machine.sources, command.merge.cluster);

    return source != NULL && is_displaced(node, source)
               ? consensus_propose(node, &command, NULL, NULL)
               : 0;
}

static void admit(struct node *node, struct request *request)
{
    struct command command = command_of(request, COMMAND_ADMIT);
    struct buf merged;

    if (!is_asked(node, request)) {
        request_read(node, request);
        return;
    }
    if (dismiss_if_displaced(node, request) != 0) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    buf_init(&merged, MERGE_ENTRIES_SIZE_MAX);
    merge_pack_merged(request->api.merge.merged, &merged);
    if (buf_error(&merged) != 0) {
        buf_close(&merged);
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    command.merge.merged = buf_bytes(&merged);
    command.merge.count = request->api.merge.count;
    command.merge.last_epoch = request->api.epoch;
    request_propose(node, request, &command, admitted);
    buf_close(&merged);
}

/* --- Sources that have given up ------------------------------------------- */

static bool has_changed(struct awaited *awaited,
                        const struct merge_source *source)
{
    return awaited->cluster != source->cluster ||
           awaited->attempt != source->attempt ||
           awaited->received != source->by_id.count;
}

static void wait_for(struct node *node, struct awaited *awaited,
                     const struct merge_source *source)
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
    const struct merge_sources *sources = &node->machine.sources;
    uint32_t open = 0;

    if (!consensus_is_leader(node) || !consensus_is_caught_up(node)) {
        memset(node->merging->awaited, 0, sizeof(node->merging->awaited));
        return;
    }
    for (uint32_t i = 0; i < sources->count && open < MERGE_OPEN_MAX; i++) {
        if (sources->items[i]->answer == SOURCE_OPEN) {
            wait_for(node, &node->merging->awaited[open], sources->items[i]);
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
     .lead = receive_sandbox,
     .stored = stored},
    {.type = API_MERGE_ADMIT,
     .repeat = HANDLER_AGAIN,
     .lead = admit,
     .at_read = admit_at_read},
    {.type = API_MERGE_DISMISS, .repeat = HANDLER_AGAIN, .lead = dismiss},
    {0},
};
