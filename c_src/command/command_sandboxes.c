/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes: at most one owner each, identified by an epoch that only grows.
 *
 *   CLAIM ──> STARTING ──STARTED──> RUNNING ──STOP──> STOPPING ──> removed
 *                ^ └──FAILED, lease ended──┐ └──STOPPED: normal──> removed
 *              PLACE                       v
 *                └────────────────────  UNPLACED ──STOP──> removed
 *
 * RETURN: the owner gives the sandbox back, which becomes UNPLACED at once.
 * One that moves (command_relocate.c) gets its next owner instead, and one that
 * falls asleep (command_sleep.c) gets none.
 *
 * After too many failed starts in a row: FAILED instead of UNPLACED, until a
 * RETRY. Since version 2 this applies only to a sandbox that has never run: one
 * that has run is needed, and the cause of its failure may pass. Since version
 * 6 a server gets calls before STARTED, so it also counts as having run if it
 * has a state, or if its first owner is lost (test/sim/models/early_answer.py).
 */
#include "base/ensure.h"
#include "base/err.h"
#include "cluster/worker_process.h"
#include "command/apply.h"
#include "command/backup_record.h"
#include "etf/term.h"
#include "registry/alarms.h"
#include "registry/conflict_copies.h"
#include "registry/custom.h"
#include "registry/iterator.h"
#include "registry/lost_states.h"
#include "registry/options.h"
#include "registry/outbox.h"
#include "registry/releases.h"
#include "registry/servers.h"
#include "registry/sleeping.h"
#include "registry/tables.h"

void apply_remove_sandbox(struct apply *apply, struct sandbox *sandbox)
{
    struct worker *owner = sandbox->worker;
    bool was_never_stored = apply_never_stored(apply, sandbox);

    apply_end_grant(apply, sandbox->epoch);
    if (sandbox->next != NULL) {
        /* Its number would be above the creation epoch of a successor. */
        apply_end_grant(apply, sandbox->next->number);
    }
    apply_forget_restore(apply, sandbox);
    apply_remove_entry(apply, sandbox);
    registry_take_sandbox(&apply->machine->registry, sandbox);
    apply->result->sandbox = NULL;
    apply->result->worker = owner;
    apply_emit_removed(apply, sandbox, owner, was_never_stored);
    registry_free_sandbox(sandbox);
}

static void note_early_run(struct apply *apply, struct sandbox *sandbox)
{
    if (apply_has_version(apply, COMMAND_VERSION_6) &&
        !COMMAND_IS_MUTATED(EARLY_RUN_LOST)) {
        registry_iterator_before_change(&apply->machine->registry,
                                        &sandbox->item);
        sandbox->has_run = true;
    }
}

void apply_lose_owner(struct apply *apply, struct sandbox *sandbox)
{
    struct worker *owner = sandbox->worker;

    if (sandbox->status == SANDBOX_STOPPING) {
        apply_remove_sandbox(apply, sandbox);
        return;
    }
    if (registry_serves_early(sandbox)) {
        note_early_run(apply, sandbox);
    }
    registry_unplace_sandbox(&apply->machine->registry, sandbox);
    apply_emit_sandbox(apply, EVENT_UNPLACED, sandbox, owner);
}

bool apply_amount_fits(uint32_t committed, uint32_t need, uint32_t capacity)
{
    /* Without a capacity the sum must still fit its type. */
    uint32_t limit = capacity == 0 ? UINT32_MAX : capacity;

    return committed <= limit && need <= limit - committed;
}

bool apply_worker_reads(const struct apply *apply, const struct worker *worker,
                        struct bytes options)
{
    if (!options_are_chained(options)) {
        return true;
    }
    if (apply_has_version(apply, COMMAND_VERSION_6) &&
        options_have_job_options(options) &&
        !worker_process_has_job_options(worker->process)) {
        return false;
    }
    if (apply_has_version(apply, COMMAND_VERSION_7) &&
        options_have_job_states(options) &&
        !worker_process_has_job_states(worker->process)) {
        return false;
    }
    return worker_process_reads_chains(worker->process) &&
           (!apply_has_version(apply, COMMAND_VERSION_5) ||
            !options_need_version_5(options) ||
            worker_process_repeats_timers(worker->process));
}

