/* SPDX-License-Identifier: Apache-2.0
 * The CPU load by which sandboxes are placed. A burst is over before the next
 * reading, so a passing difference would send all of it to one worker.
 *
 * A worker's readings of the last 9 s span a range, without the highest and the
 * lowest 1.5 s. Each worker counts with the low end of its range, but at least
 * with a floor that all share. So workers whose ranges all overlap are equal,
 * and steady readings count in full:
 *
 *   ranges    20..100  20..100  20..20  60..90  95..95
 *   count as  20       20       20      60      95
 *
 * The latest reading adds a tenth of its distance from that value. That breaks
 * ties, but at most 20 sandboxes outweigh it.
 *
 * A new worker's range begins at 0, so the load of its boot doesn't count.
 * Loads are in permille, as load_describe() sets them. */
#ifndef QUORATE_PLACEMENT_CPU_HISTORY_H
#define QUORATE_PLACEMENT_CPU_HISTORY_H

#include "placement/placement.h"

enum {
    CPU_HISTORY_TICK_MS = 500,
    CPU_HISTORY_READINGS = 9000 / CPU_HISTORY_TICK_MS,
};

/* Zeros: a new worker. */
struct cpu_history {
    uint16_t readings[CPU_HISTORY_READINGS]; /* a ring */
    uint16_t low;
    uint16_t high;
    uint64_t count;
};

/* Of the workers that can get sandboxes. Zeros: none so far. */
struct cpu_floor {
    uint16_t highest_low;
    uint16_t lowest_high;
    bool has_workers;
};

/* Adds the worker's latest reading. Call it every CPU_HISTORY_TICK_MS. */
void cpu_history_add(struct cpu_history *history, uint16_t reading);

void cpu_floor_add(struct cpu_floor *floor, const struct cpu_history *history);

/* Splits the CPU reading of a row into the load that counts, and the rest. */
void cpu_history_describe(const struct cpu_history *history,
                          const struct cpu_floor *floor,
                          struct placement_candidate *row);

#endif
