/* SPDX-License-Identifier: Apache-2.0
 * The ids share a bucket. Writes of entries and proposals arrive late, twice or
 * never, holders are replaced, and the log is replaced by its snapshot. After
 * each step, each majority of the holders and the registry must together show
 * exactly the sandboxes that exist (test/sim/models/eviction.py). */
#include "sim/evicting.h"

#include "base/ensure.h"
#include "base/rng.h"
#include "command/command_snapshot.h"
#include "command/entry.h"
#include "command/snapshot_load.h"

#include <stdio.h>

enum { STEPS = 150, IDS = 2, HOLDERS = 3, SLOTS = 6, BYTES_MAX = 1 << 16 };

/* An encoded item or command; empty: none. */
struct packet {
    uint8_t data[192];
    size_t size;
};

struct write {
    struct packet item;
    size_t id;
    unsigned acks; /* bits */
};

struct world {
    struct command_machine machine;
    struct rng rng;
    struct buf bytes;
    uint64_t index;
    uint64_t lease;
    uint64_t epochs[IDS]; /* of the last owner; 0: there is no sandbox */
    struct packet stored[HOLDERS][IDS];
    struct packet copied[IDS]; /* by the successor of the first holder */
    struct write writes[SLOTS];
    struct packet proposals[SLOTS];
    const char *problem;
};

static struct bytes id_of(size_t id)
{
    static char ids[IDS][16];
    static size_t count;

    for (unsigned i = 0; count < IDS; i++) {
        (void)snprintf(ids[count], sizeof(ids[count]), "s%u", i);
        count += evicted_bucket_of(bytes_of_string(ids[count])) == 0;
    }
    return bytes_of_string(ids[id]);
}

static struct packet take_packet(struct world *world)
{
    struct packet packet = {.size = world->bytes.size};

    ensure(packet.size > 0 && packet.size <= sizeof(packet.data));
    memcpy(packet.data, world->bytes.data, packet.size);
    buf_clear(&world->bytes);
    return packet;
}

static struct entry entry_in(const struct packet *packet)
{
    struct entry entry = {.is_tombstone = true};
    int rv = entry_decode(bytes_of(packet->data, packet->size), &entry);

    ensure(rv == 0 || packet->size == 0);
    return entry;
}

static const struct packet *newer(const struct packet *a,
                                  const struct packet *b)
{
    const struct entry left = entry_in(a);
    const struct entry right = entry_in(b);

    return entry_is_newer(&left, &right) ? a : b;
}

static const struct packet *read_without(const struct world *world,
                                         size_t holder, size_t id)
{
    return newer(&world->stored[(holder + 1) % HOLDERS][id],
                 &world->stored[(holder + 2) % HOLDERS][id]);
}

/* --- The log -------------------------------------------------------------- */

static bool apply(struct world *world, struct command command)
{
    struct command_result result;
    int rv = command_apply(&world->machine, ++world->index, &command, &result);

    ensure(rv == 0);
    return result.rv == 0;
}

static struct sandbox *sandbox_of(const struct world *world, size_t id)
{
    return registry_sandbox(&world->machine.registry, id_of(id));
}

static struct command command_of(const struct world *world,
                                 enum command_type type, size_t id)
{
    return (struct command){.type = type,
                            .id = id_of(id),
                            .epoch = world->epochs[id],
                            .checked = world->index,
                            .worker = bytes_of_string("w@h"),
                            .lease = world->lease,
                            .replicas = {1, 2, 3},
                            .replica_count = HOLDERS};
}

/* The last entry has given the sandbox an owner. */
static void run_and_sleep(struct world *world, size_t id)
{
    struct command report;
    bool is_done;

    world->epochs[id] = world->index;
    report = command_of(world, COMMAND_STARTED, id);
    report.report.pid = bytes_of_string("pid");
    report.report.reason = bytes_of_string("w\010shutdown");
    is_done = apply(world, report) &&
              apply(world, command_of(world, COMMAND_SLEEP, id));
    report.type = COMMAND_RETURN;
    is_done = is_done && apply(world, report);
    ensure(is_done);
}

