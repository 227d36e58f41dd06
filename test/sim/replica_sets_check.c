/* SPDX-License-Identifier: Apache-2.0
 *   - a version never shows two values
 *   - an operation never returns less than what was complete when it began
 *   - a seal gives the value of the newest that was complete, or a newer one
 *   - a write completes only if each seal above its epoch has found it */
#include "base/ensure.h"
#include "sim/replica_sets.h"
#include "sim/replica_sets_world.h"

static int origin_compare(struct origin a, struct origin b)
{
    struct state_version x = {.epoch = a.epoch, .seq = a.seq};
    struct state_version y = {.epoch = b.epoch, .seq = b.seq};

    return state_version_compare(x, y);
}

/* A version was returned to somebody, as this value. */
static void show(struct replica_sets_world *world, struct state_version version,
                 struct origin origin)
{
    struct epoch_seen *epoch;

    ensure(version.epoch < EPOCHS_MAX);
    ensure(version.seq < SEQS_MAX);
    epoch = &world->epochs[version.epoch];
    if (epoch->shown[version.seq]) {
        demand(world, origin_compare(epoch->origins[version.seq], origin) == 0,
               "a version has two values");
    }
    epoch->shown[version.seq] = true;
    epoch->origins[version.seq] = origin;
    if (state_version_compare(version, world->newest) > 0) {
        world->newest = version;
        world->newest_origin = origin;
    }
}

void replica_sets_check_write(struct replica_sets_world *world,
                              struct state_version version)
{
    struct origin origin = {.epoch = (uint32_t)version.epoch,
                            .seq = (uint32_t)version.seq};

    for (size_t i = (size_t)version.epoch + 1; i <= world->epoch; i++) {
        demand(world,
               !world->epochs[i].is_sealed ||
                   origin_compare(world->epochs[i].sealed, origin) >= 0,
               "a write was acknowledged that a seal did not find");
    }
    show(world, version, origin);
}

void replica_sets_begin_owner(struct replica_sets_world *world, uint64_t epoch,
                              const struct operation_seen *seal)
{
    struct epoch_seen *seen = &world->epochs[epoch];

    if (seen->is_sealed) {
        return;
    }
    /* A later owner may have written before this one starts. */
    demand(world,
           world->newest_origin.epoch >= epoch ||
               origin_compare(seal->found, world->newest_origin) >= 0,
           "an owner starts without an acknowledged write");
    seen->is_sealed = true;
    seen->sealed = seal->found;
    world->seen->seals++;
    world->seen->early_seals += seal->is_early;
}

void replica_sets_check_result(struct replica_sets_world *world,
                               struct operation_seen *operation,
                               const struct state_completion *completion)
{
    struct origin origin = {0};

    if (completion->has_value) {
        origin = replica_sets_origin_of(world, completion->value);
    }
    demand(world, origin_compare(origin, operation->floor_origin) >= 0,
           "an acknowledged write is lost");
    operation->found = origin;
    if (operation->type == STATE_SEAL && !operation->is_early) {
        replica_sets_begin_owner(world, operation->version.epoch, operation);
    } else if (operation->owner != 0) {
        replica_sets_begin_owner(world, operation->owner, operation);
    }
    if (completion->version.epoch == 0) {
        demand(world, !completion->has_value, "a value without a version");
        return;
    }
    demand(world,
           state_version_compare(completion->version, operation->floor) >= 0,
           "an older version was returned");
    show(world, completion->version, origin);
}
