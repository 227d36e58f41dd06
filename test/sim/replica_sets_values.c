/* SPDX-License-Identifier: Apache-2.0
 * The owners append and compact by the rules of quorate_chain_store. */
#include "sim/replica_sets_world.h"

static struct bytes fill(const struct epoch_seen *epoch, struct origin write,
                         struct origin records[RECORDS_MAX])
{
    uint32_t first = epoch->firsts[write.seq];
    uint32_t count = write.seq - first + 1;

    for (uint32_t i = 0; i < count; i++) {
        records[i] = (struct origin){.epoch = write.epoch, .seq = first + i};
    }
    return bytes_of(records, count * sizeof(records[0]));
}

/* A repeated write keeps its value. */
static void choose_first(struct replica_sets_world *world,
                         struct epoch_seen *epoch, uint32_t seq)
{
    uint32_t first = epoch->firsts[seq - 1];

    if (epoch->firsts[seq] != 0) {
        return;
    }
    if (first == 0 || seq - first == RECORDS_MAX ||
        rng_below(&world->rng, 6) == 0) {
        first = seq;
        epoch->base = 0;
    }
    epoch->firsts[seq] = first;
}

void replica_sets_put_value(struct replica_sets_world *world,
                            struct state_request *request,
                            struct origin records[RECORDS_MAX])
{
    const struct origin write = {.epoch = (uint32_t)request->epoch,
                                 .seq = (uint32_t)request->seq};
    struct epoch_seen *epoch = &world->epochs[write.epoch];
    uint32_t first;
    uint32_t base;
    size_t size;

    choose_first(world, epoch, write.seq);
    request->value = fill(epoch, write, records);
    if (epoch->base == 0) {
        return;
    }
    /* An earlier base is for a replica that has missed an append. */
    first = epoch->firsts[write.seq];
    base =
        rng_below(&world->rng, 3) > 0
            ? epoch->base
            : first + (uint32_t)rng_below(&world->rng, epoch->base - first + 1);
    size = (base - first + 1) * sizeof(records[0]);
    request->base =
        (struct state_base){.seq = base,
                            .size = (uint32_t)size,
                            .crc = crc32c(0, bytes_of(records, size))};
    request->value =
        bytes_of(request->value.data + size, request->value.size - size);
}

struct origin replica_sets_origin_of(struct replica_sets_world *world,
                                     struct bytes value)
{
    struct origin records[RECORDS_MAX];
    struct origin last;

    ensure(value.size >= sizeof(last));
    memcpy(&last, value.data + value.size - sizeof(last), sizeof(last));
    ensure(last.epoch < EPOCHS_MAX);
    ensure(last.seq < SEQS_MAX);
    demand(world,
           bytes_equal(value, fill(&world->epochs[last.epoch], last, records)),
           "a value has other records than its owner wrote");
    return last;
}
