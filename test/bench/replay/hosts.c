/* SPDX-License-Identifier: Apache-2.0
 * The workers: they refuse what does not fit beside what runs there. */
#include "base/ensure.h"
#include "bench/replay/world.h"

enum { OTHERS_MS = 20000, BACK_MS = 30000, LEASE_MS = 4000 };

void amounts_add(struct amounts *sum, const struct arrival *need)
{
    sum->cpu += need->cpu;
    sum->memory += need->memory;
    sum->sandboxes++;
}

void amounts_take(struct amounts *sum, const struct arrival *need)
{
    ensure(sum->sandboxes > 0);
    sum->cpu -= need->cpu;
    sum->memory -= need->memory;
    sum->sandboxes--;
}

static uint64_t used_cpu(const struct host *host)
{
    return (uint64_t)host->running.cpu + host->others.cpu;
}

static uint64_t used_memory(const struct host *host)
{
    return (uint64_t)host->running.memory + host->others.memory;
}

bool host_is_overloaded(const struct world *world, uint32_t worker)
{
    const struct host *host = &world->hosts[worker];
    const struct shape *shape = &world->trace->workers[worker];

    return used_cpu(host) > shape->cpu || used_memory(host) > shape->memory;
}

bool host_has_room(const struct world *world, uint32_t worker,
                   const struct arrival *need)
{
    const struct host *host = &world->hosts[worker];
    const struct shape *shape = &world->trace->workers[worker];

    return used_cpu(host) + need->cpu <= shape->cpu &&
           used_memory(host) + need->memory <= shape->memory &&
           host->running.sandboxes < shape->slots;
}

/* --- Reports -------------------------------------------------------------- */

static void load_of(const struct world *world, uint32_t worker, uint32_t *load)
{
    const struct host *host = &world->hosts[worker];
    const struct shape *shape = &world->trace->workers[worker];

    load[0] = (uint32_t)(used_cpu(host) * 1000 / shape->cpu);
    load[1] = (uint32_t)(used_memory(host) * 1000 / shape->memory);
    load[2] = host->running.sandboxes;
}

/* Reports a greater change soon. Others only report from time to time. */
void host_changed(struct world *world, uint32_t worker)
{
    struct host *host = &world->hosts[worker];
    uint64_t since_ms = world->now_ms - host->reported_ms;
    uint32_t load[3];
    uint32_t change = 0;

    load_of(world, worker, load);
    for (size_t i = 0; i < 2; i++) {
        uint32_t last = host->reported[i];
        uint32_t step = load[i] > last ? load[i] - last : last - load[i];

        change = step > change ? step : change;
    }
    if (world->setup->rival == RIVAL_NONE && change >= REPORT_STEP &&
        !host->will_report) {
        host->will_report = true;
        world_after(
            world, since_ms < REPORT_SOON_MS ? REPORT_SOON_MS - since_ms : 0,
            (struct event){.type = EVENT_REPORT, .worker = worker, .epoch = 1});
    }
}

/* `epoch` 0: the regular one. */
void host_report(struct world *world, const struct event *event)
{
    struct host *host = &world->hosts[event->worker];
    struct event report = {.type = EVENT_REPORTED, .worker = event->worker};

    if (event->epoch == 0) {
        world_after(world, REPORT_MS, *event);
    } else {
        host->will_report = false;
    }
    if (!host->is_up) {
        return;
    }
    load_of(world, event->worker, report.load);
    host->reported[0] = report.load[0];
    host->reported[1] = report.load[1];
    host->reported_ms = world->now_ms;
    if (rng_below(&world->rng, 1000) >= world->setup->loss_permille) {
        world_send(world, report); /* a lost one is not repeated */
    }
}

void host_others(struct world *world, const struct event *event)
{
    struct host *host = &world->hosts[event->worker];
    const struct shape *shape = &world->trace->workers[event->worker];
    uint64_t permille =
        rng_below(&world->rng, world->setup->other_permille + 1);

    host->others.cpu = (uint32_t)(shape->cpu * permille / 1000);
    host->others.memory = (uint32_t)(shape->memory * permille / 1000);
    host_changed(world, event->worker);
    world_after(world, rng_below(&world->rng, 2 * OTHERS_MS), *event);
}

