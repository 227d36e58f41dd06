/* SPDX-License-Identifier: Apache-2.0
 * The decisions are those of placement/heat.h and placement/shedding.h. Only
 * the measurements and the moves are simulated. */
#include "bench/replay/shifting.h"

#include "base/ensure.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "placement/shedding.h"

enum {
    WORKERS = 20,
    EACH = 100,
    SANDBOXES = WORKERS * EACH,
    FULL = PLACEMENT_SCORE_MAX, /* the CPU of a worker */
    IDLE = FULL / 1000,
    END_MS = 3600000,
    SHIFT_MS = 30000,
    SAMPLE_MS = 10000,
};

struct tenant {
    size_t worker;
    uint64_t demand;
    uint64_t sampled;
    uint64_t busy_until_ms;
    uint64_t shed_ms;
};

struct shifting {
    struct rng loads;
    struct rng noise;
    uint64_t now_ms;
    uint64_t moved_ms;
    struct tenant tenants[SANDBOXES];
    uint64_t demands[WORKERS];
    struct heat heats[WORKERS];
    struct shedding_evidence evidence[WORKERS];
    uint32_t coolest;
    struct shedding_offer offers[SANDBOXES];
    struct shifting_result result;
};

/* 4 to 10 sandboxes begin to need 5 to 20 % of a worker each. */
static void shift(struct shifting *world)
{
    size_t first = rng_below(&world->loads, WORKERS) * EACH;
    uint64_t until_ms =
        world->now_ms + 120000 + rng_below(&world->loads, 360000);

    for (uint64_t i = 4 + rng_below(&world->loads, 7); i > 0; i--) {
        struct tenant *tenant =
            &world->tenants[first + rng_below(&world->loads, EACH)];

        tenant->demand = (5 + rng_below(&world->loads, 16)) * PLACEMENT_POINT;
        tenant->busy_until_ms = until_ms;
    }
}

static void add_demands(struct shifting *world)
{
    memset(world->demands, 0, sizeof(world->demands));
    for (size_t i = 0; i < SANDBOXES; i++) {
        struct tenant *tenant = &world->tenants[i];

        if (world->now_ms >= tenant->busy_until_ms) {
            tenant->demand = IDLE;
        }
        world->demands[tenant->worker] += tenant->demand;
    }
}

static void move_tenant(void *arg, const struct planner_move *move)
{
    struct shifting *world = arg;
    struct tenant *tenant = &world->tenants[move->sandbox];

    world->demands[tenant->worker] -= tenant->demand;
    world->demands[move->to] += tenant->demand;
    world->evidence[tenant->worker].moved_ms = world->now_ms;
    world->evidence[move->to].moved_ms = world->now_ms;
    tenant->worker = move->to;
    tenant->shed_ms = world->now_ms;
    world->moved_ms = world->now_ms;
    world->result.moves++;
}

static uint64_t blur(struct shifting *world, uint64_t value, uint64_t percent)
{
    return value * (100 - percent + rng_below(&world->noise, 2 * percent + 1)) /
           100;
}

static void measure(struct shifting *world)
{
    uint64_t coolest = UINT32_MAX;

    for (size_t i = 0; i < WORKERS; i++) {
        uint64_t cpu = u64_min(FULL, blur(world, world->demands[i], 10));
        const struct load report = {{(uint16_t)(cpu * LOAD_FULL / FULL)}};

        for (int ms = 0; ms < 1000; ms += HEAT_TICK_MS) {
            heat_add(&world->heats[i], &report);
        }
        coolest = u64_min(coolest, heat_sum(world->heats[i].load));
    }
    world->coolest = (uint32_t)coolest;
    for (size_t i = 0; i < WORKERS; i++) {
        heat_compare(&world->heats[i], world->coolest, world->now_ms);
    }
}

