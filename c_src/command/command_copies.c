/* SPDX-License-Identifier: Apache-2.0
 * Conflict copies, and the restart of a sandbox with one:
 *
 *   RESTORE ──> its owner, if any, ends it ──> UNPLACED ──PLACE──> STARTING
 *                  (registry_must_yield)          the new owner writes what it
 *                                                 starts with, ──RESTORED──>
 *                                                 and starts it
 *
 * Until RESTORED each new owner repeats this. After it the copy's state is an
 * acknowledged state of the sandbox. For a lock, the leader takes the owner's
 * part (command_lock_restores.c). */
#include "base/err.h"
#include "command/apply.h"
#include "command/backup_record.h"
#include "etf/term.h"
#include "registry/conflict_copies.h"

enum { REVERT_AGE_MAX_S = 24 * 3600 }; /* far above the timeout of any call */

void apply_drop_copy(struct apply *apply, struct copy *copy)
{
    registry_take_copy(&apply->machine->registry, copy);
    apply_emit_copy(apply, EVENT_COPY_DROPPED, copy);
    registry_free_copy(copy);
}

/* Returns the next number of a copy. The numbers are independent of epochs,
 * since one entry may have many copies. After a recovery they are greater than
 * all lost ones. */
uint64_t apply_next_copy(const struct apply *apply)
{
    uint64_t last = apply->machine->registry.copy_number_last;

    return last < apply->index ? apply->index : last + 1;
}

/* A revert passes the earlier state to the new owner as a copy, which that
 * owner discards (node/workers/reverts.c). */
static bool is_of_revert(const struct apply *apply, struct bytes about)
{
    return apply_has_version(apply, COMMAND_VERSION_4) &&
           term_has(about, "revert");
}

/* Drops the copies that interrupted reverts have left. */
static void drop_old_reverts(struct apply *apply)
{
    const struct list *copies = &apply->machine->registry.copies;
    uint64_t now_s = apply->command->copy.time_s;
    struct list *next;

    for (struct list *item = copies->next; item != copies; item = next) {
        struct copy *copy = LIST_ENTRY(item, struct copy, link);

        next = item->next;
        if (copy->restore_epoch == 0 && now_s > copy->time_s &&
            now_s - copy->time_s > REVERT_AGE_MAX_S &&
            is_of_revert(apply, copy->about)) {
            apply_drop_copy(apply, copy);
        }
    }
}

/* Returns false if there can't be room. The copy of a revert is outside the
 * limits for duplicates, so it replaces none of their copies. */
static bool make_room(struct apply *apply, const struct copy *values)
{
    const struct registry *registry = &apply->machine->registry;
    struct copy *copy;
    bool is_full;

    if (values->kind == COPY_LASTS) {
        drop_old_reverts(apply);
        return registry->copy_count < REGISTRY_COPIES_ALL_MAX;
    }
    while ((copy = registry_copy_in_the_way(registry, values->id, values->size,
                                            &is_full)) != NULL) {
        apply_drop_copy(apply, copy);
    }
    return !is_full;
}

int apply_keep(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    const struct sandbox *sandbox = registry_sandbox(registry, command->id);
    struct copy values = {.number = apply_next_copy(apply),
                          .epoch = command->epoch,
                          .time_s = command->copy.time_s,
                          .size = command->copy.size,
                          .how = COPY_TAKE,
                          .kind = is_of_revert(apply, command->copy.about)
                                      ? COPY_LASTS
                                      : COPY_OF_DUPLICATE,
                          .replica_count = command->replica_count,
                          .id = command->id,
                          .about = command->copy.about};
    struct copy *copy = NULL;
    int rv;

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    if (command->epoch > sandbox->epoch) {
        return ERR_STALE_EPOCH; /* this epoch was never granted */
    }
    memcpy(values.replicas, command->replicas,
           command->replica_count * sizeof(values.replicas[0]));
    if (!make_room(apply, &values)) {
        return ERR_BUSY;
    }
    rv = registry_add_copy(registry, &values, &copy);
    if (rv == 0) {
        apply->result->epoch = copy->number;
        apply_emit_copy(apply, EVENT_COPY_KEPT, copy);
    }
    return rv;
}

