/* SPDX-License-Identifier: Apache-2.0
 * Decides whether a worker is hot: whether its measured CPU plus memory, both
 * in percent, exceed those of the coolest worker by more than HEAT_THRESHOLD.
 * All loads are in thousandths of a point. */
#ifndef QUORATE_PLACEMENT_HEAT_H
#define QUORATE_PLACEMENT_HEAT_H

#include "placement/load.h"
#include "placement/workers.h"

enum {
    HEAT_THRESHOLD = 40 * PLACEMENT_POINT,
    HEAT_MARGIN = 20 * PLACEMENT_POINT,  /* a smaller difference may be noise */
    HEAT_CEILING = 85 * PLACEMENT_POINT, /* a resource is full from here on */
    HEAT_TICK_MS = 250,
    HEAT_SETTLE_MS = 10000, /* until the average reflects a change */
};

enum heat_resource { HEAT_CPU, HEAT_MEMORY, HEAT_RESOURCES };

/* All zeros before the first report. */
struct heat {
    uint32_t load[HEAT_RESOURCES]; /* the CPU is a moving average */
    uint64_t ticks;
    uint64_t hot_ms; /* when the worker became hot; 0: it is not hot */
};

static inline uint32_t heat_sum(const uint32_t load[HEAT_RESOURCES])
{
    return load[HEAT_CPU] + load[HEAT_MEMORY];
}

/* A load as people are told it. That of a hot worker is never zero. */
struct heat_percents {
    uint8_t cpu;
    uint8_t memory;
};

struct heat_percents heat_percents(const struct heat *heat);

static inline bool heat_percents_are_set(struct heat_percents load)
{
    return load.cpu != 0 || load.memory != 0;
}

/* Adds the worker's latest report. Call it every HEAT_TICK_MS. */
void heat_add(struct heat *heat, const struct load *report);

/* Returns whether the worker has had time for its first reports. */
bool heat_is_known(const struct heat *heat);

/* Sets the measured load of a row. */
void heat_describe(const struct heat *heat, struct placement_candidate *row);

/* Updates `hot_ms`, given the heat_sum() of the coolest worker. */
void heat_compare(struct heat *heat, uint32_t coolest, uint64_t now_ms);

/* Returns whether this worker may pass on a sandbox that was shed to it at
 * `shed_ms` (0: never). It may not if it has been hot ever since, because then
 * the heat follows the sandbox, whatever the samples say. */
bool heat_may_shed_again(const struct heat *heat, uint64_t shed_ms);

/* Returns whether the measured loads forbid a move that would only even out
 * counts or declared resources. */
bool heat_forbids_move(const struct placement_candidate *from,
                       const struct placement_candidate *to);

#endif
