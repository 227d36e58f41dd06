/* SPDX-License-Identifier: Apache-2.0
 * Private to the planner: the load of each worker, by resources or by number.
 */
#ifndef QUORATE_PLACEMENT_PLANNER_LOADS_H
#define QUORATE_PLACEMENT_PLANNER_LOADS_H

#include "placement/planner.h"

struct planner_worker {
    uint64_t load; /* thousandths of a point, after all moves */
    uint32_t out;  /* moves under way */
    uint32_t in;
    /* What leaves with them. */
    uint64_t cpu_leaving;
    uint64_t memory_leaving;
    struct { /* what comes with moves that the caller doesn't know yet */
        uint32_t cpu;
        uint32_t memory;
        uint32_t sandboxes;
    } coming;
    /* It gets its share of a join once the measured loads allow moves from the
     * worker in this row. */
    bool is_deferred;
    size_t deferred_from;
    bool was_source; /* in an earlier pass of the current plan */
    bool is_done;    /* the current pass has looked at its sandboxes */
    bool is_tried;   /* as a target, for the current move */
};

/* Returns the load that these amounts cause on a worker in the current pass. */
uint64_t planner_load_of(const struct planner *planner,
                         const struct placement_candidate *row, uint64_t cpu,
                         uint64_t memory, uint64_t sandboxes);

void planner_weigh_by_number(struct planner *planner,
                             const struct placement_workers *workers);

#endif
