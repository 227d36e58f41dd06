/* SPDX-License-Identifier: Apache-2.0
 * A successor takes over the replicas of a leaver: registry/takeover.h. */
#include "base/err.h"
#include "command/apply.h"
#include "registry/conflict_copies.h"
#include "registry/tables.h"

static_assert((int)TAKEOVER_LEAVERS_MAX > (int)DIRECTORY_MAX,
              "one of the leavers is no member any more");

static int begin(struct apply *apply)
{
    const struct command_takeover *command = &apply->command->takeover;
    const struct replica_sets *replica_sets =
        &apply->machine->registry.replica_sets;
    struct takeover *takeover = &apply->machine->takeover;

    if (command->from == command->to || command->from == takeover->cancelled ||
        takeover_has_left(takeover, command->to)) {
        return ERR_REFUSED;
    }
    if (takeover->number != 0) {
        return ERR_BUSY;
    }
    /* The successor copies no state that it stores. If such a state moved away
     * from it, FINISH would give it back without a copy. */
    for (uint32_t i = 0; i < replica_sets->count; i++) {
        if (replica_sets->sets[i].moving > 0 &&
            replica_group_has(&replica_sets->sets[i], command->to)) {
            return ERR_BUSY;
        }
    }
    takeover->number = apply->index;
    takeover->from = command->from;
    takeover->to = command->to;
    takeover->cancelled = 0;
    return 0;
}

/* States that are moving, or have moved since BEGIN, keep their replicas. */
static bool is_copied(const struct takeover *takeover,
                      struct replica_set replica_set)
{
    return replica_set.next == NULL && replica_set.number < takeover->number &&
           replica_set_has(&replica_set, takeover->from) &&
           !replica_set_has(&replica_set, takeover->to);
}

static void remember_leaver(struct command_machine *machine)
{
    struct takeover *takeover = &machine->takeover;

    for (size_t i = 0; i < TAKEOVER_LEAVERS_MAX &&
                       !takeover_has_left(takeover, takeover->from);
         i++) {
        if (directory_find(&machine->directory, takeover->leavers[i]) == NULL) {
            takeover->leavers[i] = takeover->from;
        }
    }
}

static int finish(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct takeover *takeover = &apply->machine->takeover;
    struct sandbox *sandbox;

    takeover->is_finishing = true;
    while ((sandbox = map_next(&registry->sandboxes, &takeover->position)) !=
           NULL) {
        if (is_copied(takeover, registry_replica_set_of(sandbox)) &&
            registry_replace_replica(registry, sandbox, takeover->from,
                                     takeover->to) != 0) {
            return ERR_NOMEM;
        }
        if (*apply->work == 0) {
            return 0;
        }
        --*apply->work;
    }
    LIST_FOREACH (link, &registry->copies) {
        struct copy *copy = LIST_ENTRY(link, struct copy, link);

        if (is_copied(takeover, registry_replica_set_of_copy(copy)) &&
            replica_sets_replace(&registry->replica_sets,
                                 registry_replica_set_of_copy(copy),
                                 takeover->from, takeover->to) != 0) {
            return ERR_NOMEM;
        }
    }
    remember_leaver(apply->machine);
    apply_emit_cluster(apply, EVENT_TAKEN_OVER, 0);
    takeover_close(takeover);
    return 0;
}

int apply_take_over(struct apply *apply)
{
    const struct command_takeover *command = &apply->command->takeover;
    struct takeover *takeover = &apply->machine->takeover;

    if (command->step == TAKEOVER_BEGIN) {
        return begin(apply);
    }
    if (apply->command->epoch != takeover->number) {
        return ERR_STALE_EPOCH;
    }
    if (command->step == TAKEOVER_FINISH) {
        return takeover->number != 0 ? finish(apply) : ERR_STALE_EPOCH;
    }
    takeover->cancelled = command->from;
    takeover_close(takeover);
    return 0;
}
