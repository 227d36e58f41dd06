/* SPDX-License-Identifier: Apache-2.0
 * Recovery after the loss of a majority: one member continues alone. It doesn't
 * know all grants of the others, so all earlier grants become void, and later
 * epochs are greater than any of them.
 *
 *   RECOVER ──> nobody has a lease, none is granted ──RESUME──> as usual
 *
 * The leader proposes RESUME once every lease that the lost members may have
 * renewed has expired. Locks wait longer (command_lock_restores.c). */
#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "registry/alarms.h"
#include "registry/iterator.h"
#include "registry/lost_states.h"
#include "registry/options.h"
#include "registry/outbox.h"
#include "registry/records.h"
#include "registry/sleeping.h"
#include "registry/tables.h"

/* The remaining replica may have other timers than the alarm says. Since
 * version 6 the leader reads them (node/backups/alarms.c); before, the sandbox
 * wakes. */
static int doubt_alarm(struct apply *apply, struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;

    if (!apply_has_version(apply, COMMAND_VERSION_6) ||
        sandbox->replica_count == 0) {
        registry_wake(registry, sandbox);
        return 0;
    }
    registry_iterator_before_change(registry, &sandbox->item);
    alarms_forget(registry, sandbox);
    return registry_set_alarm(registry, sandbox, ALARM_UNREAD);
}

/* A sandbox whose state is lost, which `rv` says by ERR_NOT_FOUND, must not
 * restart as if it never had one. */
static int adopt(struct apply *apply, struct sandbox *sandbox, int rv)
{
    struct registry *registry = &apply->machine->registry;

    if (sandbox->is_lock && (rv == 0 || rv == ERR_NOT_FOUND)) {
        return apply_recover_lock(apply, sandbox, rv == ERR_NOT_FOUND);
    }
    if (sandbox->status == SANDBOX_SLEEPING && rv == 0 && sandbox->has_timers) {
        return doubt_alarm(apply, sandbox);
    }
    if (sandbox->status == SANDBOX_SLEEPING && rv == ERR_NOT_FOUND) {
        registry_wake(registry, sandbox);
    }
    if (rv != ERR_NOT_FOUND || sandbox->status != SANDBOX_UNPLACED) {
        return rv == ERR_NOT_FOUND ? 0 : rv;
    }
    rv = registry_put_failures(registry, sandbox, sandbox->failures,
                               lost_state_reason());
    if (rv == 0) {
        sandbox->has_state = false;
        apply_forget_restore(apply, sandbox);
        registry_fail_sandbox(registry, sandbox);
        apply_emit_sandbox(apply, EVENT_START_FAILED, sandbox, NULL);
    }
    return rv;
}

/* Options that are too long for the mark must not prevent the recovery. */
static int hold_work(struct apply *apply, struct sandbox *sandbox,
                     uint64_t epoch)
{
    const struct resources need = sandbox->need;
    struct buf marked;
    int rv;

    buf_init(&marked, REGISTRY_OPTIONS_SIZE_MAX);
    rv = outbox_add_hold(
        sandbox->options,
        (struct outbox_hold){.kind = OUTBOX_RECOVERY, .number = epoch},
        &marked);
    if (rv == 0) {
        rv = registry_change_options(&apply->machine->registry, sandbox,
                                     buf_bytes(&marked), &need,
                                     sandbox->priority);
    }
    buf_close(&marked);
    return rv == ERR_LIMIT ? 0 : rv;
}

int apply_recover_loaded(struct apply *apply, bool is_lost, uint64_t epoch)
{
    struct sandbox *sandbox = apply->result->sandbox;
    int rv = adopt(apply, sandbox, is_lost ? ERR_NOT_FOUND : 0);

    if (rv == 0 && options_have_outbox(sandbox->options)) {
        rv = hold_work(apply, sandbox, epoch);
    }
    if (rv == 0 && sandbox->status == SANDBOX_UNPLACED) {
        apply_emit_woken(apply, sandbox);
    }
    return rv;
}

/* Gives the sandboxes to the remaining member. They go by id, so that those
 * that wake are queued in the same order on all members. */
static int adopt_all(struct apply *apply)
{
    const struct registry *registry = &apply->machine->registry;
    const struct sandbox *next =
        records_from(registry, RECORDS_ALL, bytes_of(NULL, 0));
    int rv = 0;

    while (rv == 0 && next != NULL) {
        struct sandbox *sandbox = registry_sandbox(registry, next->id);

        ensure(sandbox != NULL);
        next = records_after(registry, RECORDS_ALL, sandbox->id);
        rv = adopt(apply, sandbox,
                   apply_recover_replica_set(apply, sandbox->id));
        if (rv == 0 && apply_has_version(apply, COMMAND_VERSION_5) &&
            options_have_outbox(sandbox->options)) {
            rv = hold_work(apply, sandbox, apply->index);
        }
    }
    return rv;
}

static void forget_others(struct apply *apply)
{
    struct directory *directory = &apply->machine->directory;

    for (uint32_t i = directory->count; i > 0; i--) {
        uint64_t id = directory->entries[i - 1].id;

        sessions_drop(&apply->machine->sessions, id);
        if (id != apply->command->recovery.member) {
            ensure(directory_drop(directory, id));
        }
    }
    directory->index = apply->index;
    apply_emit_members(apply);
}

/* The last entries of a survivor may not be those that the cluster committed.
 */
enum { UNCOMMITTED_MAX = 10000 };

int apply_recover(struct apply *apply)
{
    struct command_machine *machine = apply->machine;
    const struct command *command = apply->command;
    uint32_t work = COMMAND_WORK_ALL;
    struct apply at_once = *apply; /* no other work is waiting */
    struct worker *worker;
    int rv;

    if (command->recovery.jump > COMMAND_EPOCH_MAX ||
        apply->index > COMMAND_EPOCH_MAX - command->recovery.jump) {
        return ERR_LIMIT;
    }
    at_once.work = &work;
    while ((worker = apply_next_leased(&machine->registry, NULL)) != NULL) {
        ensure(apply_end_lease(&at_once, worker));
    }
    apply_recover_ephemeral_locks(apply);
    rv = adopt_all(apply);
    rv = rv == 0 ? apply_recover_copies(apply) : rv;
    rv = rv == 0 ? apply_recover_evicted(apply) : rv;
    if (rv != 0) {
        return rv;
    }
    forget_others(apply);
    takeover_close(&machine->takeover);
    machine->epoch_base += command->recovery.jump;
    machine->held_epoch = apply->index;
    if (apply_has_version(apply, COMMAND_VERSION_8)) {
        machine->locks_paused_epoch = apply->index;
    }
    if (machine->database.key != 0) {
        /* The database then refuses the lost members. */
        machine->database.generation = apply->index + command->recovery.jump;
        machine->database.beat = 0;
        /* It may have sandboxes that this log has missed. */
        if (apply_has_version(apply, COMMAND_VERSION_6) &&
            machine->database.missed_from == 0) {
            machine->database.missed_from =
                u64_minus(apply->index, UNCOMMITTED_MAX) + 1;
        }
    }
    return 0;
}

int apply_resume(struct apply *apply)
{
    struct command_machine *machine = apply->machine;

    if (machine->held_epoch == 0 ||
        machine->held_epoch != apply->command->epoch) {
        return ERR_STALE_EPOCH;
    }
    machine->held_epoch = 0;
    return apply_fence_holders(apply);
}
