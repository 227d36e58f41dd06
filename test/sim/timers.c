/* SPDX-License-Identifier: Apache-2.0
 * The owner sets, moves and removes one timer. A write may fail and take effect
 * later, until the next seal. The owner's reports may arrive late or twice, and
 * the log is replaced by its snapshot at any time. The rule is that of
 * test/sim/models/timers.py: while the sandbox sleeps, its alarm is not later
 * than a timer that is stored, or may still be stored. */
#include "sim/timers.h"

#include "base/ensure.h"
#include "base/rng.h"
#include "cluster/worker_process.h"
#include "command/command_snapshot.h"
#include "command/snapshot_load.h"
#include "etf/writer.h"
#include "registry/alarms.h"

enum { STEPS = 80, BYTES_MAX = 1 << 16, NEVER = 1000 };

struct report {
    uint64_t epoch; /* 0: there is none */
    bool is_sure;
    bool is_unasked; /* the owner has ended itself */
    uint64_t at_ms;
};

struct world {
    struct command_machine machine;
    struct rng rng;
    uint64_t index;
    uint64_t lease;
    uint64_t stored_ms;  /* the timer; NEVER: there is none */
    uint64_t pending_ms; /* of a write that has failed; 0: there is none */
    bool is_owner_sure;  /* its last write was acknowledged */
    bool has_ended;      /* the owner of the present epoch */
    struct report report;
};

static const char worker[] = "w@h";
static const char id[] = "s";

static void ignore(void *arg, const struct command_event *event)
{
    (void)arg;
    (void)event;
}

static struct sandbox *sandbox_of(const struct world *world)
{
    return registry_sandbox(&world->machine.registry, bytes_of_string(id));
}

/* Returns whether the log has accepted the command. */
static bool apply(struct world *world, const struct command *command)
{
    struct command_result result;
    int rv = command_apply(&world->machine, ++world->index, command, &result);

    ensure(rv == 0);
    registry_check(&world->machine.registry);
    return result.rv == 0;
}

static struct command command_of(const struct world *world,
                                 enum command_type type)
{
    const struct sandbox *sandbox = sandbox_of(world);

    return (struct command){.type = type,
                            .id = bytes_of_string(id),
                            .epoch = sandbox == NULL ? 0 : sandbox->epoch,
                            .worker = bytes_of_string(worker),
                            .lease = world->lease};
}

static void create(struct world *world)
{
    static const uint8_t incarnation[16] = {1};
    const struct command raise = {.type = COMMAND_RAISE,
                                  .cluster.version = COMMAND_VERSION_5};
    struct command attach = {.type = COMMAND_ATTACH_PROCESS,
                             .worker = bytes_of_string(worker),
                             .agent.incarnation =
                                 bytes_of(incarnation, sizeof(incarnation)),
                             .agent.clock = 1,
                             .agent.member = 1};
    struct command claim;
    struct buf bytes;
    bool is_done = apply(world, &raise);

    buf_init(&bytes, BYTES_MAX);
    worker_process_encode(
        &bytes, &(struct worker_process){.features = WORKER_READS_CHAINS});
    attach.agent.process = buf_bytes(&bytes);
    is_done = is_done && apply(world, &attach);
    world->lease = world->index;
    buf_clear(&bytes);
    etf_put_map(&bytes, 1);
    etf_put_atom(&bytes, "timers");
    etf_put_bool(&bytes, true);
    claim = command_of(world, COMMAND_CLAIM);
    claim.sandbox.options = buf_bytes(&bytes);
    claim.replica_count = 1;
    claim.replicas[0] = 1;
    is_done = is_done && apply(world, &claim);
    ensure(is_done);
    buf_close(&bytes);
}

static void write_timer(struct world *world)
{
    uint64_t at_ms =
        rng_below(&world->rng, 3) == 0 ? NEVER : 1 + rng_below(&world->rng, 99);

    world->is_owner_sure = rng_below(&world->rng, 3) > 0;
    world->pending_ms = world->is_owner_sure ? 0 : at_ms;
    world->stored_ms = world->is_owner_sure ? at_ms : world->stored_ms;
}

