/* SPDX-License-Identifier: Apache-2.0
 * The leader: the production selector on the production table, as
 * node/scheduling uses them. */
#include "base/ensure.h"
#include "base/err.h"
#include "bench/replay/world.h"
#include "lib/placement_steps.h"

enum { COMMIT_MS = 5, AGAIN_MS = 1000, RECENT_MS = 120000 };

static struct placement_request request_of(const struct world *world,
                                           uint32_t sandbox)
{
    const struct arrival *need = &world->trace->arrivals[sandbox];

    return (struct placement_request){.cpu = need->cpu,
                                      .memory = need->memory,
                                      .profile = world->setup->profile};
}

void leader_know(struct world *world, uint32_t worker)
{
    const struct host *host = &world->hosts[worker];
    const struct shape *shape = &world->trace->workers[worker];
    const struct placement_candidate row = {
        .cpu_capacity = shape->cpu,
        .memory_capacity = shape->memory,
        .sandboxes_max = shape->slots,
        .cpu_committed = host->committed.cpu,
        .memory_committed = host->committed.memory,
        .sandboxes = host->committed.sandboxes,
        .is_ready = host->has_lease};

    placement_workers_set(&world->workers, worker, &row);
}

void leader_elected(struct world *world)
{
    world->has_leader = true;
    planner_close(&world->planner);
    for (uint32_t i = 0; i < world->trace->worker_count; i++) {
        const struct host *host = &world->hosts[i];

        leader_know(world, i);
        if (host->joined_ms != 0 &&
            world->now_ms - host->joined_ms < RECENT_MS) {
            planner_joined(&world->planner);
        }
    }
}

static void know_load(struct world *world, const struct event *event)
{
    placement_workers_report(&world->workers, event->worker,
                             (uint16_t)event->load[0],
                             (uint16_t)event->load[1]);
}

/* Adds an event for the time at which there is a leader. False: there is one
 * now. */
static bool waits(struct world *world, const struct event *event)
{
    if (world_has_leader(world)) {
        return false;
    }
    world_after(world,
                world->leader_ms - world->now_ms + rng_below(&world->rng, 50),
                *event);
    return true;
}

/* --- Placements ----------------------------------------------------------- */

static void place_by_rival(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];
    uint32_t worker = rival_choose(world, event->sandbox);

    if (worker != WORKERS_MAX) {
        sandbox->epoch++;
        sandbox->worker = worker;
        world_send(world, (struct event){.type = EVENT_START,
                                         .sandbox = event->sandbox,
                                         .epoch = sandbox->epoch,
                                         .worker = worker});
    }
}

static uint32_t largest(const struct world *world)
{
    uint32_t cpu = 0;

    for (size_t i = 0; i < world->trace->worker_count; i++) {
        const struct shape *shape = &world->trace->workers[i];

        cpu = shape->cpu > cpu ? shape->cpu : cpu;
    }
    return cpu;
}

void leader_place(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];
    struct placement_request request = request_of(world, event->sandbox);
    const struct placement_rule rule = {.workers = sandbox->refused,
                                        .kind = PLACEMENT_FORBIDDEN,
                                        .refusal = PLACEMENT_EXCLUDED};
    size_t chosen;
    int rv;

    if (world->setup->rival != RIVAL_NONE) {
        place_by_rival(world, event);
        return;
    }
    if (waits(world, event) || sandbox->is_claimed || sandbox->is_over) {
        return;
    }
    request.rules = &rule;
    request.rule_count = sandbox->tries > 0 ? 1 : 0;
    rv = placement_choose(&world->workers, &request, &world->rng, &chosen);
    if (rv == ERR_NO_CAPACITY) {
        if (sandbox->has_run) {
            /* Its worker was lost, so it waits until there is room. */
            memset(sandbox->refused, 0, sizeof(sandbox->refused));
            sandbox->tries = 0;
            world_after(world, AGAIN_MS, *event);
        } else {
            world->result->unplaced_big +=
                world_counts(world, event->sandbox) &&
                request.cpu > largest(world) / 2;
        }
        return;
    }
    ensure(rv == 0);
    placement_workers_reserve(&world->workers, chosen, &request);
    sandbox->epoch++;
    world_after(world, 1 + rng_below(&world->rng, COMMIT_MS),
                (struct event){.type = EVENT_CLAIMED,
                               .sandbox = event->sandbox,
                               .epoch = sandbox->epoch,
                               .worker = (uint32_t)chosen,
                               .term = world->term});
}

