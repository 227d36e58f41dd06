/* SPDX-License-Identifier: Apache-2.0 */
#include "bench/replay/replay.h"

#include "base/ensure.h"
#include "base/mem.h"
#include "bench/replay/world.h"
#include "lib/placement_steps.h"

#include <stdlib.h>

enum {
    LINK_MS = 5,
    REPEAT_MS = 200, /* of a message that was lost */
    SLOW_MS = 2000,
    ELECTION_MS = 500, /* the default; an election takes up to twice this */
    SAMPLE_MS = 1000,
    CALM_MS = 10000,
    LATEST_MS = 5000,
};

void world_after(struct world *world, uint64_t ms, struct event event)
{
    event.at_ms = world->now_ms + ms;
    events_add(&world->events, event);
}

void world_send(struct world *world, struct event event)
{
    uint64_t ms = 1 + rng_below(&world->rng, LINK_MS);

    while (rng_below(&world->rng, 1000) < world->setup->loss_permille) {
        ms += REPEAT_MS;
    }
    if (rng_below(&world->rng, 1000) < world->setup->slow_permille) {
        ms += rng_below(&world->rng, SLOW_MS);
    }
    world_after(world, ms, event);
}

bool world_has_leader(const struct world *world)
{
    return world->has_leader;
}

/* The last ones may not have begun at the end, which says nothing. */
bool world_counts(const struct world *world, uint32_t sandbox)
{
    uint64_t at_ms = world->trace->arrivals[sandbox].at_ms;

    return at_ms >= world->trace->warm_ms &&
           at_ms + LATEST_MS <= world->trace->end_ms;
}

static uint64_t mean(struct world *world, uint64_t ms)
{
    return 1 + rng_below(&world->rng, 2 * ms);
}

static void kill_leader(struct world *world, const struct event *event)
{
    world_after(world, mean(world, world->setup->leader_kill_ms), *event);
    if (world_has_leader(world)) {
        world->has_leader = false;
        world->term++;
        world->leader_ms =
            world->now_ms + ELECTION_MS + rng_below(&world->rng, ELECTION_MS);
        world->result->leaders++;
        world_after(world, world->leader_ms - world->now_ms,
                    (struct event){.type = EVENT_LEADER});
    }
}

/* --- Measurements --------------------------------------------------------- */

static void note_excess(struct world *world)
{
    uint64_t since_ms = world->now_ms - world->trace->join_ms;
    uint64_t excess;

    if (world->trace->join_ms == 0 || world->now_ms < world->trace->join_ms) {
        return;
    }
    excess = hosts_excess(world);
    if (world->result->fewest_moves == 0) {
        world->result->fewest_moves = excess; /* nothing has moved yet */
    } else if (excess == 0 && world->result->even_ms == 0) {
        world->result->even_ms = since_ms;
    }
}

static void sample(struct world *world, const struct event *event)
{
    struct replay_result *result = world->result;
    double least = 1e9;
    double most = 0;

    world_after(world, SAMPLE_MS, *event);
    placement_workers_age(&world->workers, SAMPLE_MS, REPORT_MS);
    if (world->now_ms < world->trace->warm_ms) {
        return;
    }
    note_excess(world);
    for (size_t i = 0; i < world->trace->worker_count; i++) {
        const struct host *host = &world->hosts[i];
        const struct shape *shape = &world->trace->workers[i];
        double load = 100.0 * host->running.cpu / shape->cpu +
                      100.0 * host->running.memory / shape->memory;

        least = host->is_up && load < least ? load : least;
        most = host->is_up && load > most ? load : most;
    }
    result->differences[result->difference_count++] = most - least;
    if (world->has_leader && world->now_ms >= world->leader_ms + CALM_MS) {
        world->calm_sum += most - least;
        world->calm_count++;
    }
}

static int compare(const void *left, const void *right)
{
    const double *a = left;
    const double *b = right;

    return (*a > *b) - (*a < *b);
}

static void conclude(struct world *world)
{
    struct replay_result *result = world->result;
    size_t count = result->difference_count;
    double *sorted = mem_copy(result->differences, count * sizeof(*sorted));

    ensure(sorted != NULL && count > 0);
    for (size_t i = 0; i < count; i++) {
        result->difference_mean += sorted[i] / (double)count;
    }
    qsort(sorted, count, sizeof(*sorted), compare);
    result->difference_p95 = sorted[count * 95 / 100];
    result->calm_mean = world->calm_sum / (double)(world->calm_count + 1);
    mem_free(sorted);
}

/* --- Time ----------------------------------------------------------------- */