int apply_worker_takes(const struct apply *apply, const struct worker *worker,
                       const struct sandbox *sandbox)
{
    const struct registry *registry = &apply->machine->registry;
    const struct resources *need = &sandbox->need;
    bool has_room;

    if (worker->serves == SERVES_NONE) {
        return ERR_CLOSED;
    }
    if (!apply_worker_reads(apply, worker, sandbox->options)) {
        return ERR_UNSUPPORTED;
    }
    if (!releases_allow(registry, worker, sandbox)) {
        return ERR_REFUSED;
    }
    has_room =
        apply_amount_fits(worker->committed.cpu + worker->awaited.cpu,
                          need->cpu, worker->capacity.cpu) &&
        apply_amount_fits(worker->committed.memory + worker->awaited.memory,
                          need->memory, worker->capacity.memory) &&
        apply_amount_fits(worker->sandbox_count + worker->awaited_count, 1,
                          worker->sandboxes_max) &&
        custom_fits(registry, worker, sandbox->options, bytes_of(NULL, 0));
    return has_room ? 0 : ERR_NO_CAPACITY;
}

int apply_claim(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct sandbox values = {.id = command->id,
                             .spec = command->sandbox.spec,
                             .options = command->sandbox.options,
                             .created_epoch = apply->index,
                             .epoch = apply->index,
                             .need = command->sandbox.need,
                             .priority = command->sandbox.priority,
                             .replica_count = command->replica_count,
                             .replicas = command->replicas};
    struct sandbox *sandbox = registry_sandbox(registry, command->id);
    struct worker *worker;
    int rv;

    if (sandbox != NULL && !releases_has_ended(sandbox) &&
        !apply_is_unspecified(apply, sandbox)) {
        apply->result->sandbox = sandbox;
        return ERR_EXISTS;
    }
    worker = apply_leased_worker(apply);
    if (worker == NULL) {
        return ERR_CLOSED;
    }
    if (!apply_may_grant(apply)) {
        return ERR_BUSY;
    }
    if (worker->standing != WORKER_OPEN) {
        return ERR_CLOSED;
    }
    rv = apply_worker_takes(apply, worker, &values);
    if (rv != 0) {
        return rv;
    }
    if (sandbox != NULL && releases_has_ended(sandbox)) {
        apply_remove_sandbox(apply, sandbox);
        sandbox = NULL;
        if (!apply_may_grant(apply)) {
            return ERR_BUSY;
        }
    }
    rv = sandbox != NULL ? apply_specify(apply, values, worker, &sandbox)
                         : apply_add_sandbox(apply, &values, worker, &sandbox);
    if (rv != 0) {
        return rv;
    }
    apply->result->sandbox = sandbox;
    troubles_start(apply, sandbox);
    apply_emit_sandbox(apply, EVENT_CLAIMED, sandbox, worker);
    return 0;
}

int apply_place(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, command->id);
    struct worker *worker;
    int rv;

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if (sandbox->epoch != command->epoch ||
        sandbox->status != SANDBOX_UNPLACED) {
        return ERR_STALE_EPOCH;
    }
    if (sandbox->epoch == apply->index) {
        return ERR_BUSY;
    }
    worker = apply_leased_worker(apply);
    if (worker == NULL) {
        return ERR_CLOSED;
    }
    /* An available one may run there still. */
    if (worker->standing != WORKER_OPEN && sandbox->mode == SANDBOX_STRONG) {
        return ERR_CLOSED;
    }
    rv = apply_worker_takes(apply, worker, sandbox);
    if (rv != 0) {
        return rv;
    }
    registry_place_sandbox(registry, sandbox, worker, apply->index);
    troubles_start(apply, sandbox);
    apply_emit_sandbox(apply, EVENT_CLAIMED, sandbox, worker);
    return 0;
}

/* Finds the sandbox of an agent's report, if the agent owns it: 0,
 * ERR_NOT_FOUND, ERR_STALE_EPOCH. */
