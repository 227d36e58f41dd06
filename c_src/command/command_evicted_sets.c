/* SPDX-License-Identifier: Apache-2.0
 * Evicted states and their entries get other replicas, or have lost theirs
 * (registry/evicted.h). Nothing is added to a set while it moves. */
#include "base/err.h"
#include "command/apply.h"
#include "registry/evicted.h"

static int end_recovery(struct evicted_set *set, uint64_t epoch)
{
    if (set->is_lost || set->recovered != epoch ||
        evicted_set_moves_survivors(set)) {
        return ERR_STALE_EPOCH;
    }
    set->recovered = 0;
    return 0;
}

int apply_move_evicted(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct evicted_set *set = evicted_set(registry, command->eviction.set);

    if (set == NULL) {
        return ERR_NOT_FOUND;
    }
    if (command->eviction.step == EVICTED_MOVE_RECOVERED) {
        return end_recovery(set, command->epoch);
    }
    if (command->eviction.step == EVICTED_MOVE_FORCE) {
        if (set->id != 0 || command->replica_count == 0 ||
            database_is_among(command->replicas, command->replica_count)) {
            return ERR_BADARG;
        }
        evicted_doubt(registry, ENTRIES_MEMBERS, apply->index);
        set->number = apply->index;
        return evicted_put_replicas(registry, set, command->replicas,
                                    command->replica_count);
    }
    if (command->eviction.step == EVICTED_MOVE_BEGIN) {
        if (command->replica_count == 0 ||
            database_is_among(command->replicas, command->replica_count) ||
            database_is_among(set->replicas, set->count)) {
            return ERR_BADARG;
        }
        if (apply->index <= u64_max(set->number, set->next_number)) {
            return ERR_BUSY;
        }
        set->next_number = apply->index;
        set->next_count = command->replica_count;
        memcpy(set->next, command->replicas, sizeof(set->next));
        /* An operator has accepted the surviving copies, by that epoch. */
        if (command->epoch != 0 && set->id != 0 &&
            apply_has_version(apply, COMMAND_VERSION_6)) {
            set->recovered = apply->index;
        }
        return 0;
    }
    if (set->next_number == 0 || set->next_number != command->epoch) {
        return ERR_STALE_EPOCH;
    }
    if (command->eviction.step != EVICTED_MOVE_FINISH) {
        set->next_number = 0;
        set->next_count = 0;
        return 0;
    }
    if (set->id == 0) {
        evicted_fence(registry->evicted, apply->index);
    }
    registry->evicted->marked = 0;
    set->number = apply->index;
    return evicted_put_replicas(registry, set, set->next, set->next_count);
}

/* Its entries may be back, but ids in it may have been adopted or erased. */
static bool is_accepted(const struct evicted *evicted,
                        const struct command_eviction *given)
{
    return given->store == ENTRIES_MEMBERS &&
           evicted->kept.losses[given->bucket] == LOSS_ACCEPTED;
}

static int clear(struct apply *apply, const struct command_eviction *given)
{
    struct registry *registry = &apply->machine->registry;

    if (given->store == ENTRIES_MEMBERS &&
        apply_has_version(apply, COMMAND_VERSION_6)) {
        if (!is_accepted(registry->evicted, given)) {
            return ERR_STALE_EPOCH;
        }
        registry->evicted->kept.losses[given->bucket] = LOSS_CLEARED;
        registry->evicted->kept.cleared = apply->index;
    }
    evicted_clear(registry, (enum entry_store)given->store, given->bucket,
                  apply->index);
    return 0;
}

/* A single bucket can be lost without a doubt, so it has a date of its own. If
 * it was unchecked already, the loss has come before that. */
void apply_put_unsound(struct apply *apply, enum entry_store store,
                       uint32_t number, enum bucket_condition condition)
{
    struct evicted *evicted = apply->machine->registry.evicted;
    struct bucket *bucket = &evicted->buckets[store][number];

    if (apply_has_version(apply, COMMAND_VERSION_9)) {
        if (bucket->condition == BUCKET_SOUND) {
            bucket->lost_until = apply->index;
        } else if (bucket->condition == BUCKET_UNCHECKED) {
            bucket->lost_until = u64_max(bucket->lost_until, evicted->doubted);
        }
    }
    evicted_put_condition(evicted, store, number, condition);
}

int apply_bucket(struct apply *apply)
{
    const struct command_eviction *given = &apply->command->eviction;
    struct registry *registry = &apply->machine->registry;
    enum entry_store store = (enum entry_store)given->store;
    const struct bucket *bucket;

    if (registry->evicted == NULL) {
        return ERR_NOT_FOUND;
    }
    if (given->step == BUCKET_STEP_DOUBT) {
        evicted_doubt(registry, store, apply->index);
        return 0;
    }
    bucket = &registry->evicted->buckets[store][given->bucket];
    if (apply->command->epoch <
        u64_max(bucket->changed, registry->evicted->valid_from)) {
        return ERR_STALE_EPOCH;
    }
    if (given->step == BUCKET_STEP_CLEAR) {
        return bucket->condition == BUCKET_LOST ? clear(apply, given)
                                                : ERR_STALE_EPOCH;
    }
    if (given->step == BUCKET_STEP_SOUND &&
        !is_accepted(registry->evicted, given)) {
        evicted_put_condition(registry->evicted, store, given->bucket,
                              BUCKET_SOUND);
    } else {
        apply_put_unsound(apply, store, given->bucket, BUCKET_LOST);
    }
    return 0;
}

static int recover_set(struct apply *apply, struct evicted_set *set)
{
    const struct command *command = apply->command;
    bool is_here = false;

    set->recovered = apply->index;
    if (set->count == 0) {
        return 0;
    }
    set->number = apply->index + command->recovery.jump;
    if (database_is_among(set->replicas, set->count)) {
        return 0;
    }
    for (size_t i = 0; i < command->replica_count; i++) {
        if (u64_is_among(command->replicas[i], set->replicas, set->count)) {
            is_here = true;
        }
    }
    if (!is_here) {
        set->is_lost = true;
    }
    return evicted_put_replicas(&apply->machine->registry, set,
                                &command->recovery.member, 1);
}

/* `quorate recover` may have kept a log that is older than the stores. They can
 * then have entries that the log doesn't count, as well as lack entries. So
 * both stores are doubted, and all their buckets are compared with the log. */
int apply_recover_evicted(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct evicted *evicted = registry->evicted;
    uint64_t epoch = apply->index + apply->command->recovery.jump;
    int rv;

    if (evicted == NULL) {
        return 0;
    }
    rv = recover_set(apply, &evicted->holders);
    for (uint32_t i = 0; rv == 0 && i < evicted->set_count; i++) {
        rv = recover_set(apply, &evicted->sets[i]);
    }
    evicted_doubt(registry, ENTRIES_MEMBERS, epoch);
    evicted_doubt(registry, ENTRIES_DATABASE, epoch);
    return rv;
}
