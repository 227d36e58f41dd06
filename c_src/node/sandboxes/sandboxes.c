/* SPDX-License-Identifier: Apache-2.0
 * Calls that change sandboxes, on the leader. A create call waits until the
 * sandbox runs or has failed, a stop call until it is removed. */
#include "api/results.h"
#include "base/err.h"
#include "base/mem.h"
#include "command/backup_record.h"
#include "command/entry.h"
#include "etf/term.h"
#include "node/membership/membership.h"
#include "node/postgres/postgres.h"
#include "node/sandboxes/internal.h"
#include "node/scheduling/scheduling.h"
#include "registry/isolation.h"
#include "registry/kept_states.h"
#include "registry/locks.h"
#include "registry/options.h"
#include "registry/releases.h"

enum { CLAIM_ATTEMPTS_MAX = 4 };

static void free_note(struct node *node, struct sandbox *sandbox)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;

    if (local != NULL) {
        struct list *first;

        while ((first = list_take_first(&local->waiters)) != NULL) {
            request_fail(node, LIST_ENTRY(first, struct request, queue),
                         ERR_TIMEOUT);
        }
        list_remove(&local->order_link);
        restart_limit_leave(node, local);
        sandbox_local_free(sandbox);
    }
}

void sandboxes_wait(struct node *node, struct request *request,
                    struct sandbox *sandbox)
{
    struct sandbox_local *local = sandbox_local(sandbox);

    if (local == NULL) {
        request_fail(node, request, ERR_NOMEM);
        return;
    }
    if (failures_answer(node, request, local)) {
        return;
    }
    request_phase(node, request,
                  request->api.type == API_STOP_SANDBOX ? PHASE_STOP
                                                        : PHASE_START);
    request->waits_for_sandbox = true;
    list_append(&local->waiters, &request->queue);
    restart_limit_await(node, local);
}

static void state_leaves(struct node *node)
{
    struct list waiters;
    struct list *first;
    struct request *request;
    size_t position = 0;

    list_init(&waiters);
    while ((request = requests_next(node, &position)) != NULL) {
        if (request->waits_for_sandbox) {
            list_remove(&request->queue);
            list_append(&waiters, &request->queue);
        }
    }
    while ((first = list_take_first(&waiters)) != NULL) {
        request_fail(node, LIST_ENTRY(first, struct request, queue),
                     ERR_TIMEOUT);
    }
}

static void claim_again(struct node *node, struct request *request);
static void sandboxes_claimed(struct node *node, struct request *request,
                              const struct command_result *result);
static void answer_existing(struct node *node, struct request *request,
                            struct sandbox *sandbox);

/* The data needed when a claim was applied. The request may be gone then. */
struct claim {
    uint64_t request_number;
    struct bytes id; /* after this structure, before `worker` */
    struct bytes worker;
    struct resources need;
};

static void claim_applied(struct node *node, void *arg,
                          const struct command_result *result)
{
    struct claim *claim = (struct claim *)arg;
    struct request *request = requests_find(node, claim->request_number);

    scheduler_unreserve(node, claim->worker, claim->need);
    scheduler_settled(node, claim->id);
    mem_free(claim);
    if (request == NULL) {
        return;
    }
    if (result == NULL) {
        request_again(node, request);
    } else if (result->rv == ERR_EVICTED) {
        request_check_again(node, request);
    } else if (result->rv == ERR_CLOSED || result->rv == ERR_BUSY ||
               result->rv == ERR_NO_CAPACITY || result->rv == ERR_REFUSED) {
        claim_again(node, request);
    } else {
        sandboxes_claimed(node, request, result);
    }
}

size_t sandboxes_choose_replicas(const struct node *node,
                                 const struct api_request *api,
                                 uint64_t *chosen)
{
    uint64_t ids[MEMBERSHIP_VOTERS_MAX];
    uint32_t count = replica_sets_members(node, api->rf, ids);
    const struct replica_set none = {.wanted = api->rf};
    uint64_t ordered[MEMBERSHIP_VOTERS_MAX];

    if (postgres_is_chosen(node, api)) {
        chosen[0] = DATABASE_REPLICA;
        return 1;
    }
    placement_replicas(api->id.data, api->id.size, ids, count, count, ordered);
    return replica_spread_choose(node, &none, ordered, count, chosen);
}