/* Places a sandbox at once, or as soon as there is a leader. */
static void place_again(struct world *world, uint32_t sandbox)
{
    const struct event event = {.type = EVENT_PLACE, .sandbox = sandbox};

    leader_place(world, &event);
}

void leader_claimed(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];
    struct host *host = &world->hosts[event->worker];
    const struct arrival *need = &world->trace->arrivals[event->sandbox];
    const struct placement_request request = request_of(world, event->sandbox);
    bool is_by_former = event->term != world->term;
    struct event start = *event;

    /* The leader was killed meanwhile: its entry may be lost, and then the
     * client asks again. Or it is committed before the next leader begins. */
    if (is_by_former && rng_below(&world->rng, 2) == 0) {
        place_again(world, event->sandbox);
        return;
    }
    if (!host->has_lease) {
        placement_workers_release(&world->workers, event->worker, &request);
        place_again(world, event->sandbox);
        return;
    }
    host->committed.cpu += need->cpu;
    host->committed.memory += need->memory;
    host->committed.sandboxes++;
    sandbox->is_claimed = true;
    sandbox->worker = event->worker;
    start.type = EVENT_START;
    if (is_by_former) {
        world_after(world, world->leader_ms - world->now_ms, start);
    } else {
        world_send(world, start);
    }
}

/* The log no longer has the claim. */
static void release(struct world *world, uint32_t number)
{
    struct sandbox *sandbox = &world->sandboxes[number];
    struct host *host = &world->hosts[sandbox->worker];
    const struct arrival *need = &world->trace->arrivals[number];
    const struct placement_request request = request_of(world, number);

    ensure(host->committed.sandboxes > 0);
    host->committed.cpu -= need->cpu;
    host->committed.memory -= need->memory;
    host->committed.sandboxes--;
    sandbox->is_claimed = false;
    placement_workers_release(&world->workers, sandbox->worker, &request);
}

void leader_refused(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];

    if (waits(world, event) || !sandbox->is_claimed ||
        sandbox->epoch != event->epoch) {
        return;
    }
    release(world, event->sandbox);
    know_load(world, event); /* the refusal says why */
    sandbox->refused[event->worker / PLACEMENT_BLOCK] |=
        (uint64_t)1 << event->worker % PLACEMENT_BLOCK;
    sandbox->tries++;
    if (sandbox->tries < TRIES_MAX) {
        place_again(world, event->sandbox);
    }
}

void leader_ended(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];

    if (world->setup->rival != RIVAL_NONE || waits(world, event) ||
        !sandbox->is_claimed || sandbox->epoch != event->epoch) {
        return;
    }
    release(world, event->sandbox);
    sandbox->is_over = true;
}

/* --- Workers -------------------------------------------------------------- */

void host_reported(struct world *world, const struct event *event)
{
    struct host *host = &world->hosts[event->worker];
    const struct shape *shape = &world->trace->workers[event->worker];

    if (world->setup->rival != RIVAL_NONE) {
        host->is_seen = true;
        host->seen = (struct amounts){
            .cpu = (uint32_t)((uint64_t)event->load[0] * shape->cpu / 1000),
            .memory =
                (uint32_t)((uint64_t)event->load[1] * shape->memory / 1000),
            .sandboxes = event->load[2]};
        return;
    }
    if (!world_has_leader(world)) {
        return; /* lost */
    }
    know_load(world, event);
}

void leader_expired(struct world *world, const struct event *event)
{
    struct host *host = &world->hosts[event->worker];

    if (waits(world, event)) {
        return;
    }
    host->has_lease = false;
    host->committed = (struct amounts){0};
    leader_know(world, event->worker);
    for (uint32_t i = 0; i < world->trace->arrival_count; i++) {
        struct sandbox *sandbox = &world->sandboxes[i];

        if (sandbox->is_claimed && sandbox->worker == event->worker) {
            sandbox->is_claimed = false;
            place_again(world, i);
        }
    }
}
