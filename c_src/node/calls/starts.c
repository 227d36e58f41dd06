/* SPDX-License-Identifier: Apache-2.0
 * Lets the callers of a server go on as soon as its worker has started it,
 * while STARTED is still on its way into the log. The owner's member answers
 * the calls that it has forwarded, and the leader all others. The grant is
 * committed, so the server may write; test/sim/models/early_answer.py has the
 * rules for a node that dies now.
 *
 * Such a caller may next ask about the server, or put it to sleep. So those
 * calls wait for STARTED while the server is starting, for about a second.
 * While no call waits for it, STARTED waits a moment to share an entry. */
#include "api/results.h"
#include "etf/term.h"
#include "node/calls/internal.h"
#include "registry/conflict_copies.h"
#include "registry/evicted.h"
#include "registry/releases.h"
#include "registry/servers.h"

enum {
    HELD_TICKS = 20,    /* not a time, since a pause of the machine delays the
                           log as well */
    TIME_LEFT_MS = 150, /* for the call itself */
};

void starts_open(struct node *node)
{
    for (size_t i = 0; i < START_LISTS; i++) {
        list_init(&node->calls->about_starts[i]);
    }
    list_init(&node->calls->held);
    list_init(&node->calls->released);
}

static struct list *list_of(const struct node *node, struct bytes id)
{
    return &node->calls->about_starts[evicted_bucket_of(id) % START_LISTS];
}

/* A member that is alone has no trips over the network to save. */
static bool may_run_already(const struct node *node,
                            const struct sandbox *sandbox)
{
    return sandbox != NULL && node->machine.directory.count > 1 &&
           registry_serves_early(sandbox);
}

/* --- Callers of the server ------------------------------------------------ */

/* Only the leader can refuse `isolation` for an existing sandbox. */
static bool wants_process(const struct api_request *api)
{
    return api->type == API_WAKE || (api->type == API_ENSURE_SANDBOX &&
                                     !term_has(api->options, "isolation"));
}

void starts_note(struct node *node, struct request *request)
{
    if (!wants_process(&request->api)) {
        return;
    }
    list_append(list_of(node, request->api.id), &request->start_link);
    if (consensus_is_leader(node)) {
        consensus_hurry(node); /* it may be too late for the early answer */
    }
}

/* Returns whether the log has no other plan for it, and no suspicion. */
static bool is_to_stay(const struct node *node, const struct sandbox *sandbox)
{
    const struct registry *registry = &node->machine.registry;

    return !sandbox->is_moving && !sandbox->is_restoring &&
           !sandbox->is_troubled && sandbox->next == NULL &&
           !registry_must_yield(registry, sandbox) &&
           !releases_evict(registry, sandbox) && mode_may_place(&node->machine);
}

static void answer(struct node *node, struct request *request,
                   const struct sandbox *sandbox, struct bytes pid)
{
    struct sandbox running = *sandbox;

    running.status = SANDBOX_RUNNING;
    running.pid = pid;
    request->passed_to = 0; /* the leader's answer is ignored */
    list_remove(&request->start_link);
    list_remove(&request->queue);
    results_put_ok_sandbox(result_begin(node), &running);
    request_finish(node, request);
}

void requests_submitted(struct node *node, const struct command *command)
{
    const struct sandbox *sandbox;
    struct list *requests;
    struct list *next;
    bool has_answered = false;

    if (command->type != COMMAND_STARTED) {
        return;
    }
    sandbox = registry_sandbox(&node->machine.registry, command->id);
    if (!may_run_already(node, sandbox) || sandbox->epoch != command->epoch ||
        !is_to_stay(node, sandbox)) {
        return;
    }
    requests = list_of(node, sandbox->id);
    for (struct list *item = requests->next; item != requests; item = next) {
        struct request *request = LIST_ENTRY(item, struct request, start_link);

        next = item->next;
        if ((request->passed_to != 0 || request->waits_for_sandbox) &&
            wants_process(&request->api) &&
            bytes_equal(request->api.id, sandbox->id)) {
            answer(node, request, sandbox, command->report.pid);
            has_answered = true;
        }
    }
    if (has_answered) {
        consensus_let_wait(node);
    }
}

/* --- Calls that need `running` -------------------------------------------- */

static bool needs_running(const struct api_request *api)
{
    return (api->type == API_SANDBOX && api->route == API_READ) ||
           api->type == API_SLEEP || api->type == API_MOVE_SANDBOX ||
           api->type == API_CHECKPOINT_NOW;
}

static bool has_time(const struct node *node, const struct request *request)
{
    return request->held_ticks < HELD_TICKS &&
           request->deadline.key > node->now_ms + TIME_LEFT_MS;
}

bool starts_hold(struct node *node, struct request *request)
{
    if (!needs_running(&request->api) || !has_time(node, request) ||
        !may_run_already(
            node, registry_sandbox(&node->machine.registry, request->api.id))) {
        return false;
    }
    list_append(list_of(node, request->api.id), &request->start_link);
    list_append(&node->calls->held, &request->queue);
    consensus_hurry(node);
    return true;
}

static void release(struct node *node, struct request *request)
{
    request->held_ticks = HELD_TICKS; /* it doesn't wait for another start */
    list_remove(&request->start_link);
    list_remove(&request->queue);
    list_append(&node->calls->released, &request->queue);
}

void starts_event(struct node *node, const struct command_event *event)
{
    struct list *requests;
    struct list *next;

    if (list_is_empty(&node->calls->held) || event->sandbox == NULL ||
        (event->sandbox->status == SANDBOX_STARTING &&
         event->type != EVENT_REMOVED)) {
        return;
    }
    requests = list_of(node, event->sandbox->id);
    for (struct list *item = requests->next; item != requests; item = next) {
        struct request *request = LIST_ENTRY(item, struct request, start_link);

        next = item->next;
        if (needs_running(&request->api) &&
            bytes_equal(request->api.id, event->sandbox->id)) {
            release(node, request);
        }
    }
}

void starts_continue(struct node *node)
{
    struct list *first;

    while ((first = list_take_first(&node->calls->released)) != NULL) {
        struct request *request = LIST_ENTRY(first, struct request, queue);

        if (request->api.route == API_READ) {
            request_at_read(node, request); /* its read index still holds */
        } else if (request->call == NULL && request->link == NULL) {
            request_drop(node, request); /* the forwarding member repeats it */
        } else {
            request_start(node, request);
        }
    }
}

void starts_tick(struct node *node)
{
    struct list *held = &node->calls->held;
    struct list *next;

    for (struct list *item = held->next; item != held; item = next) {
        struct request *request = LIST_ENTRY(item, struct request, queue);

        next = item->next;
        request->held_ticks++;
        if (!has_time(node, request)) {
            release(node, request);
        }
    }
    starts_continue(node);
}
