/* SPDX-License-Identifier: Apache-2.0
 * The leader's moves: the production planner, and a log and workers that carry
 * them out. A target refuses what does not fit, and then the sandbox continues
 * at its source. */
#include "base/ensure.h"
#include "bench/replay/world.h"
#include "lib/placement_steps.h"

enum { MOVE_MS = 50 };

static struct placement_request request_of(const struct arrival *need)
{
    return (struct placement_request){.cpu = need->cpu, .memory = need->memory};
}

static void begin_move(struct world *world, const struct planner_move *move)
{
    uint32_t number = (uint32_t)move->sandbox;
    const struct placement_request request =
        request_of(&world->trace->arrivals[number]);

    placement_workers_reserve(&world->workers, move->to, &request);
    world->sandboxes[number].is_moving = true;
    world_after(world, 1 + rng_below(&world->rng, MOVE_MS),
                (struct event){.type = EVENT_MOVED,
                               .sandbox = number,
                               .epoch = world->sandboxes[number].epoch,
                               .worker = (uint32_t)move->to,
                               .load = {(uint32_t)move->from},
                               .term = world->term});
}

/* Offers the running sandboxes of a worker. */
static void offer_all(struct world *world, size_t source)
{
    for (uint32_t i = 0; i < world->next_arrival; i++) {
        const struct sandbox *sandbox = &world->sandboxes[i];
        const struct arrival *need = &world->trace->arrivals[i];

        if (sandbox->is_claimed && sandbox->is_running &&
            sandbox->worker == source) {
            const struct planner_sandbox offer = {.id = i,
                                                  .cpu = need->cpu,
                                                  .memory = need->memory,
                                                  .moved_ms = sandbox->moved_ms,
                                                  .is_moving =
                                                      sandbox->is_moving};

            planner_offer(&world->planner, &offer);
        }
    }
}

void leader_rebalance(struct world *world, const struct event *event)
{
    struct planner_move moves[PLANNER_OUT_MAX];
    size_t source;

    world_after(world, world->setup->rebalance_ms, *event);
    if (!world_has_leader(world)) {
        return;
    }
    ensure(planner_begin(&world->planner, &world->workers, world->now_ms) == 0);
    while (planner_source(&world->planner, &world->workers, &source)) {
        size_t count;

        offer_all(world, source);
        count =
            planner_choose(&world->planner, &world->workers, NULL, NULL, moves);
        for (size_t i = 0; i < count; i++) {
            begin_move(world, &moves[i]);
        }
    }
}

/* The log and both workers, in one step. */
static void carry_out(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];
    const struct arrival *need = &world->trace->arrivals[event->sandbox];
    uint64_t ran_ms = world->now_ms - sandbox->start_ms;

    amounts_take(&world->hosts[sandbox->worker].running, need);
    amounts_take(&world->hosts[sandbox->worker].committed, need);
    amounts_add(&world->hosts[event->worker].running, need);
    amounts_add(&world->hosts[event->worker].committed, need);
    host_changed(world, sandbox->worker);
    host_changed(world, event->worker);
    if (world_counts(world, event->sandbox)) {
        world->result->moves++;
        world->result->overloads += host_is_overloaded(world, event->worker);
        world->result->moved_again +=
            sandbox->moved_ms != 0 &&
            world->now_ms < sandbox->moved_ms + PLANNER_PAUSE_MS;
    }
    sandbox->worker = event->worker;
    sandbox->epoch++;
    sandbox->left_ms -= ran_ms < sandbox->left_ms ? ran_ms : sandbox->left_ms;
    sandbox->start_ms = world->now_ms;
    sandbox->moved_ms = world->now_ms;
    world_after(world, sandbox->left_ms,
                (struct event){.type = EVENT_END,
                               .sandbox = event->sandbox,
                               .epoch = sandbox->epoch,
                               .worker = event->worker});
}

void leader_moved(struct world *world, const struct event *event)
{
    struct sandbox *sandbox = &world->sandboxes[event->sandbox];
    const struct arrival *need = &world->trace->arrivals[event->sandbox];
    const struct placement_request request = request_of(need);
    const struct planner_move move = {.sandbox = event->sandbox,
                                      .from = event->load[0],
                                      .to = event->worker,
                                      .cpu = need->cpu,
                                      .memory = need->memory};

    sandbox->is_moving = false;
    if (event->term != world->term) {
        return; /* the next leader knows nothing of it */
    }
    planner_ended(&world->planner, &move);
    if (sandbox->epoch == event->epoch && sandbox->is_running &&
        world->hosts[event->worker].is_up &&
        world->hosts[event->worker].has_lease &&
        host_has_room(world, event->worker, need)) {
        carry_out(world, event);
        placement_workers_release(&world->workers, event->load[0], &request);
    } else {
        placement_workers_release(&world->workers, event->worker, &request);
    }
}