/* --- Sandboxes ------------------------------------------------------------ */

void host_start(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];
    const struct arrival *need = &world->trace->arrivals[event->sandbox];
    struct host *host = &world->hosts[event->worker];
    struct event next = *event;

    if (!host->is_up || sandbox->epoch != event->epoch) {
        return; /* the end of the lease settles it, or a later claim */
    }
    if (world->setup->rival == RIVAL_NONE &&
        !host_has_room(world, event->worker, need)) {
        world->result->refusals += world_counts(world, event->sandbox);
        next.type = EVENT_REFUSED;
        load_of(world, event->worker, next.load);
        world_send(world, next);
        return;
    }
    amounts_add(&host->running, need);
    if (world_counts(world, event->sandbox)) {
        world->result->placed += !sandbox->has_run;
        world->result->overloads += host_is_overloaded(world, event->worker);
    }
    sandbox->is_running = true;
    sandbox->has_run = true;
    sandbox->start_ms = world->now_ms;
    next.type = EVENT_END;
    world_after(world, sandbox->left_ms, next);
    host_changed(world, event->worker);
}

void host_end(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];
    struct event ended = *event;

    if (!sandbox->is_running || sandbox->epoch != event->epoch) {
        return;
    }
    amounts_take(&world->hosts[event->worker].running,
                 &world->trace->arrivals[event->sandbox]);
    sandbox->is_running = false;
    host_changed(world, event->worker);
    ended.type = EVENT_ENDED;
    world_send(world, ended);
}

/* --- Faults --------------------------------------------------------------- */

static uint64_t mean(struct world *world, uint64_t ms)
{
    return rng_below(&world->rng, 2 * ms) + 1;
}

void host_kill(struct world *world, const struct event *event)
{
    uint32_t worker =
        (uint32_t)rng_below(&world->rng, world->trace->worker_count);
    struct host *host = &world->hosts[worker];

    world_after(world, mean(world, world->setup->worker_kill_ms), *event);
    if (!host->is_up || !host->has_lease) {
        return;
    }
    host->is_up = false;
    host->running = (struct amounts){0};
    for (size_t i = 0; i < world->trace->arrival_count; i++) {
        struct sandbox *sandbox = &world->sandboxes[i];

        if (sandbox->is_running && sandbox->worker == worker) {
            uint64_t ran_ms = world->now_ms - sandbox->start_ms;

            sandbox->is_running = false;
            sandbox->left_ms -= ran_ms < sandbox->left_ms ? ran_ms : 0;
        }
    }
    world->result->workers++;
    world_after(world, LEASE_MS,
                (struct event){.type = EVENT_EXPIRED, .worker = worker});
    world_after(world, BACK_MS,
                (struct event){.type = EVENT_WORKER, .worker = worker});
}

void host_return(struct world *world, const struct event *event)
{
    struct host *host = &world->hosts[event->worker];

    if (host->has_lease || !world_has_leader(world)) {
        world_after(world, 1000, *event); /* the old lease is not over yet */
        return;
    }
    host->is_up = true;
    host->has_lease = true;
    leader_know(world, event->worker);
    host->joined_ms = world->now_ms;
    planner_joined(&world->planner);
    host_changed(world, event->worker);
}

uint64_t hosts_excess(const struct world *world)
{
    uint64_t all = 0;
    uint64_t excess = 0;

    for (size_t i = 0; i < world->trace->worker_count; i++) {
        all += world->hosts[i].running.sandboxes;
    }
    for (size_t i = 0; i < world->trace->worker_count; i++) {
        uint64_t most = all * 11 / 10 / world->trace->worker_count;
        uint64_t count = world->hosts[i].running.sandboxes;

        excess += count > most ? count - most : 0;
    }
    return excess;
}