static int find_owned(struct apply *apply, struct sandbox **ret_sandbox)
{
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if ((sandbox->epoch != apply->command->epoch &&
         !COMMAND_IS_MUTATED(STALE_REPORT)) ||
        sandbox->worker == NULL) {
        return ERR_STALE_EPOCH;
    }
    *ret_sandbox = sandbox;
    return 0;
}

int apply_started(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = NULL;
    int rv = find_owned(apply, &sandbox);

    if (rv != 0) {
        return rv;
    }
    if (sandbox->status == SANDBOX_STOPPING ||
        (sandbox->status == SANDBOX_RUNNING &&
         bytes_equal(sandbox->pid, command->report.pid))) {
        return 0;
    }
    /* Another pid under the same epoch: the worker has restarted it. */
    if (sandbox->status == SANDBOX_RUNNING) {
        rv = troubles_crash(apply, sandbox, true);
    }
    rv = rv == 0 ? registry_run_sandbox(registry, sandbox, command->report.pid)
                 : rv;
    if (rv != 0) {
        return rv;
    }
    troubles_start(apply, sandbox);
    rv = registry_put_failures(registry, sandbox, 0, bytes_of(NULL, 0));
    ensure(rv == 0); /* clearing allocates nothing */
    sandbox->has_run = apply_has_version(apply, COMMAND_VERSION_2);
    apply_emit_sandbox(apply, EVENT_STARTED, sandbox, sandbox->worker);
    return 0;
}

/* Returns whether a sandbox has run, since version 2. For older sandboxes this
 * was not noted, so they count as having run, unless they are known not to
 * have. */
static bool has_run(const struct apply *apply, const struct sandbox *sandbox)
{
    return apply_has_version(apply, COMMAND_VERSION_2) &&
           (sandbox->has_run ||
            (sandbox->created_epoch <= apply->machine->raised_epoch &&
             !sandbox->never_ran));
}

/* Notes that the first start of a sandbox failed. Under its first epoch it is
 * started once. */
static void note_first_start(const struct apply *apply, struct sandbox *sandbox)
{
    sandbox->never_ran |= apply_has_version(apply, COMMAND_VERSION_2) &&
                          sandbox->status == SANDBOX_STARTING &&
                          sandbox->epoch == sandbox->created_epoch;
}

bool apply_is_halt(const struct apply *apply, struct bytes reason)
{
    struct etf_reader reader = etf_reader_of(reason);

    return apply_has_version(apply, COMMAND_VERSION_4) &&
           etf_read_tuple_of(&reader, 2) == 0 &&
           etf_take_atom(&reader, "quorate_halt");
}

static bool has_lost_state(const struct sandbox *sandbox)
{
    return sandbox->status == SANDBOX_STARTING &&
           (sandbox->has_state ||
            database_is_among(sandbox->replicas, sandbox->replica_count)) &&
           term_is(sandbox->reason, "state_lost");
}

/* Handles a failed start: the sandbox tries another worker, unless it has
 * failed too often. */
static int start_failed(struct apply *apply, struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;
    struct worker *owner = sandbox->worker;
    uint32_t failures = sandbox->failures + 1U;
    bool is_lost;
    int rv = registry_put_failures(
        registry, sandbox,
        (uint8_t)(failures < UINT8_MAX ? failures : UINT8_MAX),
        apply->command->report.reason);

    rv = rv == 0 ? troubles_crash(apply, sandbox, false) : rv;
    if (rv != 0) {
        return rv;
    }
    note_first_start(apply, sandbox);
    is_lost = has_lost_state(sandbox);
    if (is_lost) {
        /* From here on its status records the loss (registry/lost_states.h).
         * RETRY starts it like a new sandbox, without a state. */
        sandbox->has_run = false;
        sandbox->has_state = false;
    }
    if (apply_is_halt(apply, sandbox->reason) || is_lost ||
        (sandbox->failures >= COMMAND_START_FAILURES_MAX &&
         !has_run(apply, sandbox))) {
        apply_forget_restore(apply, sandbox);
        registry_fail_sandbox(registry, sandbox);
    } else {
        registry_unplace_sandbox(registry, sandbox);
    }
    apply->result->worker = owner;
    apply_emit_sandbox(apply, EVENT_START_FAILED, sandbox, owner);
    return 0;
}

