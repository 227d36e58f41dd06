/* SPDX-License-Identifier: Apache-2.0
 * Locks (registry/locks.h), since version 8. The log has their beginnings and
 * ends. It knows nothing of their times, which the leader keeps
 * (registry/lock_deadlines.h).
 *
 *   LOCK ──> LOCKED ──UNLOCK──> SLEEPING ──STOP──> removed
 *             ^ │                │  ^
 *             │ └─UNLOCK: lost─> │ FAILED: RETRY
 *             └──────LOCK────────┘
 *
 *   LOCK_EPHEMERAL of an absent id ──> LOCKED ──UNLOCK──> removed  (version 9)
 *
 * A write without an epoch takes a short lock too. It is refused once the id
 * was acquired, because between two holders the state is still theirs. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "command/backup_record.h"
#include "command/modes.h"
#include "registry/iterator.h"
#include "registry/kept_states.h"
#include "registry/locks.h"
#include "registry/lost_states.h"
#include "registry/options.h"
#include "registry/sleeping.h"
#include "registry/tables.h"

/* Any other command could give the record to a worker. */
bool apply_misuses_lock(const struct apply *apply)
{
    static const bool is_allowed[COMMAND_TYPES_END] = {
        [COMMAND_LOCK] = true,
        [COMMAND_LOCK_EPHEMERAL] = true,
        [COMMAND_UNLOCK] = true,
        [COMMAND_SAVED] = true,
        [COMMAND_STOP] = true,
        [COMMAND_RETRY] = true,
        [COMMAND_MOVE] = true,
        [COMMAND_MOVED] = true,
        [COMMAND_LOAD] = true,
        [COMMAND_BRING] = true,
        [COMMAND_IMPORT] = true,
        [COMMAND_IMPORTED] = true,
        [COMMAND_KEEP] = true,
        [COMMAND_RESTORE] = true,
        [COMMAND_RESTORED] = true,
        [COMMAND_DISCARD] = true,
        [COMMAND_DISCARD_ALL] = true,
        [COMMAND_REMOVE_POLICY] = true,
        /* Late reports about an earlier sandbox of this id. They find no owner,
         * and are refused as stale. */
        [COMMAND_STARTED] = true,
        [COMMAND_FAILED] = true,
        [COMMAND_STOPPED] = true,
        [COMMAND_RETURN] = true};
    const struct registry *registry = &apply->machine->registry;
    const struct command *command = apply->command;
    const struct sandbox *sandbox;

    if (registry->lock_record_count == 0 || is_allowed[command->type] ||
        command->id.size == 0) {
        return false;
    }
    sandbox = registry_sandbox(registry, command->id);
    return sandbox != NULL && sandbox->is_lock;
}

bool apply_knows_options(const struct apply *apply, struct bytes options)
{
    return apply_has_version(apply, COMMAND_VERSION_8) ||
           !options_are_of_lock(options);
}

static int check_record(const struct sandbox *sandbox, bool is_acquisition)
{
    /* Nothing says whose state this was, as for create_sandbox. */
    if (kept_is_adopted(sandbox) && is_acquisition) {
        return sandbox->next == NULL ? 0 : ERR_BUSY;
    }
    if (lost_state_is_placeholder(sandbox)) {
        return ERR_STATE_LOST;
    }
    if (!sandbox->is_lock) {
        return is_acquisition ? ERR_EXISTS : ERR_FORBIDDEN;
    }
    if (!is_acquisition && lock_option_of(sandbox->options).was_acquired) {
        return ERR_FORBIDDEN;
    }
    if (sandbox->status == SANDBOX_FAILED) {
        return backup_is_importing(sandbox) ? ERR_BUSY : ERR_STATE_LOST;
    }
    return sandbox->status == SANDBOX_LOCKED ? ERR_IN_USE : 0;
}