static void handle(struct world *world, const struct event *event)
{
    switch (event->type) {
    case EVENT_PLACE:
        leader_place(world, event);
        break;
    case EVENT_CLAIMED:
        leader_claimed(world, event);
        break;
    case EVENT_START:
        host_start(world, event);
        break;
    case EVENT_REFUSED:
        leader_refused(world, event);
        break;
    case EVENT_END:
        host_end(world, event);
        break;
    case EVENT_ENDED:
        leader_ended(world, event);
        break;
    case EVENT_REPORT:
        host_report(world, event);
        break;
    case EVENT_REPORTED:
        host_reported(world, event);
        break;
    case EVENT_OTHERS:
        host_others(world, event);
        break;
    case EVENT_SAMPLE:
        sample(world, event);
        break;
    case EVENT_NO_LEADER:
        kill_leader(world, event);
        break;
    case EVENT_LEADER:
        leader_elected(world);
        break;
    case EVENT_NO_WORKER:
        host_kill(world, event);
        break;
    case EVENT_EXPIRED:
        leader_expired(world, event);
        break;
    case EVENT_WORKER:
        host_return(world, event);
        break;
    case EVENT_REBALANCE:
        leader_rebalance(world, event);
        break;
    case EVENT_MOVED:
        leader_moved(world, event);
        break;
    }
}

static void begin(struct world *world)
{
    const struct trace *trace = world->trace;
    const struct replay_setup *setup = world->setup;

    ensure(trace->worker_count <= WORKERS_MAX);
    ensure(placement_workers_resize(&world->workers, trace->worker_count) == 0);
    for (uint32_t i = 0; i < trace->worker_count; i++) {
        world->hosts[i] = (struct host){.is_up = true, .has_lease = true};
        if (trace->join_ms > 0 && i == trace->worker_count - 1) {
            world->hosts[i] = (struct host){0};
            world_after(world, trace->join_ms + 1,
                        (struct event){.type = EVENT_WORKER, .worker = i});
        }
        leader_know(world, i);
        world_after(world, rng_below(&world->rng, REPORT_MS),
                    (struct event){.type = EVENT_REPORT, .worker = i});
        if (setup->other_permille > 0) {
            world_after(world, 0,
                        (struct event){.type = EVENT_OTHERS, .worker = i});
        }
    }
    world->has_leader = true;
    world_after(world, SAMPLE_MS, (struct event){.type = EVENT_SAMPLE});
    if (setup->rebalance_ms > 0) {
        world_after(world, setup->rebalance_ms,
                    (struct event){.type = EVENT_REBALANCE});
    }
    if (setup->leader_kill_ms > 0) {
        world_after(world, mean(world, setup->leader_kill_ms),
                    (struct event){.type = EVENT_NO_LEADER});
    }
    if (setup->worker_kill_ms > 0) {
        world_after(world, mean(world, setup->worker_kill_ms),
                    (struct event){.type = EVENT_NO_WORKER});
    }
}

static void arrive(struct world *world, uint32_t sandbox)
{
    const struct event place = {.type = EVENT_PLACE, .sandbox = sandbox};

    world->sandboxes[sandbox].left_ms = world->trace->arrivals[sandbox].life_ms;
    world->result->arrivals += world_counts(world, sandbox);
    leader_place(world, &place);
}

/* Lets the next thing happen: an arrival, which needs no event, or an event.
 * False: the trace is over. */
static bool step(struct world *world)
{
    const struct trace *trace = world->trace;
    struct event event;

    /* There is always an event: the next sample. */
    if (world->next_arrival < trace->arrival_count &&
        trace->arrivals[world->next_arrival].at_ms <=
            world->events.heap[0].at_ms) {
        world->now_ms = trace->arrivals[world->next_arrival].at_ms;
        arrive(world, world->next_arrival++);
        return true;
    }
    ensure(events_next(&world->events, &event));
    ensure(event.at_ms >= world->now_ms);
    world->now_ms = event.at_ms;
    if (event.at_ms > trace->end_ms) {
        return false;
    }
    handle(world, &event);
    return true;
}

void replay_run(const struct trace *trace, const struct replay_setup *setup,
                uint64_t seed, struct replay_result *ret_result)
{
    struct world *world = mem_alloc(sizeof(*world));

    ensure(world != NULL);
    *ret_result = (struct replay_result){
        .differences =
            mem_alloc_array(trace->end_ms / SAMPLE_MS + 1, sizeof(double))};
    world->trace = trace;
    world->setup = setup;
    world->result = ret_result;
    world->sandboxes =
        mem_alloc_array(trace->arrival_count, sizeof(*world->sandboxes));
    ensure(world->sandboxes != NULL);
    ensure(ret_result->differences != NULL);
    rng_init(&world->rng, seed);
    begin(world);
    while (step(world)) {
        continue;
    }
    conclude(world);
    planner_close(&world->planner);
    placement_workers_close(&world->workers);
    events_close(&world->events);
    mem_free(world->sandboxes);
    mem_free(world);
}

void replay_result_close(struct replay_result *result)
{
    mem_free(result->differences);
    result->differences = NULL;
}
