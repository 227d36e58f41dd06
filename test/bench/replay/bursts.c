/* SPDX-License-Identifier: Apache-2.0 */
#include "bench/replay/bursts.h"

#include "base/ensure.h"
#include "lib/placement_steps.h"
#include "placement/balance.h"
#include "placement/cpu_history.h"
#include "placement/explain.h"

enum { WORKERS = 3, SANDBOXES = 900, BURST_MS = 1000, WARM_MS = 30000 };

struct bursts {
    struct burst_setup setup;
    struct rng noise;
    struct rng choices;
    int now_ms; /* the burst begins at 0 */
    struct load reports[WORKERS];
    struct load_filter filters[WORKERS];
    struct cpu_history histories[WORKERS];
    struct placement_workers workers;
};

static uint16_t reading_of(struct bursts *world, size_t worker)
{
    switch (world->setup.readings) {
    case BURST_JUMPING:
        if (world->now_ms % 1000 != 0) {
            return world->reports[worker].figures[LOAD_CPU];
        }
        return rng_below(&world->noise, 2) == 0 ? 200 : 1000;
    case BURST_BOOT:
        return worker == WORKERS - 1 ? 400 : 1000;
    case BURST_DIP:
        return worker == 0 && world->now_ms >= -3000 ? 200 : 1000;
    case BURST_HOT:
        return worker == 0 && world->now_ms >= -10000 ? 950 : 200;
    case BURST_READINGS:
        break;
    }
    ensure_unreachable();
}

static void measure(struct bursts *world)
{
    struct cpu_floor floor = {0};

    for (size_t i = 0; i < WORKERS; i++) {
        world->reports[i].figures[LOAD_CPU] = reading_of(world, i);
        (void)load_filter_add(&world->filters[i], &world->reports[i]);
        cpu_history_add(&world->histories[i],
                        world->filters[i].value.figures[LOAD_CPU]);
        cpu_floor_add(&floor, &world->histories[i]);
    }
    for (size_t i = 0; i < WORKERS; i++) {
        struct placement_candidate row = world->workers.rows[i];

        load_describe(&world->filters[i].value, &row);
        if (!world->setup.uses_latest) {
            cpu_history_describe(&world->histories[i], &floor, &row);
        }
        placement_workers_set(&world->workers, i, &row);
    }
}

static void place(struct bursts *world, int count)
{
    static const struct placement_request request = {0};

    for (int i = 0; i < count; i++) {
        size_t chosen = 0;

        ensure(placement_choose(&world->workers, &request, &world->choices,
                                &chosen) == 0);
        placement_explain(&world->workers, &request, chosen);
        if (world->setup.has_caller &&
            placement_keeps_balance(&world->workers, &request, 0)) {
            chosen = 0;
        }
        placement_workers_reserve(&world->workers, chosen, &request);
    }
}

struct burst_result burst_run(struct burst_setup setup, uint64_t seed)
{
    static const struct placement_candidate empty = {
        .cpu_capacity = 4000, .memory_capacity = 4096, .is_ready = true};
    struct bursts world = {.setup = setup,
                           .now_ms =
                               setup.readings == BURST_BOOT ? -1000 : -WARM_MS};
    struct burst_result result;
    uint64_t most = 0;

    rng_init(&world.noise, seed);
    rng_init(&world.choices, ~seed);
    ensure(placement_workers_resize(&world.workers, WORKERS) == 0);
    for (size_t i = 0; i < WORKERS; i++) {
        placement_workers_set(&world.workers, i, &empty);
    }
    for (; world.now_ms < BURST_MS; world.now_ms += CPU_HISTORY_TICK_MS) {
        measure(&world);
        if (world.now_ms >= 0) {
            place(&world, SANDBOXES * CPU_HISTORY_TICK_MS / BURST_MS);
        }
    }
    for (size_t i = 0; i < WORKERS; i++) {
        most = u64_max(most, world.workers.rows[i].sandboxes);
    }
    result.fullest = (double)most * WORKERS / SANDBOXES;
    result.first = world.workers.rows[0].sandboxes;
    placement_workers_close(&world.workers);
    return result;
}