/* Returns the copy with the command's number, if it belongs to the command's
 * id. */
static struct copy *named_copy(const struct apply *apply)
{
    struct copy *copy =
        registry_copy(&apply->machine->registry, apply->command->copy.number);

    return copy != NULL && bytes_equal(copy->id, apply->command->id) ? copy
                                                                     : NULL;
}

int apply_discard(struct apply *apply)
{
    struct copy *copy = named_copy(apply);

    if (copy == NULL) {
        return ERR_NOT_FOUND;
    }
    if (copy->restore_epoch != 0) {
        return ERR_BUSY;
    }
    apply_drop_copy(apply, copy);
    return 0;
}

/* Copies that are being restored stay. */
int apply_discard_all(struct apply *apply)
{
    const struct list *copies = &apply->machine->registry.copies;
    struct list *next;
    int rv = ERR_NOT_FOUND;

    for (struct list *item = copies->next; item != copies; item = next) {
        struct copy *copy = LIST_ENTRY(item, struct copy, link);

        next = item->next;
        if (!bytes_equal(copy->id, apply->command->id)) {
            continue;
        }
        if (copy->restore_epoch == 0) {
            apply_drop_copy(apply, copy);
            rv = 0;
        } else if (rv != 0) {
            rv = ERR_BUSY;
        }
    }
    return rv;
}

int apply_restore(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct copy *copy = named_copy(apply);
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);

    if (copy == NULL || sandbox == NULL ||
        sandbox->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    if (backup_is_importing(sandbox)) {
        return ERR_BUSY;
    }
    apply->result->sandbox = sandbox;
    if (sandbox->is_lock) {
        return apply_restore_lock(apply, sandbox, copy);
    }
    apply_try_again(apply, sandbox);
    registry_restore_from(registry, sandbox, copy,
                          (enum copy_restore)apply->command->copy.how);
    if (sandbox->worker != NULL) {
        apply_emit_sandbox(apply, EVENT_YIELDING, sandbox, sandbox->worker);
    }
    return 0;
}

int apply_restored(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct copy *copy = named_copy(apply);
    struct sandbox *sandbox = registry_sandbox(registry, command->id);
    bool ends_lock;
    int rv;

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    ends_lock = lock_only_restores(sandbox);
    if (sandbox->epoch != command->epoch ||
        (sandbox->worker == NULL && !sandbox->is_lock) || copy == NULL ||
        registry_restoring(registry, sandbox) != copy ||
        registry_must_yield(registry, sandbox)) {
        return ERR_STALE_EPOCH;
    }
    rv = registry_put_outcome(copy, command->copy.outcome);
    if (rv == 0) {
        registry_restore_from(registry, sandbox, NULL, COPY_TAKE);
        if (copy->kind == COPY_MOVES) {
            apply_drop_copy(apply, copy);
        }
    }
    if (rv == 0 && sandbox->is_lock) {
        apply_restored_lock(apply, sandbox, ends_lock);
    }
    return rv;
}

void apply_forget_restore(struct apply *apply, struct sandbox *sandbox)
{
    if (sandbox->is_restoring) {
        registry_restore_from(&apply->machine->registry, sandbox, NULL,
                              COPY_TAKE);
    }
}

int apply_recover_copies(struct apply *apply)
{
    struct list *head = &apply->machine->registry.copies;
    struct list *next;

    for (struct list *link = head->next; link != head; link = next) {
        struct copy *copy = LIST_ENTRY(link, struct copy, link);
        int rv;

        next = link->next;
        rv = apply_recover_replica_set(apply, registry_key_of_copy(copy));
        if (rv == ERR_NOMEM) {
            return rv;
        }
        if (rv == ERR_NOT_FOUND) {
            struct sandbox *sandbox =
                registry_sandbox(&apply->machine->registry, copy->id);

            if (sandbox != NULL && copy->restore_epoch != 0) {
                apply_forget_restore(apply, sandbox);
            }
            apply_drop_copy(apply, copy);
        }
    }
    return 0;
}
