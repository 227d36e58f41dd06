/* SPDX-License-Identifier: Apache-2.0
 * Moves a sandbox to the worker that a caller chose, pins it to its own, or
 * changes its options. The log does the rest (command/command_relocate.c), and
 * the call waits until the sandbox runs again. If the target is lost meanwhile,
 * that is on another worker. */
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/postgres/postgres.h"
#include "node/sandboxes/internal.h"
#include "registry/isolation.h"
#include "registry/options.h"

void moving_answer(struct node *node, struct request *request,
                   struct sandbox *sandbox)
{
    if (sandbox->is_moving || sandbox->status == SANDBOX_STARTING ||
        sandbox->status == SANDBOX_UNPLACED) {
        sandboxes_wait(node, request, sandbox);
    } else if (sandbox->status == SANDBOX_RUNNING) {
        results_put_ok_sandbox(result_begin(node), sandbox);
        request_finish(node, request);
    } else if (sandbox->status == SANDBOX_FAILED) {
        results_put_error_raw(result_begin(node), "start_failed",
                              sandbox->reason);
        request_finish(node, request);
    } else if (sandbox->status == SANDBOX_SLEEPING) {
        request_refuse(node, request, "sleeping");
    } else {
        request_fail(node, request, ERR_NOT_FOUND); /* about to be removed */
    }
}

void moving_applied(struct node *node, struct request *request,
                    const struct command_result *result)
{
    switch (result->rv) {
    case 0:
        if (result->sandbox != NULL) {
            moving_answer(node, request, result->sandbox);
        } else {
            request_fail(node, request, ERR_NOT_FOUND);
        }
        return;
    case ERR_IN_USE:
        request_refuse(node, request, "moving");
        return;
    case ERR_REFUSED:
        request_refuse(node, request, "wrong_release");
        return;
    case ERR_CLOSED:
        request_refuse(node, request, "worker_not_ready");
        return;
    case ERR_STALE_EPOCH: /* it has just got another owner */
    case ERR_LIMIT:
        request_fail(node, request, ERR_BUSY);
        return;
    default:
        request_fail(node, request, result->rv);
    }
}

static void begin(struct node *node, struct request *request)
{
    const struct registry *registry = &node->machine.registry;
    struct sandbox *sandbox = registry_sandbox(registry, request->api.id);
    const struct worker *target =
        registry_worker(registry, request->api.worker);
    struct command command = {.type = COMMAND_RELOCATE,
                              .request = request->id,
                              .id = request->api.id};

    if (sandbox == NULL) {
        request_fail(node, request, ERR_NOT_FOUND);
    } else if (target == NULL) {
        request_refuse(node, request, "unknown_worker");
    } else if (target->lease == 0 || target->serves != SERVES_ALL) {
        request_refuse(node, request, "worker_not_ready");
    } else if (sandbox->status == SANDBOX_UNPLACED) {
        request_fail(node, request,
                     ERR_BUSY); /* no worker has capacity for it */
    } else if (sandbox->worker == NULL ||
               (sandbox->worker == target && !sandbox->is_moving)) {
        moving_answer(node, request, sandbox);
    } else if (postgres_refuses_start(node, sandbox)) {
        request_fail(node, request, ERR_STORE);
    } else {
        command.worker = target->name;
        command.lease = target->lease;
        command.epoch = sandbox->epoch;
        request_propose(node, request, &command, moving_applied);
    }
}

static void moving_lead(struct node *node, struct request *request)
{
    if (consensus_is_caught_up(node)) {
        begin(node, request);
    } else {
        request_read(node, request);
    }
}

void moving_stays(struct node *node, const struct sandbox *sandbox)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;
    struct list *next;

    if (local == NULL) {
        return;
    }
    for (struct list *item = local->waiters.next; item != &local->waiters;
         item = next) {
        struct request *request = LIST_ENTRY(item, struct request, queue);

        next = item->next;
        if (request->api.type == API_MOVE_SANDBOX) {
            request_refuse(node, request, "not_moved");
        } else if (request->api.type == API_WAKE) {
            results_put_ok_sandbox(result_begin(node), sandbox);
            request_finish(node, request);
        }
    }
}

static void moving_pin(struct node *node, struct request *request)
{
    const struct command command = {.type = COMMAND_PIN,
                                    .request = request->id,
                                    .id = request->api.id,
                                    .sandbox.is_pinned =
                                        request->api.type == API_PIN};

    request_propose(node, request, &command, sandboxes_changed);
}

static void moving_changed(struct node *node, struct request *request,
                           const struct command_result *result)
{
    bool isolates = request->api.type == API_ENFORCE_ISOLATION ||
                    request->api.type == API_SET_CODE_POLICY ||
                    term_has(request->api.options, "isolation");

    if (isolates && result->rv == ERR_EXISTS) {
        request_refuse(node, request, "already_isolated");
    } else if (isolates && result->rv == ERR_BADARG) { /* it is available */
        request_badarg(node, request, "isolation");
    } else {
        sandboxes_changed(node, request, result);
    }
}

/* Appends the options that the sandbox keeps. */
static int put_stored_options(struct bytes given, struct buf *options)
{
    struct term_map map = term_map_begin(options);

    TERM_FOREACH_PAIR (pair, given) {
        if (!term_is(pair.key, "spec") && !term_is(pair.key, "if_spec") &&
            !term_is(pair.key, "tree")) {
            etf_put_raw(pair_begin(&map), pair.key);
            etf_put_raw(options, pair.value);
        }
    }
    if (term_has(given, "tree") && !term_is(term_get(given, "tree"), "false") &&
        !term_has(given, "timers")) {
        pair_bool(&map, "timers", true);
    }
    return buf_error(options);
}

