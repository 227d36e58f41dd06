/* SPDX-License-Identifier: Apache-2.0
 * States whose entries are lost (registry/kept_states.h). The steps of
 * KEPT_STATES:
 *
 *   ACCEPT    the operator has accepted the loss at EPOCH
 *   FOUND     a read at EPOCH has found no entries for these states of a
 *             member; each item is an id as a block, epoch:64 and seq:64
 *   SEARCHED  the member has reported all such states that it had at EPOCH
 *   ADOPT     the items are ids as blocks
 *   ERASE     the same */
#include "base/ensure.h"
#include "base/err.h"
#include "base/fields.h"
#include "command/apply.h"
#include "registry/kept_states.h"
#include "registry/tables.h"

/* Earlier reads and reports about the id don't count any more. */
static void note_change(struct apply *apply, struct bytes id)
{
    apply->machine->registry.evicted
        ->buckets[ENTRIES_MEMBERS][evicted_bucket_of(id)]
        .changed = apply->index;
}

/* --- Reports -------------------------------------------------------------- */

static bool is_without_entry(const struct apply *apply,
                             const struct kept_state *found)
{
    const struct registry *registry = &apply->machine->registry;
    uint32_t bucket = evicted_bucket_of(found->id);

    return registry_presence(registry, found->id, 0) != PRESENCE_LOADED &&
           evicted_is_current(registry, found->id, apply->command->epoch) &&
           evicted_removal(registry, found->id) == NULL &&
           kept_is_unsearched(registry->evicted, bucket, found->replicas[0]) &&
           kept_precedes_loss(registry->evicted, bucket, found->epoch) &&
           found->epoch > 0 && found->epoch < apply->index;
}

static int keep_found(struct apply *apply)
{
    struct fields items = fields_of(apply->command->kept.items);
    struct kept_state found = {.replicas = {apply->command->kept.member},
                               .count = 1};
    int rv = 0;

    if (!registry_replicas_are_valid(found.replicas, found.count)) {
        return ERR_BADARG;
    }
    while (rv != ERR_NOMEM && fields_more(&items)) {
        found.id = take_block(&items, 1, REGISTRY_ID_SIZE_MAX);
        found.epoch = take_u64(&items);
        found.seq = take_u64(&items);
        if (items.rv == 0 && is_without_entry(apply, &found)) {
            rv = kept_add(&apply->machine->registry, &found);
        }
    }
    return rv;
}

/* --- Adoption ------------------------------------------------------------- */

/* Adds a failed sandbox with the id, the creation epoch and the replicas of
 * `state`. */
static int add_unspecified(struct apply *apply, const struct sandbox *state)
{
    struct registry *registry = &apply->machine->registry;
    const struct sandbox values = {.id = state->id,
                                   .spec = bytes_of("j", 1),
                                   .options = bytes_of("t\0\0\0\0", 5),
                                   .created_epoch = state->created_epoch,
                                   .epoch = apply->index,
                                   .replica_set = state->replica_set,
                                   .has_run = true,
                                   .replicas = state->replicas,
                                   .replica_count = state->replica_count};
    struct sandbox *sandbox;
    int rv = apply_add_sandbox(apply, &values, NULL, &sandbox);

    if (rv != 0) {
        return rv;
    }
    registry_fail_sandbox(registry, sandbox);
    apply_emit_sandbox(apply, EVENT_IMPORTED, sandbox, NULL);
    return registry_put_failures(registry, sandbox, 1, kept_adopted_reason());
}

/* The creation epoch is lost, but any epoch up to that of the state lets the
 * replicas return it. */
static int adopt(struct apply *apply, struct bytes id)
{
    const struct kept_state *kept = kept_state(&apply->machine->registry, id);

    if (kept == NULL) {
        return ERR_NOT_FOUND;
    }
    note_change(apply, id);
    return add_unspecified(apply,
                           &(struct sandbox){.id = id,
                                             .created_epoch = kept->epoch,
                                             .replica_set = apply->index,
                                             .replicas = kept->replicas,
                                             .replica_count = kept->count});
}

bool apply_is_unspecified(const struct apply *apply,
                          const struct sandbox *sandbox)
{
    return apply_has_version(apply, COMMAND_VERSION_6) &&
           kept_is_adopted(sandbox);
}

int apply_specify(struct apply *apply, struct sandbox values,
                  struct worker *owner, struct sandbox **ret_sandbox)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *old = registry_sandbox(registry, values.id);
    int rv;

    ensure(old != NULL);
    if (old->next != NULL) {
        return ERR_BUSY;
    }
    values.created_epoch = old->created_epoch;
    values.replica_set = old->replica_set;
    values.replicas = old->replicas;
    values.replica_count = old->replica_count;
    apply_forget_restore(apply, old);
    registry_take_sandbox(registry, old);
    apply_emit_key(apply, EVENT_SPECIFIED, values.id, old);
    rv = apply_add_sandbox(apply, &values, owner, ret_sandbox);
    if (rv == 0) {
        (*ret_sandbox)->has_run = true;
    } else if (add_unspecified(apply, &values) != 0) {
        rv = ERR_NOMEM; /* half of the command is done */
    }
    registry_free_sandbox(old);
    return rv;
}

/* --- Erasure -------------------------------------------------------------- */

int apply_erase_kept(struct apply *apply, struct bytes id)
{
    struct registry *registry = &apply->machine->registry;

    if (kept_state(registry, id) == NULL) {
        return ERR_NOT_FOUND;
    }
    /* Until its bucket is cleared, a file with its entry may come back. */
    if (registry->evicted->kept.losses[evicted_bucket_of(id)] ==
            LOSS_ACCEPTED &&
        evicted_removal(registry, id) == NULL &&
        evicted_add_removal(registry, id, ENTRIES_MEMBERS, apply->index) != 0) {
        return ERR_NOMEM;
    }
    note_change(apply, id);
    kept_drop(registry, id);
    apply_emit_key(apply, EVENT_ERASED, id, NULL);
    return 0;
}

/* --- The command ---------------------------------------------------------- */

/* Ids that aren't kept are skipped, so the command can be repeated. */
static int for_each_id(struct apply *apply,
                       int (*change)(struct apply *, struct bytes))
{
    struct fields items = fields_of(apply->command->kept.items);
    int rv = 0;

    while ((rv == 0 || rv == ERR_NOT_FOUND) && fields_more(&items)) {
        rv = change(apply, take_block(&items, 1, REGISTRY_ID_SIZE_MAX));
    }
    return rv == ERR_NOT_FOUND ? 0 : rv;
}

int apply_kept_states(struct apply *apply)
{
    const struct command *command = apply->command;
    struct evicted *evicted = apply->machine->registry.evicted;

    if (evicted == NULL) {
        return 0;
    }
    switch ((enum kept_step)command->kept.step) {
    case KEPT_STEP_ACCEPT:
        if (command->epoch < evicted->doubted || !kept_may_accept(evicted)) {
            return ERR_STALE_EPOCH;
        }
        kept_accept(evicted, apply->index);
        return 0;
    case KEPT_STEP_FOUND:
        return keep_found(apply);
    case KEPT_STEP_SEARCHED:
        kept_note_search(evicted,
                         (struct kept_search){.member = command->kept.member,
                                              .epoch = command->epoch});
        return 0;
    case KEPT_STEP_ADOPT:
        return for_each_id(apply, adopt);
    case KEPT_STEP_ERASE:
        return for_each_id(apply, apply_erase_kept);
    }
    return ERR_BADARG;
}
