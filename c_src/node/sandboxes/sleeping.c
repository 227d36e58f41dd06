/* SPDX-License-Identifier: Apache-2.0
 * Puts sandboxes to sleep, wakes them, and starts failed ones again
 * (command/command_sleep.c). Workers ask to put those to sleep that nobody
 * uses, by the same function as people. */
#include "registry/sleeping.h"

#include "api/results.h"
#include "base/ensure.h"
#include "base/err.h"
#include "command/backup_record.h"
#include "etf/term.h"
#include "node/eviction/eviction.h"
#include "node/sandboxes/internal.h"
#include "node/scheduling/scheduling.h"
#include "registry/kept_states.h"
#include "registry/lost_states.h"
#include "registry/options.h"

/* --- Sleep ---------------------------------------------------------------- */

/* Only so many sandboxes fall asleep at a time; further requests queue. They
 * must not take the room of all other calls. */
static void await_turn(struct node *node, struct request *request)
{
    if (node->sandboxes->sleeper_count >= node->settings->requests_max / 2) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    node->sandboxes->sleeper_count++;
    list_append(&node->sandboxes->sleepers, &request->queue);
}

static void begins_to_sleep(struct node *node, struct request *request,
                            const struct command_result *result)
{
    int rv = result->rv;

    if (rv == 0) {
        request_ok(node, request);
    } else if (rv == ERR_LIMIT) {
        await_turn(node, request);
    } else {
        request_fail(node, request, rv == ERR_STALE_EPOCH ? ERR_BUSY : rv);
    }
}

static void sleep_at_read(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);
    struct command command = {.type = COMMAND_SLEEP, .id = request->api.id};

    if (sandbox == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else if (!term_has(sandbox->options, "checkpoint")) {
        request_badarg(node, request, "no_checkpoint");
    } else if (sandbox->is_pinned) {
        request_refuse(node, request, "pinned");
    } else {
        command.epoch = sandbox->epoch;
        request_propose(node, request, &command, begins_to_sleep);
    }
}

static void sleep_lead(struct node *node, struct request *request)
{
    if (consensus_is_caught_up(node)) {
        sleep_at_read(node, request);
    } else {
        request_read(node, request);
    }
}

void sleeping_tick(struct node *node)
{
    struct sandboxes *sandboxes = node->sandboxes;
    struct list *first;

    for (uint32_t count = node->machine.registry.relocation_count;
         count < REGISTRY_FALLING_ASLEEP_MAX &&
         (first = list_take_first(&sandboxes->sleepers)) != NULL;
         count++) {
        sleep_lead(node, LIST_ENTRY(first, struct request, queue));
    }
    /* Requests that time out leave the queue unnoticed. */
    sandboxes->sleeper_count = 0;
    LIST_FOREACH (item, &sandboxes->sleepers) {
        sandboxes->sleeper_count++;
    }
}

void sleeping_begins(const struct node *node, struct sandbox *sandbox)
{
    if (consensus_is_leader(node)) {
        log_line(LOG_DEBUG, "sandbox_sleeps", "id=\"%s\" epoch=%llu",
                 sandboxes_label(sandbox).text,
                 (unsigned long long)sandbox->epoch);
    }
    sandboxes_free_idle_note(sandbox); /* there may be very many */
}

/* --- Wake ----------------------------------------------------------------- */

void sleeping_note_waking(struct sandbox *sandbox, bool is_waking)
{
    struct sandbox_local *local =
        is_waking ? sandbox_local(sandbox)
                  : (struct sandbox_local *)sandbox->user_data;

    if (local != NULL) {
        local->is_waking = is_waking;
    }
}

/* Returns whether a worker has capacity for it now; another one may be faster.
 */
static int find_room(struct node *node, const struct request *request,
                     const struct sandbox *sandbox)
{
    const struct placement_request wanted = {.cpu = sandbox->need.cpu,
                                             .memory = sandbox->need.memory,
                                             .profile = PLACEMENT_SPREAD};
    const struct scheduler_sandbox sleeper = {.id = sandbox->id,
                                              .spec = sandbox->spec,
                                              .options = sandbox->options,
                                              .origin = request->origin};
    struct placement_view view;

    return scheduler_select(node, &wanted, &sleeper, &view);
}