static void propose_change(struct node *node, struct request *request,
                           struct bytes spec)
{
    struct buf options;
    struct command command = {.type = COMMAND_CHANGE,
                              .request = request->id,
                              .id = request->api.id,
                              .sandbox.spec = spec,
                              .sandbox.need = request->api.resources,
                              .sandbox.priority = request->api.priority};
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    /* Without checkpoints it would lose what it has in memory. */
    if (request->api.sleeps && sandbox != NULL &&
        !term_has(sandbox->options, "checkpoint") &&
        !term_has(request->api.options, "checkpoint")) {
        request_badarg(node, request, "no_checkpoint");
        return;
    }
    if (postgres_forbids_store(node, request->api.options)) {
        request_badarg(node, request, "postgres_failover");
        return;
    }
    if (postgres_is_lacking(node, request->api.options)) {
        request_badarg(node, request, "no_postgres");
        return;
    }
    buf_init(&options, REGISTRY_OPTIONS_SIZE_MAX);
    if (put_stored_options(request->api.options, &options) == 0) {
        command.sandbox.options = buf_bytes(&options);
        request_propose(node, request, &command, moving_changed);
    } else {
        request_fail(node, request, ERR_NOMEM);
    }
    buf_close(&options);
}

/* Sets an option to the call's `meta`. */
static void change_option(struct node *node, struct request *request,
                          const char *key)
{
    struct command command = {
        .type = COMMAND_CHANGE, .request = request->id, .id = request->api.id};
    struct buf options;
    struct term_map map;

    buf_init(&options, REGISTRY_OPTIONS_SIZE_MAX);
    map = term_map_begin(&options);
    pair_raw(&map, key, request->api.meta);
    if (buf_error(&options) == 0) {
        command.sandbox.options = buf_bytes(&options);
        command.sandbox.priority = request->api.priority;
        request_propose(node, request, &command, moving_changed);
    } else {
        request_fail(node, request, buf_error(&options));
    }
    buf_close(&options);
}

/* Nodes encode the same pid in different ways. */
static bool is_same_pid(struct bytes left, struct bytes right)
{
    struct etf_reader readers[] = {etf_reader_of(left), etf_reader_of(right)};
    struct etf_pid a;
    struct etf_pid b;

    return etf_read_pid(&readers[0], &a) == 0 &&
           etf_read_pid(&readers[1], &b) == 0 && bytes_equal(a.node, b.node) &&
           a.id == b.id && a.serial == b.serial && a.creation == b.creation;
}

/* A checkpoint has the state of the whole sandbox, so no other process can be
 * named. */
static void schedule_checkpoints(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    if (request->api.pid.size == 0 || sandbox == NULL ||
        is_same_pid(request->api.pid, sandbox->pid)) {
        change_option(node, request, "checkpoint");
        return;
    }
    results_put_advice(result_begin(node), "checkpoint",
                       "this is not the sandbox's own process; call "
                       "schedule_checkpoints(Id, #{interval => Ms})");
    request_finish(node, request);
}

static void change(struct node *node, struct request *request)
{
    struct buf spec;

    buf_init(&spec, REGISTRY_SPEC_SIZE_MAX);
    if (specs_are_needed(&request->api) &&
        !specs_prepare(node, request, &spec)) {
        buf_close(&spec);
        return;
    }
    if (buf_error(&spec) != 0) {
        request_fail(node, request, buf_error(&spec));
    } else if (request->api.type == API_SCHEDULE_CHECKPOINTS) {
        schedule_checkpoints(node, request);
    } else {
        propose_change(node, request, buf_bytes(&spec));
    }
    buf_close(&spec);
}

static void moving_change(struct node *node, struct request *request)
{
    if (specs_are_needed(&request->api) && !consensus_is_caught_up(node)) {
        request_read(node, request);
    } else {
        change(node, request);
    }
}

static void enforce_isolation(struct node *node, struct request *request)
{
    change_option(node, request, ISOLATION_FIRST_KEY);
}

static void set_code_policy(struct node *node, struct request *request)
{
    change_option(node, request, ISOLATION_CODE_KEY);
}

const struct handler moving_handlers[] = {
    {.type = API_SCHEDULE_CHECKPOINTS,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CHANGE,
     .lead = moving_change,
     .at_read = change,
     .applied = sandboxes_changed},
    {.type = API_CHANGE_SANDBOX,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CHANGE,
     .lead = moving_change,
     .at_read = change,
     .applied = moving_changed},
    {.type = API_ENFORCE_ISOLATION,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CHANGE,
     .lead = enforce_isolation,
     .applied = moving_changed},
    {.type = API_SET_CODE_POLICY,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CHANGE,
     .lead = set_code_policy,
     .applied = moving_changed},
    {.type = API_PIN,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_PIN,
     .lead = moving_pin,
     .applied = sandboxes_changed},
    {.type = API_UNPIN,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_PIN,
     .lead = moving_pin,
     .applied = sandboxes_changed},
    {.type = API_MOVE_SANDBOX,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_RELOCATE,
     .lead = moving_lead,
     .at_read = begin,
     .applied = moving_applied},
    {0},
};