int apply_failed(struct apply *apply)
{
    struct sandbox *sandbox = NULL;
    int rv = find_owned(apply, &sandbox);

    if (rv != 0) {
        return rv;
    }
    if (sandbox->status == SANDBOX_STOPPING) {
        apply_remove_sandbox(apply, sandbox);
        return 0;
    }
    /* A halt ends a move. A restore starts even a halted sandbox. */
    if (sandbox->is_moving &&
        !apply_is_halt(apply, apply->command->report.reason)) {
        apply_pass_on(apply, sandbox);
        return 0;
    }
    if (registry_must_yield(&apply->machine->registry, sandbox)) {
        apply_lose_owner(apply, sandbox);
        return 0;
    }
    return start_failed(apply, sandbox);
}

int apply_stop(struct apply *apply)
{
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);

    if (sandbox == NULL) {
        return apply_erase_kept(apply, apply->command->id);
    }
    if (sandbox->status == SANDBOX_LOCKED && !lock_only_restores(sandbox)) {
        return ERR_IN_USE;
    }
    if (sandbox->worker == NULL) {
        apply_remove_sandbox(apply, sandbox);
        return 0;
    }
    apply->result->sandbox = sandbox;
    if (sandbox->status != SANDBOX_STOPPING) {
        registry_stop_sandbox(&apply->machine->registry, sandbox);
        apply_emit_sandbox(apply, EVENT_STOPPING, sandbox, sandbox->worker);
    }
    return 0;
}

/* Returns whether a supervisor considers this end normal: `normal`, `shutdown`,
 * `{shutdown, _}`. */
static bool reason_is_normal(struct bytes reason)
{
    struct etf_reader reader = etf_reader_of(reason);
    uint32_t arity;

    if (etf_read_tuple(&reader, &arity) == 0) {
        return arity == 2 && etf_take_atom(&reader, "shutdown");
    }
    return etf_take_atom(&reader, "normal") ||
           etf_take_atom(&reader, "shutdown");
}

int apply_stopped(struct apply *apply)
{
    struct sandbox *sandbox = NULL;
    int rv = find_owned(apply, &sandbox);

    if (rv != 0) {
        return rv;
    }
    if (sandbox->status != SANDBOX_STOPPING &&
        registry_must_yield(&apply->machine->registry, sandbox)) {
        apply_lose_owner(apply, sandbox); /* for whatever reason */
        return 0;
    }
    if (sandbox->status != SANDBOX_STOPPING &&
        reason_is_normal(apply->command->report.reason) &&
        apply_keeps_ended(apply, sandbox)) {
        return apply_keep_ended(apply, sandbox);
    }
    if (sandbox->status == SANDBOX_STOPPING ||
        reason_is_normal(apply->command->report.reason)) {
        apply_remove_sandbox(apply, sandbox);
        return 0;
    }
    if (sandbox->is_moving) {
        apply_pass_on(apply, sandbox);
        return 0;
    }
    return start_failed(apply, sandbox);
}

/* From now on, replicas without its state have lost that state. A database has
 * its own proof: see `must_have_row`. Since version 7 a restore reports its
 * states too, which have no owner, and since version 8 a lock does. */
int apply_saved(struct apply *apply)
{
    struct sandbox *sandbox = NULL;
    int rv = find_owned(apply, &sandbox);

    if (rv == ERR_STALE_EPOCH && apply_has_version(apply, COMMAND_VERSION_7) &&
        apply->result->sandbox->epoch == apply->command->epoch &&
        (backup_is_importing(apply->result->sandbox) ||
         (apply->result->sandbox->is_lock &&
          apply->result->sandbox->status != SANDBOX_FAILED))) {
        sandbox = apply->result->sandbox;
    } else if (rv != 0) {
        return rv;
    }
    registry_iterator_before_change(&apply->machine->registry, &sandbox->item);
    sandbox->has_state =
        !database_is_among(sandbox->replicas, sandbox->replica_count);
    if (sandbox->is_lock ||
        (sandbox->has_state && registry_module_of(sandbox).size > 0)) {
        note_early_run(apply, sandbox);
    }
    return 0;
}