static void deliver_report(struct world *world)
{
    struct command command = command_of(world, COMMAND_RETURN);
    struct buf reason;

    buf_init(&reason, BYTES_MAX);
    if (world->report.is_sure || world->report.is_unasked) {
        etf_put_tuple(&reason, 2);
        etf_put_atom(&reason, "shutdown");
        etf_put_tuple(&reason, 2);
        etf_put_atom(&reason, world->report.is_unasked ? "asleep" : "sleep");
    }
    if (!world->report.is_sure || world->report.at_ms == NEVER) {
        etf_put_atom(&reason, world->report.is_sure ? "infinity" : "shutdown");
    } else {
        etf_put_u64(&reason, world->report.at_ms);
    }
    command.epoch = world->report.epoch;
    command.report.reason = buf_bytes(&reason);
    (void)apply(world, &command);
    buf_close(&reason);
}

static void restore_snapshot(struct world *world)
{
    struct command_snapshot snapshot;
    struct snapshot_load restore;
    int rv;

    command_snapshot_init(&snapshot);
    rv = command_snapshot_begin(&snapshot, &world->machine, BYTES_MAX);
    rv = rv == 0 ? command_snapshot_make(&snapshot, SIZE_MAX) : rv;
    command_machine_close(&world->machine);
    snapshot_load_begin(&restore, &world->machine, 1);
    rv =
        rv == 0 ? snapshot_load_feed(&restore, buf_bytes(&snapshot.bytes)) : rv;
    rv = rv == 0 ? snapshot_load_finish(&restore) : rv;
    ensure(rv == 0);
    snapshot_load_close(&restore);
    command_snapshot_close(&snapshot);
}

/* What the leader or the owner does next with the sandbox. */
static void advance(struct world *world)
{
    const struct sandbox *sandbox = sandbox_of(world);
    struct command command = command_of(world, COMMAND_WAKE);

    if (sandbox->status == SANDBOX_UNPLACED) {
        command.type = COMMAND_PLACE;
    } else if (sandbox->status == SANDBOX_STARTING) {
        command.type = COMMAND_STARTED;
        command.report.pid = bytes_of_string("pid");
        world->pending_ms = 0; /* by the seal */
        world->is_owner_sure = true;
        world->has_ended = false;
    } else if (sandbox->status == SANDBOX_RUNNING && !sandbox->is_moving &&
               rng_below(&world->rng, 2) == 0) {
        command.type = COMMAND_SLEEP;
    } else if (sandbox->status == SANDBOX_RUNNING && !world->has_ended) {
        world->has_ended = true;
        world->report = (struct report){.epoch = sandbox->epoch,
                                        .is_sure = world->is_owner_sure,
                                        .is_unasked = !sandbox->is_moving,
                                        .at_ms = world->stored_ms};
        return;
    }
    (void)apply(world, &command);
}

static void step(struct world *world)
{
    uint64_t choice = rng_below(&world->rng, 10);

    if (choice < 4) {
        advance(world);
    } else if (choice < 6 && world->report.epoch != 0) {
        deliver_report(world);
    } else if (choice == 6 && world->pending_ms != 0) {
        world->stored_ms = world->pending_ms;
    } else if (choice == 7) {
        restore_snapshot(world);
    } else if (sandbox_of(world)->status == SANDBOX_RUNNING &&
               !world->has_ended) {
        write_timer(world);
    }
}

static bool oversleeps(const struct world *world)
{
    const struct sandbox *sandbox = sandbox_of(world);
    uint64_t alarm_ms = registry_alarm_ms(&world->machine.registry, sandbox);

    alarm_ms = alarm_ms == 0 ? NEVER : alarm_ms;
    return sandbox->status == SANDBOX_SLEEPING &&
           (alarm_ms > world->stored_ms ||
            (world->pending_ms != 0 && alarm_ms > world->pending_ms));
}

const char *timers_run(uint64_t seed)
{
    static struct world world;
    bool is_late = false;

    world = (struct world){.stored_ms = NEVER};
    rng_init(&world.rng, seed);
    command_machine_init(&world.machine, 1, ignore, NULL);
    create(&world);
    for (size_t i = 0; i < STEPS && !is_late; i++) {
        step(&world);
        is_late = oversleeps(&world);
    }
    command_machine_close(&world.machine);
    return is_late ? "a sandbox sleeps past a timer" : NULL;
}