/* On an overloaded worker, a sandbox gets less than it needs. */
static void sample(struct shifting *world)
{
    for (size_t i = 0; i < WORKERS; i++) {
        world->evidence[i].sample_from_ms = world->evidence[i].sample_ms;
        world->evidence[i].sample_ms = world->now_ms;
    }
    for (size_t i = 0; i < SANDBOXES; i++) {
        struct tenant *tenant = &world->tenants[i];

        tenant->sampled = blur(world, tenant->demand, 25) * FULL /
                          u64_max(FULL, world->demands[tenant->worker]);
    }
}

static size_t offer(struct shifting *world, size_t source)
{
    size_t count = 0;

    for (size_t i = 0; i < SANDBOXES; i++) {
        const struct tenant *tenant = &world->tenants[i];

        if (tenant->worker == source) {
            const struct planner_sandbox facts = {.moved_ms = tenant->shed_ms};

            world->offers[count++] = (struct shedding_offer){
                .id = i,
                .usage = {tenant->sampled},
                .may_move = planner_may_move(&facts, world->now_ms) &&
                            heat_may_shed_again(&world->heats[source],
                                                tenant->shed_ms)};
        }
    }
    return count;
}

static void shed(struct shifting *world)
{
    struct shedding_worker workers[WORKERS];
    struct shedding round = {.workers = workers,
                             .worker_count = WORKERS,
                             .moves_left = SANDBOXES,
                             .chosen = move_tenant,
                             .arg = world};

    measure(world);
    if (world->now_ms % SAMPLE_MS == SAMPLE_MS - 1000) {
        sample(world);
    }
    if (!shedding_has_settled(world->moved_ms, world->now_ms)) {
        return;
    }
    for (size_t i = 0; i < WORKERS; i++) {
        workers[i] = (struct shedding_worker){
            .row.sandboxes = SANDBOXES,
            .load = {world->heats[i].load[HEAT_CPU]},
            .total = {FULL, FULL},
            .is_target =
                world->heats[i].hot_ms == 0 &&
                shedding_takes_part(&world->evidence[i], world->now_ms)};
    }
    for (size_t i = 0; i < WORKERS; i++) {
        if (shedding_is_source(&world->evidence[i], world->coolest, false,
                               world->now_ms)) {
            shedding_choose(&round, i, world->offers, offer(world, i));
        }
    }
}

/* Moves the heaviest sandboxes to the coolest workers. */
static void end_overload(struct shifting *world, size_t source)
{
    while (world->demands[source] > FULL) {
        struct planner_move move = {0};
        uint64_t most = 0;

        for (size_t i = 0; i < WORKERS; i++) {
            move.to = world->demands[i] < world->demands[move.to] ? i : move.to;
        }
        for (size_t i = 0; i < SANDBOXES; i++) {
            if (world->tenants[i].worker == source &&
                world->tenants[i].demand > most) {
                most = world->tenants[i].demand;
                move.sandbox = i;
            }
        }
        if (world->demands[move.to] + most > FULL) {
            return;
        }
        move_tenant(world, &move);
    }
}

struct shifting_result shifting_run(enum shifting_method method, uint64_t seed)
{
    struct shifting *world = mem_alloc(sizeof(*world));
    struct shifting_result result;

    ensure(world != NULL);
    rng_init(&world->loads, seed);
    rng_init(&world->noise, ~seed);
    for (size_t i = 0; i < SANDBOXES; i++) {
        world->tenants[i].worker = i / EACH;
    }
    for (size_t i = 0; i < WORKERS; i++) {
        world->evidence[i].heat = &world->heats[i];
    }
    for (world->now_ms = 1000; world->now_ms <= END_MS; world->now_ms += 1000) {
        if (world->now_ms % SHIFT_MS == 0) {
            shift(world);
        }
        add_demands(world);
        for (size_t i = 0; i < WORKERS; i++) {
            if (method == SHIFTING_ORACLE) {
                end_overload(world, i);
            }
            world->result.overloaded_s += world->demands[i] > FULL;
        }
        if (method == SHIFTING_SHED) {
            shed(world);
        }
    }
    result = world->result;
    mem_free(world);
    return result;
}
