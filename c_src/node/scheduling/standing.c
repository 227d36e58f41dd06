/* SPDX-License-Identifier: Apache-2.0
 * The calls about workers: cordon, uncordon, drain, label. A drain is answered
 * when the worker is empty, or at its timeout. */
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/keys.h"
#include "etf/match.h"
#include "node/calls/requests.h"
#include "node/scheduling/internal.h"

enum {
    LEFT_MAX = 100,  /* ids in an answer */
    ANSWER_MS = 150, /* before the deadline of a call */
};

/* --- Drains --------------------------------------------------------------- */

/* Answers with {error, {left, [Id]}}. */
static void answer_left(struct node *node, struct request *request,
                        const struct worker *worker)
{
    struct term_list ids =
        term_list_begin(results_begin_error(result_begin(node), "left"));

    LIST_FOREACH (link, &worker->sandboxes) {
        if (ids.count == LEFT_MAX) {
            break;
        }
        etf_put_binary(term_list_add(&ids),
                       LIST_ENTRY(link, struct sandbox, worker_link)->id);
    }
    term_list_end(&ids);
    request_finish(node, request);
}

/* Answers for an empty worker, unless `await_starts` has to wait. */
static void answer_empty(struct node *node, struct request *request)
{
    struct bytes worker = request->api.worker;
    struct bytes option = term_get(request->api.options, "await_starts");
    uint64_t wait_ms = term_is(option, "true") ? UINT64_MAX : term_u64(option);
    enum drained_status status =
        wait_ms == 0 ? DRAINED_RUNNING : drained_status(node, worker, wait_ms);

    if (status == DRAINED_STARTING &&
        request->deadline.key > node->now_ms + ANSWER_MS) {
        return;
    }
    log_line(LOG_INFO, "drain_ended", "worker=%.*s left=0", (int)worker.size,
             worker.data);
    if (status == DRAINED_RUNNING) {
        request_ok(node, request);
    } else {
        drained_put(node, worker, LEFT_MAX,
                    results_begin_error(result_begin(node), "not_started"));
        request_finish(node, request);
    }
}

/* Answers the caller of a finished drain. */
static void look_at(struct node *node, struct request *request)
{
    const struct worker *worker =
        registry_worker(&node->machine.registry, request->api.worker);

    if (worker == NULL || worker->sandbox_count == 0) {
        answer_empty(node, request);
    } else if (worker->standing != WORKER_DRAINING ||
               request->deadline.key <= node->now_ms + ANSWER_MS) {
        answer_left(node, request, worker);
    }
}

void standing_tick(struct node *node)
{
    struct list *next;

    for (struct list *item = node->scheduling->drains.next;
         item != &node->scheduling->drains; item = next) {
        next = item->next;
        look_at(node, LIST_ENTRY(item, struct request, queue));
    }
}

/* --- Calls ---------------------------------------------------------------- */

static void standing_applied(struct node *node, struct request *request,
                             const struct command_result *result)
{
    const struct worker *worker = result->worker;

    if (result->rv == ERR_NOT_FOUND || (result->rv == 0 && worker == NULL)) {
        request_refuse(node, request, "unknown_worker");
    } else if (result->rv == 0 && request->api.type == API_DRAIN) {
        log_line(LOG_INFO, "drain_begins", "worker=%.*s sandboxes=%u",
                 (int)worker->name.size, worker->name.data,
                 (unsigned)worker->sandbox_count);
        list_append(&node->scheduling->drains, &request->queue);
    } else {
        request_acknowledge(node, request, result);
    }
}

static void standing_change(struct node *node, struct request *request)
{
    const struct api_request *api = &request->api;
    struct command command = {.type = COMMAND_CORDON,
                              .request = request->id,
                              .worker = api->worker,
                              .standing.value = WORKER_OPEN};

    if (api->type == API_CORDON) {
        command.standing.value = WORKER_CORDONED;
    } else if (api->type == API_DRAIN) {
        command.standing.value = WORKER_DRAINING;
        command.standing.drain_until =
            controller_wall_s(node) + api->timeout_ms / 1000 + 1;
    }
    request_propose(node, request, &command, standing_applied);
}

/* Normalizes all keys and values to binaries, so that equal labels compare
 * equal. */
static int put_labels(struct buf *labels, struct bytes raw, struct rng *rng)
{
    struct term_iterator pairs = term_pairs(raw);
    struct term_map map = term_map_begin(labels);
    struct bytes key;
    struct bytes value;
    int rv;

    while (term_next(&pairs)) {
        if (TERM_MATCH(pairs.key, AS_TEXT_IN(&key, 0, SIZE_MAX)) != 0 ||
            TERM_MATCH(pairs.value, AS_TEXT_IN(&value, 0, SIZE_MAX)) != 0) {
            return ERR_BADARG;
        }
        etf_put_binary(pair_begin(&map), key);
        etf_put_binary(labels, value);
    }
    rv = pairs.error == 0 ? buf_error(labels) : pairs.error;
    return rv == 0 ? etf_keys_differ(buf_bytes(labels), rng_next(rng)) : rv;
}

static void standing_label(struct node *node, struct request *request)
{
    struct command command = {.type = COMMAND_LABEL,
                              .request = request->id,
                              .worker = request->api.worker};
    struct buf labels;

    buf_init(&labels, REGISTRY_LABELS_SIZE_MAX);
    if (put_labels(&labels, request->api.meta, &node->rng) == 0) {
        command.standing.labels = buf_bytes(&labels);
        request_propose(node, request, &command, standing_applied);
    } else {
        request_badarg(node, request, "labels");
    }
    buf_close(&labels);
}

const struct handler standing_handlers[] = {
    {.type = API_CORDON,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CORDON,
     .lead = standing_change,
     .applied = standing_applied},
    {.type = API_UNCORDON,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CORDON,
     .lead = standing_change,
     .applied = standing_applied},
    {.type = API_DRAIN,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CORDON,
     .lead = standing_change,
     .applied = standing_applied},
    {.type = API_LABEL_WORKER,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_LABEL,
     .lead = standing_label,
     .applied = standing_applied},
    {0},
};