struct command sandboxes_claim(const struct node *node,
                               const struct api_request *api,
                               struct bytes worker, uint64_t lease)
{
    struct command command = {.type = COMMAND_CLAIM,
                              .worker = worker,
                              .lease = lease,
                              .id = api->id,
                              .sandbox.spec = api->spec,
                              .sandbox.options = api->options,
                              .sandbox.need = api->resources,
                              .sandbox.priority = api->priority};

    command.replica_count =
        (uint8_t)sandboxes_choose_replicas(node, api, command.replicas);
    return command;
}

static int propose_wrapped(struct node *node, struct command command,
                           struct claim *claim)
{
    struct buf wrapped;
    int rv;

    buf_init(&wrapped, REGISTRY_SPEC_SIZE_MAX);
    if (term_has(command.sandbox.options, "isolation")) {
        isolation_wrap(&wrapped, command.sandbox.spec);
        command.sandbox.spec = buf_bytes(&wrapped);
    }
    rv = buf_error(&wrapped);
    rv = rv == 0 ? consensus_propose(node, &command, claim_applied, claim) : rv;
    buf_close(&wrapped);
    return rv;
}

static int propose_claim(struct node *node, struct request *request,
                         struct worker *worker)
{
    const struct api_request *api = &request->api;
    struct command command =
        sandboxes_claim(node, api, worker->name, worker->lease);
    struct claim *claim =
        mem_alloc(sizeof(*claim) + api->id.size + worker->name.size);
    uint8_t *text;
    int rv;

    if (claim == NULL) {
        return ERR_NOMEM;
    }
    text = (uint8_t *)(claim + 1);
    claim->id = bytes_copy_to(&text, api->id);
    claim->worker = bytes_copy_to(&text, worker->name);
    claim->request_number = request->number;
    claim->need = api->resources;
    command.request = request->id;
    command.checked = request->checked;
    request_phase(node, request, PHASE_COMMIT);
    scheduler_reserve(node, worker, api->resources);
    rv = propose_wrapped(node, command, claim);
    if (rv == 0) {
        scheduler_placed(node, api->id, 0, worker);
    } else {
        scheduler_unreserve(node, claim->worker, claim->need);
        mem_free(claim);
    }
    return rv;
}

/* Only a tree is started by its module. The caller's member has wrapped the
 * specification of a tree, so no worker could start this one. */
static bool refuses_module(struct node *node, struct request *request)
{
    struct bytes spec = request->api.spec;

    if (term_has_type(spec, ETF_TUPLE) && term_count(spec) == 2) {
        spec = term_at(spec, 0);
    }
    if (!term_has_type(spec, ETF_ATOM)) {
        return false;
    }
    results_put_advice(result_begin(node), "spec",
                       "a module or {Module, Arg} needs the option "
                       "tree => true; or give {Module, Function, Args}");
    request_finish(node, request);
    return true;
}

static void claim_again(struct node *node, struct request *request)
{
    struct placement_request wanted = {.cpu = request->api.resources.cpu,
                                       .memory = request->api.resources.memory,
                                       .profile = request->api.profile};
    const struct scheduler_sandbox sandbox = {.id = request->api.id,
                                              .spec = request->api.spec,
                                              .options = request->api.options,
                                              .origin = request->origin};
    struct placement_view view;
    int rv = ERR_NO_CAPACITY;

    if (request->call == NULL && request->link == NULL) {
        /* The member that forwarded it repeats it, maybe with another leader.
         * So this attempt must not change anything any more. */
        request_drop(node, request);
        return;
    }
    if (refuses_module(node, request) ||
        postgres_holds_creation(node, request)) {
        return;
    }
    if (request->attempts < CLAIM_ATTEMPTS_MAX) {
        request->attempts++;
        rv = scheduler_select(node, &wanted, &sandbox, &view);
        if (rv == ERR_NO_CAPACITY) {
            scheduler_note_shortage(node);
        }
        if (rv == 0) {
            const struct sandbox created = {.id = sandbox.id,
                                            .spec = sandbox.spec,
                                            .options = sandbox.options};

            scheduler_prefer_caller(node, &created, request->origin, &view);
            rv = propose_claim(node, request, view.workers[view.chosen]);
        } else if (rv == ERR_NO_CAPACITY &&
                   options_are_demanding(request->api.options)) {
            scheduler_put_refusals(node, result_begin(node));
            request_finish(node, request);
            return;
        }
    }
    if (rv == ERR_NOT_LEADER) {
        request_again(node, request);
    } else if (rv != 0) {
        request_fail(node, request, rv);
    }
}