int apply_return(struct apply *apply)
{
    struct sandbox *sandbox = NULL;
    struct worker *owner;
    uint64_t alarm_ms = 0;
    int rv = find_owned(apply, &sandbox);

    if (rv != 0) {
        return rv;
    }
    if (sandbox->status == SANDBOX_STOPPING) {
        apply_remove_sandbox(apply, sandbox);
        return 0;
    }
    /* With another reason it may lack its last state, or an answer. */
    if (apply_goes_to_sleep(apply, sandbox) &&
        reason_is_normal(apply->command->report.reason) &&
        (!sandbox->has_timers || apply_read_alarm(apply, &alarm_ms))) {
        apply_fall_asleep(apply, sandbox);
        return alarm_ms == 0 ? 0
                             : registry_set_alarm(&apply->machine->registry,
                                                  sandbox, alarm_ms);
    }
    rv = apply_keep_pinned(apply, sandbox);
    if (rv != 0) {
        return rv;
    }
    if (sandbox->is_moving) {
        apply_pass_on(apply, sandbox);
        return 0;
    }
    /* The reason is for people; this is not a failure. */
    rv =
        registry_put_failures(&apply->machine->registry, sandbox,
                              sandbox->failures, apply->command->report.reason);
    if (rv != 0) {
        return rv;
    }
    note_first_start(apply, sandbox);
    owner = sandbox->worker;
    registry_unplace_sandbox(&apply->machine->registry, sandbox);
    apply->result->worker = owner;
    apply_emit_returned(apply, sandbox, owner);
    return 0;
}

int apply_give_up(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, command->id);

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if (sandbox->epoch != command->epoch ||
        sandbox->status != SANDBOX_UNPLACED || has_run(apply, sandbox)) {
        return ERR_STALE_EPOCH;
    }
    apply_forget_restore(apply, sandbox);
    registry_fail_sandbox(registry, sandbox);
    apply_emit_sandbox(apply, EVENT_START_FAILED, sandbox, NULL);
    return 0;
}

static void start_again(struct apply *apply, struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;
    bool is_paused = sandbox->status == SANDBOX_UNPLACED &&
                     sandbox->failures != 0 &&
                     apply_has_version(apply, COMMAND_VERSION_2);
    int rv;

    if (sandbox->is_lock) {
        apply_retry_lock(apply, sandbox);
        return;
    }
    if (sandbox->status == SANDBOX_SLEEPING) {
        registry_wake(registry, sandbox);
        apply_emit_sandbox(apply, EVENT_UNPLACED, sandbox, NULL);
        return;
    }
    if ((sandbox->status != SANDBOX_FAILED && !is_paused) ||
        backup_is_importing(sandbox) || apply_is_unspecified(apply, sandbox)) {
        return; /* it runs, or is about to */
    }
    rv = registry_put_failures(registry, sandbox, 0, bytes_of(NULL, 0));
    ensure(rv == 0); /* clearing allocates nothing */
    troubles_retry(apply, sandbox);
    if (sandbox->status == SANDBOX_FAILED) {
        registry_revive_sandbox(registry, sandbox);
    }
    apply_emit_sandbox(apply, EVENT_UNPLACED, sandbox, NULL);
}

/* Only RETRY accepts the loss of a state. After a new specification, a restore
 * or a rollback, the next start needs a state again. */
void apply_try_again(struct apply *apply, struct sandbox *sandbox)
{
    if (apply_has_version(apply, COMMAND_VERSION_7) &&
        lost_state_is_recorded(sandbox)) {
        registry_iterator_before_change(&apply->machine->registry,
                                        &sandbox->item);
        sandbox->has_state = true;
    }
    start_again(apply, sandbox);
}

int apply_retry(struct apply *apply)
{
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    start_again(apply, sandbox);
    return 0;
}
