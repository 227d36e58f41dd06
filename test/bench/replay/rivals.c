/* SPDX-License-Identifier: Apache-2.0
 * How others choose a worker, by what it reported last. */
#include "bench/replay/world.h"

static bool seems_free(const struct world *world, uint32_t worker,
                       const struct arrival *need)
{
    const struct host *host = &world->hosts[worker];
    const struct shape *shape = &world->trace->workers[worker];

    return host->seen.cpu + need->cpu <= shape->cpu &&
           host->seen.memory + need->memory <= shape->memory &&
           host->seen.sandboxes < shape->slots;
}

/* Returns how good a worker is; the greatest is chosen. */
static double merit_of(struct world *world, uint32_t worker, uint32_t sandbox)
{
    const struct host *host = &world->hosts[worker];
    const struct shape *shape = &world->trace->workers[worker];
    const uint32_t name[2] = {worker, 0};

    switch (world->setup->rival) {
    case RIVAL_BEST:
    case RIVAL_TWO:
        return -0.4 * host->seen.cpu / shape->cpu -
               0.4 * host->seen.memory / shape->memory -
               0.2 * host->seen.sandboxes / shape->slots;
    case RIVAL_COUNT:
        return -(double)host->seen.sandboxes;
    case RIVAL_HASH:
        return (double)placement_weight(bytes_of(&sandbox, sizeof(sandbox)),
                                        bytes_of(name, sizeof(name)));
    case RIVAL_RANDOM:
    case RIVAL_NONE:
        break;
    }
    return (double)rng_below(&world->rng, 1 << 30);
}

static uint32_t any_free(struct world *world, const struct arrival *need)
{
    uint32_t chosen = WORKERS_MAX;
    uint64_t count = 0;

    for (uint32_t i = 0; i < world->trace->worker_count; i++) {
        if (seems_free(world, i, need) &&
            rng_below(&world->rng, ++count) == 0) {
            chosen = i;
        }
    }
    return chosen;
}

uint32_t rival_choose(struct world *world, uint32_t sandbox)
{
    const struct arrival *need = &world->trace->arrivals[sandbox];
    uint32_t chosen = WORKERS_MAX;
    double best = 0;

    if (world->setup->rival == RIVAL_TWO) {
        uint32_t first = any_free(world, need);
        uint32_t second = any_free(world, need);

        return first == WORKERS_MAX || merit_of(world, first, sandbox) >=
                                           merit_of(world, second, sandbox)
                   ? first
                   : second;
    }
    for (uint32_t i = 0; i < world->trace->worker_count; i++) {
        double merit = merit_of(world, i, sandbox);

        if ((chosen == WORKERS_MAX || merit > best) &&
            (world->setup->rival == RIVAL_HASH || /* looks at no load */
             seems_free(world, i, need))) {
            chosen = i;
            best = merit;
        }
    }
    return chosen;
}