int command_check_lock(const struct command_machine *machine, struct bytes id,
                       bool is_acquisition)
{
    const struct registry *registry = &machine->registry;
    const struct sandbox *sandbox = registry_sandbox(registry, id);
    struct bytes policy;
    int rv = 0;

    if (sandbox != NULL) {
        rv = check_record(sandbox, is_acquisition);
    } else if (registry_id_is_reserved(id) ||
               enforced_find(&machine->enforced, id, &policy)) {
        rv = ERR_BADARG;
    } else if (registry->sandboxes.count >= REGISTRY_SANDBOXES_MAX) {
        rv = ERR_LIMIT;
    }
    if (rv != 0) {
        return rv;
    }
    if (machine->locks_paused_epoch != 0) {
        return ERR_CLOSED;
    }
    if (machine->held_epoch != 0) {
        return ERR_BUSY;
    }
    return registry->locks.count >= LOCKS_HELD_MAX ? ERR_LIMIT : 0;
}

/* Adds the record of the command's id, as FAILED. It replaces the record of an
 * adopted state (registry/kept_states.h). */
static int add_record(struct apply *apply, struct bytes options,
                      struct sandbox **ret_sandbox)
{
    const struct command *command = apply->command;
    const struct sandbox values = {.id = command->id,
                                   .spec = lock_spec(),
                                   .options = options,
                                   .created_epoch = apply->index,
                                   .epoch = apply->index,
                                   .replica_count = command->replica_count,
                                   .replicas = command->replicas};
    int rv = *ret_sandbox == NULL
                 ? apply_add_sandbox(apply, &values, NULL, ret_sandbox)
                 : apply_specify(apply, values, NULL, ret_sandbox);

    if (rv == 0) {
        registry_fail_sandbox(&apply->machine->registry, *ret_sandbox);
    }
    return rv;
}

/* Gives `*sandbox` this option, or a new record if it isn't that of a lock. */
static int put_option(struct apply *apply, struct sandbox **sandbox,
                      const struct lock_option *option, uint8_t rf)
{
    bool is_new = *sandbox == NULL || !(*sandbox)->is_lock;
    struct bytes present = is_new ? bytes_of(NULL, 0) : (*sandbox)->options;
    struct buf options;
    int rv;

    buf_init(&options, REGISTRY_OPTIONS_SIZE_MAX);
    rv = lock_put_options(present, option, rf, &options);
    if (rv == 0 && is_new) {
        rv = add_record(apply, buf_bytes(&options), sandbox);
    } else if (rv == 0 && !bytes_equal(buf_bytes(&options), present)) {
        const struct resources need = (*sandbox)->need;

        rv = registry_change_options(&apply->machine->registry, *sandbox,
                                     buf_bytes(&options), &need,
                                     (*sandbox)->priority);
    }
    buf_close(&options);
    return rv;
}

/* Locks `sandbox`, or a new record if that is NULL. */
static int lock(struct apply *apply, struct sandbox *sandbox,
                const struct lock_option *option, uint8_t rf)
{
    struct registry *registry = &apply->machine->registry;
    int rv = put_option(apply, &sandbox, option, rf);

    rv = rv == 0 ? registry_take_lock(registry, sandbox, apply->index) : rv;
    if (rv == 0) {
        apply->result->sandbox = sandbox;
        apply_emit_sandbox(apply, EVENT_LOCKED, sandbox, NULL);
    }
    return rv;
}

static int grant(struct apply *apply, bool is_ephemeral)
{
    const struct command *command = apply->command;
    const struct lock_option option = {.ttl_ms = command->lock.ttl_ms,
                                       .holder = command->lock.holder,
                                       .was_acquired =
                                           command->lock.is_acquisition != 0,
                                       .is_ephemeral = is_ephemeral};
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, command->id);
    int rv =
        command_check_lock(apply->machine, command->id, option.was_acquired);

    if (rv != 0) {
        return rv;
    }
    if (option.holder.size > 0 && !backup_is_term(option.holder, 0)) {
        return ERR_BADARG;
    }
    if (!apply_may_grant(apply) ||
        (sandbox != NULL && sandbox->epoch == apply->index)) {
        return ERR_BUSY;
    }
    return lock(apply, sandbox, &option, command->lock.rf);
}

int apply_lock(struct apply *apply)
{
    return grant(apply, false);
}

/* If the id may have a state, removing its record would delete that. */
int apply_lock_ephemeral(struct apply *apply)
{
    const struct command *command = apply->command;

    if (command->lock.is_acquisition == 0) {
        return ERR_BADARG;
    }
    return grant(apply,
                 registry_presence(&apply->machine->registry, command->id,
                                   command->checked) == PRESENCE_ABSENT);
}

