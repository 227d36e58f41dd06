/* SPDX-License-Identifier: Apache-2.0
 * The points that a worker gets for a short round trip to the node of
 * `close_to`. Round trips fall into steps that double, so that jitter rarely
 * changes a score. Each step is one preferring rule (constraints.h). */
#ifndef QUORATE_PLACEMENT_CLOSENESS_H
#define QUORATE_PLACEMENT_CLOSENESS_H

#include <stddef.h>
#include <stdint.h>

enum {
    CLOSENESS_STEPS = 10,
    CLOSENESS_STEP_POINTS = 15,
    CLOSENESS_NODES_MAX = 256, /* round trips that one worker reports */
};

#define CLOSENESS_UNKNOWN UINT32_MAX

/* A worker's round trip to one node. */
struct round_trip {
    uint64_t node; /* members_id_of() its name */
    uint32_t us;
};

/* Returns CLOSENESS_STEPS for 0, the node itself; one step less up to 0.5 ms,
 * and one less again for each doubling; 0 beyond 128 ms. */
uint32_t closeness_steps(uint32_t round_trip_us);

/* Sorts round trips for closeness_find(). */
void closeness_sort(struct round_trip *trips, size_t count);

/* Returns the round trip to a node, or CLOSENESS_UNKNOWN. */
uint32_t closeness_find(const struct round_trip *trips, size_t count,
                        uint64_t node);

#endif