/* During a restore a sandbox would start without the state that is yet to
 * come. */
bool sandboxes_refuse_creation(struct node *node, struct request *request)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    if (node_is_unjoined(node)) {
        request_fail(node, request, ERR_NO_QUORUM); /* its cluster may exist */
        return true;
    }
    if (!mode_is_stopped_or_restoring(&node->machine) &&
        !node_awaits_restore(node) &&
        (sandbox == NULL || !backup_is_importing(sandbox))) {
        return false;
    }
    request_fail(node, request, ERR_BUSY);
    return true;
}

static void sandboxes_create(struct node *node, struct request *request)
{
    if (!consensus_is_caught_up(node) ||
        registry_sandbox(&node->machine.registry, request->api.id) != NULL) {
        /* Reads first: a new leader may not know the workers yet, and the
         * sandbox may have been removed. */
        request_read(node, request);
        return;
    }
    if (!sandboxes_refuse_creation(node, request)) {
        claim_again(node, request);
    }
}

static void sandboxes_create_at_read(struct node *node, struct request *request)
{
    struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    if (sandboxes_refuse_creation(node, request)) {
        return;
    }
    if (sandbox == NULL || releases_has_ended(sandbox) ||
        kept_is_adopted(sandbox)) {
        claim_again(node, request);
    } else {
        answer_existing(node, request, sandbox);
    }
}

static void sandboxes_stopped(struct node *node, struct request *request,
                              const struct command_result *result)
{
    const struct lock *lock =
        registry_lock(&node->machine.registry, request->api.id);

    if (result->rv == ERR_IN_USE && lock != NULL) {
        results_put_locked(result_begin(node), lock->sandbox);
        request_finish(node, request);
    } else if (result->rv == ERR_IN_USE) {
        request_fail(node, request, ERR_BUSY); /* it was locked */
    } else if (result->rv != 0 || result->sandbox == NULL) {
        request_acknowledge(node, request, result);
    } else {
        sandboxes_wait(node, request, result->sandbox);
    }
}

static void sandboxes_stop(struct node *node, struct request *request)
{
    const struct command command = {
        .type = COMMAND_STOP, .request = request->id, .id = request->api.id};
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, request->api.id);

    /* After `not_found`, an adoption would bring the sandbox back. */
    if (postgres_is_held(node)) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    /* Afterwards nothing shows that the database had no part in it. */
    request->is_settled = !node->has_database && consensus_is_caught_up(node) &&
                          sandbox != NULL && !postgres_stores(sandbox) &&
                          sandbox->next == NULL;
    request_propose(node, request, &command, sandboxes_stopped);
}

void sandboxes_changed(struct node *node, struct request *request,
                       const struct command_result *result)
{
    if (result->rv == ERR_REFUSED) {
        request_refuse(node, request, "wrong_release");
    } else if (result->rv == ERR_NO_SPACE) {
        request_refuse(node, request, "too_many_policies");
    } else {
        request_acknowledge(node, request, result);
    }
}

/* A running sandbox usually needs no local record, and there may be a million.
 */
void sandboxes_free_idle_note(struct sandbox *sandbox)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;

    if (local != NULL && list_is_empty(&local->waiters) &&
        list_is_empty(&local->order_link) && list_is_empty(&local->pace_link) &&
        local->readoption == NULL && local->sealing_epoch == 0 &&
        local->seen_in == 0) {
        uint64_t balanced_ms = local->balanced_ms;
        uint64_t shed_ms = local->shed_ms;
        bool rests = shed_ms != 0 || local->has_bounced;

        sandbox_local_free(sandbox);
        /* These keep a hot sandbox from being passed from worker to worker, and
         * any sandbox from being sent to broken code again and again. */
        local = rests && sandbox->status == SANDBOX_RUNNING
                    ? sandbox_local(sandbox)
                    : NULL;
        if (local != NULL) {
            local->balanced_ms = balanced_ms;
            local->shed_ms = shed_ms;
        }
    }
}