int apply_lock_for_nobody(struct apply *apply, struct sandbox *sandbox)
{
    struct lock_option option = lock_option_of(sandbox->options);

    option.holder = lock_stand_in(true);
    return apply_take_lock(apply, sandbox, &option);
}

/* A record that has a state, or is about to get one, stops being ephemeral.
 * Before version 9 a restore or a merge drops the mark, as older members do. */
int apply_take_lock(struct apply *apply, struct sandbox *sandbox,
                    const struct lock_option *option)
{
    struct lock_option taken = *option;

    ensure(sandbox->is_lock);
    if (sandbox->has_state || sandbox->is_restoring ||
        !apply_has_version(apply, COMMAND_VERSION_9)) {
        taken.is_ephemeral = false;
    }
    return lock(apply, sandbox, &taken, 0);
}

/* A merge or a final backup seals all records. If the cluster continues
 * afterwards, its locks get new epochs. */
bool apply_never_stored(const struct apply *apply,
                        const struct sandbox *sandbox)
{
    return lock_is_ephemeral(sandbox) &&
           sandbox->epoch == sandbox->created_epoch &&
           sandbox->replica_set == 0 && sandbox->next == NULL &&
           mode_may_place(apply->machine);
}

bool command_may_unlock(const struct command_machine *machine,
                        const struct sandbox *sandbox)
{
    return (!mode_is_merging(machine) && !mode_is_restoring(machine)) ||
           !lock_is_ephemeral(sandbox);
}

void apply_end_lock(struct apply *apply, struct sandbox *sandbox)
{
    registry_end_lock(&apply->machine->registry, sandbox);
    registry_sleep_imported(&apply->machine->registry, sandbox);
    apply_emit_sandbox(apply, EVENT_UNLOCKED, sandbox, NULL);
}

int apply_release_lock(struct apply *apply, struct sandbox *sandbox)
{
    struct lock_option option;

    if (lock_is_ephemeral(sandbox)) {
        ensure(!sandbox->is_restoring);
        apply_remove_sandbox(apply, sandbox);
        return 0;
    }
    if (!sandbox->is_restoring) {
        apply_end_lock(apply, sandbox);
        return 0;
    }
    option = lock_option_of(sandbox->options);
    option.holder = lock_stand_in(false);
    return put_option(apply, &sandbox, &option, 0);
}

int apply_lose_lock_state(struct apply *apply, struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;
    int rv = sandbox->status == SANDBOX_SLEEPING
                 ? registry_take_lock(registry, sandbox, sandbox->epoch)
                 : 0;

    rv = rv == 0
             ? registry_put_failures(registry, sandbox, 1, lost_state_reason())
             : rv;
    if (rv == 0) {
        /* From here on its status records the loss (registry/lost_states.h). */
        sandbox->has_run = false;
        sandbox->has_state = false;
        apply_forget_restore(apply, sandbox);
        registry_end_lock(registry, sandbox);
        apply_emit_sandbox(apply, EVENT_UNLOCKED, sandbox, NULL);
    }
    return rv;
}

int apply_unlock(struct apply *apply)
{
    const struct command *command = apply->command;
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, command->id);

    if (sandbox == NULL || !sandbox->is_lock ||
        sandbox->epoch != command->epoch || sandbox->status == SANDBOX_FAILED) {
        return 0; /* it has ended already */
    }
    if (command->lock.is_lost != 0) {
        return apply_lose_lock_state(apply, sandbox);
    }
    if (!command_may_unlock(apply->machine, sandbox)) {
        return ERR_BUSY;
    }
    return sandbox->status == SANDBOX_LOCKED
               ? apply_release_lock(apply, sandbox)
               : 0;
}

/* The next holder begins without a state. */
void apply_retry_lock(struct apply *apply, struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;

    if (sandbox->status == SANDBOX_FAILED && !backup_is_importing(sandbox)) {
        int rv = registry_put_failures(registry, sandbox, 0, bytes_of(NULL, 0));

        ensure(rv == 0); /* clearing allocates nothing */
        registry_sleep_imported(registry, sandbox);
        apply_emit_sandbox(apply, EVENT_UNLOCKED, sandbox, NULL);
    }
}