static void propose(struct world *world, const struct command *command)
{
    command_encode(&world->bytes, command);
    world->proposals[rng_below(&world->rng, SLOTS)] = take_packet(world);
}

static void commit(struct world *world, const struct packet *proposal)
{
    struct cursor cursor = cursor_of(bytes_of(proposal->data, proposal->size));
    struct command command;

    if (command_decode(&cursor, &command) == 0 && apply(world, command) &&
        command.type == COMMAND_CLAIM) {
        size_t id = bytes_equal(command.id, id_of(0)) ? 0 : 1;

        if (world->epochs[id] != 0) {
            world->problem = "a new sandbox hides an evicted sandbox";
        }
        run_and_sleep(world, id);
    }
}

static void restore_snapshot(struct world *world)
{
    struct command_snapshot snapshot;
    struct snapshot_load load;
    int rv;

    command_snapshot_init(&snapshot);
    rv = command_snapshot_begin(&snapshot, &world->machine, BYTES_MAX);
    rv = rv == 0 ? command_snapshot_make(&snapshot, SIZE_MAX) : rv;
    command_machine_close(&world->machine);
    snapshot_load_begin(&load, &world->machine, 1);
    rv = rv == 0 ? snapshot_load_feed(&load, buf_bytes(&snapshot.bytes)) : rv;
    rv = rv == 0 ? snapshot_load_finish(&load) : rv;
    ensure(rv == 0);
    snapshot_load_close(&load);
    command_snapshot_close(&snapshot);
}

/* --- Leaders, callers and holders ----------------------------------------- */

static void store(struct world *world, struct write *write)
{
    size_t holder = (size_t)rng_below(&world->rng, HOLDERS);
    struct packet *stored = &world->stored[holder][write->id];
    const struct entry entry = entry_in(&write->item);
    struct packet items;

    *stored = *newer(&write->item, stored);
    write->acks |= 1U << holder;
    if (write->item.size == 0 || (write->acks & (write->acks - 1)) == 0) {
        return;
    }
    buf_put_block(&world->bytes, entry.id);
    if (!entry.is_tombstone) {
        buf_put_u64(&world->bytes, entry_hash(entry.item));
    }
    items = take_packet(world);
    propose(world,
            &(struct command){
                .type = entry.is_tombstone ? COMMAND_BURY : COMMAND_EVICT,
                .epoch = entry.version,
                .eviction.items = bytes_of(items.data, items.size)});
}

static void begin_write(struct world *world, size_t id, struct write *write)
{
    const struct registry *registry = &world->machine.registry;
    struct entry entry = {
        .id = id_of(id), .version = world->index, .is_tombstone = true};

    if (evicted_removal(registry, entry.id) == NULL) {
        struct command mark = command_of(world, COMMAND_MARK, id);
        struct packet items;

        buf_put_block(&world->bytes, entry.id);
        items = take_packet(world);
        mark.eviction.items = bytes_of(items.data, items.size);
        if (sandbox_of(world, id) == NULL || !apply(world, mark)) {
            return;
        }
        entry = entry_of_sandbox(registry, sandbox_of(world, id), world->index);
    }
    entry_encode(&world->bytes, &entry);
    *write = (struct write){.item = take_packet(world), .id = id};
    store(world, write);
    store(world, write);
}

static void call(struct world *world, size_t id)
{
    const struct entry entry = entry_in(
        read_without(world, (size_t)rng_below(&world->rng, HOLDERS), id));
    struct command command = command_of(world, COMMAND_CLAIM, id);

    if (sandbox_of(world, id) == NULL) {
        if (entry_is_evicted(&world->machine.registry, &entry)) {
            command.type = COMMAND_LOAD;
            command.eviction.items = entry.item;
        }
        propose(world, &command);
    } else if (rng_below(&world->rng, 2) == 0 &&
               apply(world, command_of(world, COMMAND_STOP, id))) {
        world->epochs[id] = 0;
    } else if (apply(world, command_of(world, COMMAND_WAKE, id)) &&
               apply(world, command_of(world, COMMAND_PLACE, id))) {
        run_and_sleep(world, id);
    }
}