enum outcome { OUTCOME_RUNS, OUTCOME_GONE, OUTCOME_FAILED };

static void finish_waiter(struct node *node, struct request *request,
                          const struct sandbox *sandbox, enum outcome outcome)
{
    bool is_stop = request->api.type == API_STOP_SANDBOX;
    struct buf *result = result_begin(node);

    if (is_stop) {
        results_put_ok(result);
    } else if (outcome == OUTCOME_RUNS) {
        results_put_ok_sandbox(result, sandbox);
    } else if (sandbox->reason.size > 0) {
        results_put_error_raw(result, "start_failed", sandbox->reason);
    } else {
        results_put_error_code(result, ERR_NOT_FOUND);
    }
    request_finish(node, request);
}

static void tell_waiters(struct node *node, struct sandbox *sandbox,
                         enum outcome outcome)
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
        if (request->api.type == API_STOP_SANDBOX && outcome != OUTCOME_GONE) {
            continue;
        }
        if (((request->api.type == API_RESTORE_COPY ||
              request->api.type == API_REVERT_STATE) &&
             sandbox->is_restoring) ||
            ((request->api.type == API_MOVE_SANDBOX ||
              request->api.type == API_WAKE) &&
             sandbox->is_moving)) {
            continue;
        }
        list_remove(item);
        finish_waiter(node, request, sandbox, outcome);
    }
}

/* Returns whether a create call can be answered now. */
static bool is_settled(const struct sandbox *sandbox)
{
    return sandbox->status == SANDBOX_RUNNING ||
           sandbox->status == SANDBOX_FAILED;
}

/* Answers for an existing sandbox. ensure_sandbox waits until it runs, whoever
 * created it. */
static void answer_existing(struct node *node, struct request *request,
                            struct sandbox *sandbox)
{
    if (request->api.type == API_CREATE_SANDBOX) {
        results_put_sandbox_exists(result_begin(node), sandbox);
        request_finish(node, request);
    } else if (sandbox->status == SANDBOX_STOPPING) {
        request_fail(node, request, ERR_BUSY);
    } else if (term_has(request->api.options, "isolation") &&
               !term_has(sandbox->options, "isolation")) {
        request_refuse(node, request, "not_isolated");
    } else if (sandbox->status == SANDBOX_SLEEPING) {
        sleeping_wake(node, request, sandbox);
    } else if (is_settled(sandbox)) {
        finish_waiter(node, request, sandbox,
                      sandbox->status == SANDBOX_RUNNING ? OUTCOME_RUNS
                                                         : OUTCOME_FAILED);
    } else {
        sandboxes_wait(node, request, sandbox);
    }
}

/* Anything but a plain wake is left to answer_existing(), after the LOAD. */
static bool ensure_evicted(struct node *node, struct request *request,
                           const struct entry *entry)
{
    return entry_sandbox(&node->machine.registry, entry).status ==
               SANDBOX_SLEEPING &&
           !term_has(request->api.options, "isolation") &&
           !mode_is_stopped_or_restoring(&node->machine) &&
           sleeping_wake_evicted(node, request, entry);
}

static void sandboxes_claimed(struct node *node, struct request *request,
                              const struct command_result *result)
{
    struct sandbox *sandbox = result->sandbox;

    if (result->rv == ERR_EXISTS && sandbox != NULL) {
        answer_existing(node, request, sandbox);
    } else if (result->rv == ERR_LIMIT) {
        request_refuse(node, request, "too_many_sandboxes");
    } else if (result->rv == ERR_BADARG) { /* under its enforced policy */
        request_badarg(node, request, "isolation");
    } else if (result->rv == ERR_EXISTS) {
        request_fail(node, request, ERR_BUSY);
    } else if (result->rv != 0) {
        request_fail(node, request, result->rv);
    } else if (sandbox == NULL) {
        /* It was removed since, whether it ran or not. */
        request_fail(node, request, ERR_NOT_FOUND);
    } else if (is_settled(sandbox)) {
        finish_waiter(node, request, sandbox,
                      sandbox->status == SANDBOX_RUNNING ? OUTCOME_RUNS
                                                         : OUTCOME_FAILED);
    } else {
        request->epoch = sandbox->epoch;
        sandboxes_wait(node, request, sandbox);
    }
}

