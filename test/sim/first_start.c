/* SPDX-License-Identifier: Apache-2.0
 * The owner of a new server starts it, writes, fails, lacks its code or dies.
 * Its reports may be lost, and the leader tries to give the server up at any
 * time. The rule is that of test/sim/models/early_answer.py: a server with an
 * acknowledged write is never given up. */
#include "sim/first_start.h"

#include "base/ensure.h"
#include "base/rng.h"
#include "command/command.h"
#include "etf/writer.h"
#include "registry/servers.h"

enum { STEPS = 60, BYTES_MAX = 1024 };

struct world {
    struct command_machine machine;
    struct rng rng;
    uint64_t index;
    uint64_t lease;
    bool is_up;     /* the server's process, under the present epoch */
    bool has_ended; /* under the present epoch */
    bool is_stored; /* a write was acknowledged */
};

static const char id[] = "m/1";

static void ignore(void *arg, const struct command_event *event)
{
    (void)arg;
    (void)event;
}

static struct sandbox *server_of(const struct world *world)
{
    return registry_sandbox(&world->machine.registry, bytes_of_string(id));
}

/* Returns whether the log has accepted the command. */
static bool apply(struct world *world, struct command command)
{
    const struct sandbox *server = server_of(world);
    struct command_result result;
    int rv;

    command.id = bytes_of_string(id);
    command.epoch = server == NULL ? 0 : server->epoch;
    command.worker = bytes_of_string("w@h");
    command.lease = world->lease;
    rv = command_apply(&world->machine, ++world->index, &command, &result);
    ensure(rv == 0);
    registry_check(&world->machine.registry);
    return result.rv == 0;
}

static void attach(struct world *world)
{
    const uint8_t incarnation[16] = {(uint8_t)world->index};
    bool is_done =
        apply(world, (struct command){.type = COMMAND_ATTACH,
                                      .agent.incarnation = bytes_of(
                                          incarnation, sizeof(incarnation)),
                                      .agent.clock = 1,
                                      .agent.member = 1});

    ensure(is_done);
    world->lease = world->index;
}

static void create(struct world *world)
{
    struct command claim = {
        .type = COMMAND_CLAIM, .replica_count = 1, .replicas = {1}};
    struct buf spec;
    bool is_done =
        apply(world, (struct command){.type = COMMAND_RAISE,
                                      .cluster.version = COMMAND_VERSION_6});

    attach(world);
    buf_init(&spec, BYTES_MAX);
    etf_put_map(&spec, 1);
    etf_put_atom(&spec, "start");
    etf_put_tuple(&spec, 3);
    etf_put_atom(&spec, "quorate_server");
    etf_put_atom(&spec, "start_link");
    etf_put_list(&spec, 1);
    etf_put_map(&spec, 0);
    etf_put_nil(&spec);
    claim.sandbox.spec = buf_bytes(&spec);
    is_done = is_done && apply(world, claim);
    ensure(is_done && registry_serves_early(server_of(world)));
    buf_close(&spec);
}

/* The member has seen the state, in a write or in the seal. */
static void report(struct world *world, enum command_type type)
{
    struct command command = {.type = type};

    if (rng_below(&world->rng, 3) > 0) {
        return; /* lost; the owner repeats it */
    }
    if (world->is_stored) {
        (void)apply(world, (struct command){.type = COMMAND_SAVED});
    }
    if (type == COMMAND_STARTED) {
        command.report.pid = bytes_of_string("pid");
    }
    (void)apply(world, command);
}

static void step_of_owner(struct world *world, const struct sandbox *server)
{
    uint64_t choice = rng_below(&world->rng, 8);

    if (choice == 0) {
        (void)apply(world, (struct command){.type = COMMAND_RELEASE});
        attach(world);
    } else if (world->has_ended) {
        report(world, choice % 2 == 0 ? COMMAND_FAILED : COMMAND_RETURN);
    } else if (choice < 3) {
        world->has_ended = true;
    } else if (!world->is_up) {
        world->is_up = true;
    } else if (choice < 5) {
        report(world, COMMAND_STARTED);
    } else if (server->status == SANDBOX_RUNNING ||
               registry_serves_early(server)) {
        world->is_stored = true;
    }
}

const char *first_start_run(uint64_t seed)
{
    static struct world world;
    bool is_lost;

    world = (struct world){0};
    rng_init(&world.rng, seed);
    command_machine_init(&world.machine, 1, ignore, NULL);
    create(&world);
    for (size_t i = 0; i < STEPS && server_of(&world)->status != SANDBOX_FAILED;
         i++) {
        if (server_of(&world)->worker != NULL) {
            step_of_owner(&world, server_of(&world));
            continue;
        }
        world.is_up = false;
        world.has_ended = false;
        (void)apply(&world,
                    (struct command){.type = rng_below(&world.rng, 3) == 0
                                                 ? COMMAND_GIVE_UP
                                                 : COMMAND_PLACE});
    }
    is_lost = world.is_stored && server_of(&world)->status == SANDBOX_FAILED;
    command_machine_close(&world.machine);
    return is_lost ? "a server with a state is given up" : NULL;
}