static void replace_holder(struct world *world, bool may_begin)
{
    const struct evicted_set *holders =
        evicted_set(&world->machine.registry, 0);
    struct command move = command_of(world, COMMAND_MOVE_EVICTED, 0);

    move.epoch = holders == NULL ? 0 : holders->next_number;
    move.eviction = (struct command_eviction){
        .step = move.epoch == 0 ? EVICTED_MOVE_BEGIN : EVICTED_MOVE_FINISH};
    if ((move.epoch == 0 && !may_begin) || !apply(world, move)) {
        return;
    }
    for (size_t id = 0; id < IDS; id++) {
        if (move.epoch == 0) {
            world->copied[id] = *read_without(world, 0, id);
        } else {
            world->stored[0][id] = world->copied[id];
        }
    }
}

static void step(struct world *world)
{
    uint64_t choice = rng_below(&world->rng, 100);
    size_t slot = (size_t)rng_below(&world->rng, SLOTS);
    size_t id = (size_t)rng_below(&world->rng, IDS);

    if (choice < 55) {
        commit(world, &world->proposals[slot]);
    } else if (choice < 67) {
        begin_write(world, id, &world->writes[slot]);
    } else if (choice < 77) {
        store(world, &world->writes[slot]);
    } else if (choice < 89) {
        call(world, id);
    } else if (choice < 99) {
        replace_holder(world, choice == 98);
    } else {
        restore_snapshot(world);
    }
}

static void check_without(struct world *world, size_t holder)
{
    const struct registry *registry = &world->machine.registry;
    uint64_t digest = 0;
    uint64_t count = 0;

    for (size_t id = 0; id < IDS; id++) {
        const struct entry entry = entry_in(read_without(world, holder, id));
        const struct sandbox *sandbox = sandbox_of(world, id);
        uint64_t epoch = sandbox == NULL ? 0 : sandbox->epoch;

        if (entry_is_evicted(registry, &entry)) {
            epoch = entry.epoch;
            digest += entry_hash(entry.item);
            count++;
        }
        if (epoch != world->epochs[id]) {
            world->problem = epoch == 0
                                 ? "an evicted sandbox is lost"
                                 : "a removed or outdated sandbox is back";
            return;
        }
    }
    if (count != evicted_count(registry) ||
        (registry->evicted != NULL &&
         digest != registry->evicted->buckets[ENTRIES_MEMBERS][0].digest)) {
        world->problem = "a bucket differs from its count or digest";
    }
}

const char *evicting_run(uint64_t seed)
{
    static struct world world;
    struct command attach;
    bool is_done;

    world = (struct world){.lease = 2};
    rng_init(&world.rng, seed);
    buf_init(&world.bytes, BYTES_MAX);
    command_machine_init(&world.machine, 1, NULL, NULL);
    attach = command_of(&world, COMMAND_ATTACH, 0);
    attach.agent = (struct command_agent){
        .incarnation = bytes_of_string("0123456789abcdef"),
        .clock = 1,
        .member = 1};
    is_done =
        apply(&world, (struct command){.type = COMMAND_RAISE,
                                       .cluster.version = COMMAND_VERSION_5}) &&
        apply(&world, attach);
    ensure(is_done);
    for (size_t i = 0; i < STEPS && world.problem == NULL; i++) {
        step(&world);
        registry_check(&world.machine.registry);
        for (size_t holder = 0; holder < HOLDERS; holder++) {
            check_without(&world, holder);
        }
    }
    command_machine_close(&world.machine);
    buf_close(&world.bytes);
    return world.problem;
}