static void on_event(struct node *node, const struct command_event *event)
{
    struct sandbox *sandbox = event->sandbox;

    /* Only the leader logs it; the others, and a replayed log, would repeat
     * it. */
    if (event->type == EVENT_START_FAILED && consensus_is_leader(node)) {
        failures_log(node, event);
    } else if (event->type == EVENT_UNPLACED && consensus_is_leader(node) &&
               node->command->type == COMMAND_TRIAL) {
        log_line(LOG_WARN, "sandbox_on_trial", "id=\"%s\" epoch=%llu",
                 sandboxes_label(sandbox).text,
                 (unsigned long long)sandbox->epoch);
    }

    if (event->is_woken || event->type == EVENT_STARTED) {
        sleeping_note_waking(sandbox, event->is_woken);
    }
    if (event->type == EVENT_STARTED) {
        scheduler_started(sandbox);
        tell_waiters(node, sandbox, OUTCOME_RUNS);
        sandboxes_free_idle_note(sandbox);
    } else if (event->type == EVENT_REMOVED) {
        tell_waiters(node, sandbox, OUTCOME_GONE);
        /* If the queue is full, the state stays until a sweep finds it. */
        if (!event->was_never_stored &&
            states_forget(node, sandbox->id, sandbox->epoch, event->index) !=
                0) {
            log_line(LOG_WARN, "state_left_behind", "epoch=%llu",
                     (unsigned long long)sandbox->epoch);
        }
        free_note(node, sandbox);
    } else if (event->type == EVENT_START_FAILED &&
               sandbox->status == SANDBOX_FAILED) {
        tell_waiters(node, sandbox, OUTCOME_FAILED);
    } else if (event->type == EVENT_START_FAILED) {
        failures_tell_waiters(node, sandbox);
    } else if (event->type == EVENT_EVICTED || event->type == EVENT_SPECIFIED) {
        free_note(node, event->evicted);
    } else if ((event->type == EVENT_UNLOCKED ||
                event->type == EVENT_CHANGED) &&
               sandbox->is_lock) {
        /* restore_copy waits for this. */
        tell_waiters(node, sandbox,
                     sandbox->status == SANDBOX_FAILED ? OUTCOME_FAILED
                                                       : OUTCOME_RUNS);
        sandboxes_free_idle_note(sandbox);
    } else if (event->type == EVENT_STAYING) {
        moving_stays(node, sandbox);
    } else if (event->type == EVENT_UNPLACED &&
               sandbox->status == SANDBOX_SLEEPING) {
        sleeping_begins(node, sandbox);
    }
}

const struct handler sandboxes_handlers[] = {
    {.type = API_CREATE_SANDBOX,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CLAIM,
     .lead = sandboxes_create,
     .at_read = sandboxes_create_at_read,
     .applied = sandboxes_claimed},
    {.type = API_ENSURE_SANDBOX,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_CLAIM,
     .lead = sandboxes_create,
     .lead_evicted = ensure_evicted,
     .at_read = sandboxes_create_at_read,
     .applied = sandboxes_claimed},
    {.type = API_STOP_SANDBOX,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_STOP,
     .lead = sandboxes_stop,
     .applied = sandboxes_stopped},
    {0},
};

static void open_sandboxes(struct node *node)
{
    list_init(&node->sandboxes->sleepers);
    map_init(&node->sandboxes->executions, node->settings->requests_max,
             rng_next(&node->rng));
}

static void close_sandboxes(struct node *node)
{
    map_close(&node->sandboxes->executions);
}

const struct part sandboxes_part = {
    .name = "sandboxes",
    .size = sizeof(struct sandboxes),
    .metrics = sandboxes_metrics,
    .place = offsetof(struct node, sandboxes),
    .handlers = PART_HANDLERS(
        sandboxes_handlers, names_handlers, lookup_handlers, execute_handlers,
        moving_handlers, policies_handlers, sleeping_handlers),
    .inbox = {[INBOX_RESULT] = execute_result},
    .open = open_sandboxes,
    .close = close_sandboxes,
    .tick = sleeping_tick,
    .event = on_event,
    .state_leaves = state_leaves};