void sleeping_wake(struct node *node, struct request *request,
                   struct sandbox *sandbox)
{
    const struct command command = {.type = COMMAND_WAKE, .id = sandbox->id};
    uint64_t origin = request->origin; /* the proposal may end the request */
    int rv = sandbox->status == SANDBOX_SLEEPING
                 ? find_room(node, request, sandbox)
                 : 0;

    if (rv == ERR_NO_CAPACITY) {
        scheduler_note_shortage(node);
    }
    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    log_line(LOG_DEBUG, "sandbox_wakes", "id=\"%s\" epoch=%llu",
             sandboxes_label(sandbox).text, (unsigned long long)sandbox->epoch);
    request_propose(node, request, &command, moving_applied);
    if (sandbox->status == SANDBOX_SLEEPING) {
        scheduler_place_waking(node, sandbox, origin);
    }
}

static void wake_at_read(struct node *node, struct request *request)
{
    struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    if (sandbox == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else if (sandbox->status == SANDBOX_SLEEPING || sandbox->falls_asleep) {
        sleeping_wake(node, request, sandbox);
    } else {
        moving_answer(node, request, sandbox);
    }
}

static void wake_lead(struct node *node, struct request *request)
{
    if (consensus_is_caught_up(node)) {
        wake_at_read(node, request);
    } else {
        request_read(node, request);
    }
}

/* LOAD, WAKE and PLACE share one entry of the log. If the first is refused, so
 * are the others, since the request's `checked` is out of date. */
bool sleeping_wake_evicted(struct node *node, struct request *request,
                           const struct entry *entry)
{
    const struct command load = eviction_load_command(node, entry);
    struct sandbox sandbox = entry_sandbox(&node->machine.registry, entry);
    struct bytes policy; /* it may change what the sandbox needs */

    if (!consensus_is_caught_up(node) || !mode_may_place(&node->machine) ||
        enforced_find(&node->machine.enforced, entry->id, &policy) ||
        options_are_demanding(sandbox.options) ||
        consensus_propose(node, &load, NULL, NULL) != 0) {
        return false;
    }
    sleeping_wake(node, request, &sandbox);
    sandboxes_free_idle_note(&sandbox);
    ensure(sandbox.user_data == NULL);
    return true;
}

/* --- Retry ---------------------------------------------------------------- */

/* A sandbox stays failed if it lacks its specification, or is being restored.
 */
static void retried(struct node *node, struct request *request,
                    const struct command_result *result)
{
    const struct sandbox *sandbox = result->sandbox;

    if (result->rv == 0 && sandbox != NULL &&
        (kept_is_adopted(sandbox) || backup_is_importing(sandbox))) {
        results_put_error_raw(result_begin(node), "start_failed",
                              sandbox->reason);
        request_finish(node, request);
    } else {
        request_acknowledge(node, request, result);
    }
}

static void retry(struct node *node, struct request *request)
{
    const struct command command = {
        .type = COMMAND_RETRY, .request = request->id, .id = request->api.id};
    const struct command removal = {.type = COMMAND_STOP, .id = command.id};

    if (lost_state_is_placeholder(
            registry_sandbox(&node->machine.registry, command.id))) {
        request_propose(node, request, &removal, request_acknowledge);
    } else {
        request_propose(node, request, &command, retried);
    }
}

const struct handler sleeping_handlers[] = {
    {.type = API_SLEEP,
     .repeat = HANDLER_AGAIN,
     .lead = sleep_lead,
     .at_read = sleep_at_read},
    {.type = API_WAKE,
     .repeat = HANDLER_AGAIN,
     .lead = wake_lead,
     .lead_evicted = sleeping_wake_evicted,
     .at_read = wake_at_read},
    {.type = API_RETRY_SANDBOX,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_RETRY,
     .lead = retry,
     .applied = retried},
    {0},
};
