/* SPDX-License-Identifier: Apache-2.0
 * Locks (command_locks.c) that get a state or a past from elsewhere: by a
 * merge, from a conflict copy, or in a recovery.
 *
 * No worker writes the state of a conflict copy for a lock, so the leader does
 * (node/locks/restoring.c). The record stays locked meanwhile, under an epoch
 * that no holder has. Its `holder` says how that lock ends:
 *
 *   nobody    a holder elsewhere may rely on it, so it lasts for its `ttl`
 *   restore   it ends with RESTORED
 *
 * A recovery can't know which locks the lost members have granted. It ends all
 * locks, and refuses LOCK until RESUME_LOCKS, which the leader proposes once
 * the longest `ttl` has passed. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/numbers.h"
#include "command/apply.h"
#include "command/backup_record.h"
#include "registry/conflict_copies.h"
#include "registry/iterator.h"
#include "registry/locks.h"
#include "registry/lost_states.h"
#include "registry/records.h"
#include "registry/tables.h"

/* Locks a record under the entry's epoch, whatever its status. That fences its
 * present holder. */
static int lock_anew(struct apply *apply, struct sandbox *sandbox,
                     struct lock_option option, bool is_held)
{
    if (sandbox->status == SANDBOX_LOCKED) {
        apply_end_lock(apply, sandbox);
    }
    option.holder = lock_stand_in(is_held);
    return apply_take_lock(apply, sandbox, &option);
}

/* --- Merges --------------------------------------------------------------- */

int apply_settle_new_lock(struct apply *apply, struct sandbox *sandbox,
                          struct copy *copy)
{
    struct registry *registry = &apply->machine->registry;
    const struct lock_option option = lock_option_of(sandbox->options);
    bool is_held = bytes_equal(option.holder, lock_stand_in(true));
    int rv;

    registry_fail_sandbox(registry, sandbox);
    if (sandbox->has_run) {
        registry_restore_from(registry, sandbox, copy, COPY_TAKE);
    } else {
        apply_drop_copy(apply, copy);
    }
    rv = lock_anew(apply, sandbox, option, is_held);
    if (rv == 0 && !is_held && !sandbox->is_restoring) {
        apply_end_lock(apply, sandbox);
    }
    return rv;
}

/* The new lock lasts until the locks of both holders have expired. The holder
 * here must lose its lock too, because outside systems may have seen the
 * source's epoch, and refuse all below it. */
int apply_settle_same_lock(struct apply *apply, struct sandbox *sandbox,
                           const struct merge_sandbox *received,
                           struct copy *copy)
{
    const struct lock_option theirs = lock_option_of(received->options);
    struct lock_option option = lock_option_of(sandbox->options);
    bool is_held = lock_is_held(sandbox);
    int rv;

    if (!received->has_run) {
        apply_drop_copy(apply, copy);
    }
    if (sandbox->status == SANDBOX_FAILED) {
        return 0; /* only a person makes it usable, and can restore the copy */
    }
    if (bytes_equal(theirs.holder, lock_stand_in(true))) {
        option.ttl_ms =
            (uint32_t)u64_max(is_held ? option.ttl_ms : 0, theirs.ttl_ms);
        is_held = true;
    }
    option.was_acquired |= theirs.was_acquired;
    option.is_ephemeral = lock_is_ephemeral(sandbox) && theirs.is_ephemeral;
    /* This entry may have granted the lock. */
    rv = apply_raise_epochs(apply, sandbox->epoch);
    if (rv == 0 && received->has_run && !sandbox->is_restoring) {
        registry_restore_from(&apply->machine->registry, sandbox, copy,
                              COPY_RESOLVE);
    }
    rv = rv == 0 ? lock_anew(apply, sandbox, option, is_held) : rv;
    if (rv == 0 && !is_held && !sandbox->is_restoring) {
        apply_end_lock(apply, sandbox);
    }
    return rv;
}

int apply_fence_holders(struct apply *apply)
{
    const struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox;
    size_t position = 0;
    int rv = 0;

    while (rv == 0 && registry->locks.count > 0 &&
           (sandbox = map_next(&registry->sandboxes, &position)) != NULL) {
        if (sandbox->status == SANDBOX_LOCKED &&
            sandbox->epoch < apply->index) {
            rv = lock_anew(apply, sandbox, lock_option_of(sandbox->options),
                           !lock_only_restores(sandbox));
        }
    }
    return rv == 0 ? 0 : ERR_NOMEM; /* half of the command is done */
}

/* --- Conflict copies ------------------------------------------------------ */

int apply_restore_lock(struct apply *apply, struct sandbox *sandbox,
                       struct copy *copy)
{
    struct registry *registry = &apply->machine->registry;
    int rv;

    if (sandbox->status == SANDBOX_LOCKED && !lock_only_restores(sandbox)) {
        return ERR_IN_USE;
    }
    /* The state of a merge must be in place first, or it would not be kept. */
    if (!apply_may_grant(apply) || sandbox->epoch == apply->index ||
        registry_copy_with_state(registry, sandbox) != NULL) {
        return ERR_BUSY;
    }
    /* As in apply_try_again(): the loss stays unless the copy is taken. */
    if (lost_state_is_recorded(sandbox)) {
        registry_iterator_before_change(registry, &sandbox->item);
        sandbox->has_state = true;
    }
    rv = registry_put_failures(registry, sandbox, 0, bytes_of(NULL, 0));
    ensure(rv == 0); /* clearing allocates nothing */
    registry_restore_from(registry, sandbox, copy,
                          (enum copy_restore)apply->command->copy.how);
    rv = lock_anew(apply, sandbox, lock_option_of(sandbox->options), false);
    return rv == 0 ? 0 : ERR_NOMEM; /* half of the command is done */
}

void apply_restored_lock(struct apply *apply, struct sandbox *sandbox,
                         bool ends_lock)
{
    if (ends_lock) {
        apply_end_lock(apply, sandbox);
    } else {
        apply_emit_sandbox(apply, EVENT_CHANGED, sandbox, NULL);
    }
}

/* --- Recoveries ----------------------------------------------------------- */

/* They have no state to lose, so they end even if their replicas are lost. */
void apply_recover_ephemeral_locks(struct apply *apply)
{
    const struct registry *registry = &apply->machine->registry;
    const struct sandbox *next =
        records_from(registry, RECORDS_LOCKS, bytes_of(NULL, 0));

    while (next != NULL) {
        struct sandbox *sandbox = registry_sandbox(registry, next->id);

        ensure(sandbox != NULL);
        next = records_after(registry, RECORDS_LOCKS, sandbox->id);
        if (lock_is_ephemeral(sandbox)) {
            apply_remove_sandbox(apply, sandbox);
        }
    }
}

/* A restore continues after RESUME, under a new epoch. */
int apply_recover_lock(struct apply *apply, struct sandbox *sandbox,
                       bool is_lost)
{
    if (is_lost && sandbox->status != SANDBOX_FAILED) {
        return apply_lose_lock_state(apply, sandbox);
    }
    return sandbox->status == SANDBOX_LOCKED
               ? apply_release_lock(apply, sandbox)
               : 0;
}

int apply_resume_locks(struct apply *apply)
{
    struct command_machine *machine = apply->machine;

    if (machine->locks_paused_epoch == 0 ||
        machine->locks_paused_epoch != apply->command->epoch) {
        return ERR_STALE_EPOCH;
    }
    machine->locks_paused_epoch = 0;
    return 0;
}
