/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/cpu_history.h"

#include "base/numbers.h"

enum {
    OUTLIERS = 1500 / CPU_HISTORY_TICK_MS, /* at each end of a range */
    BOOT_READINGS = 3000 / CPU_HISTORY_TICK_MS,
    LATEST_PART = 10,
};

void cpu_history_add(struct cpu_history *history, uint16_t reading)
{
    uint16_t sorted[CPU_HISTORY_READINGS];

    history->readings[history->count++ % CPU_HISTORY_READINGS] = reading;
    for (size_t i = 0; i < CPU_HISTORY_READINGS; i++) {
        size_t place = i;

        for (; place > 0 && sorted[place - 1] > history->readings[i]; place--) {
            sorted[place] = sorted[place - 1];
        }
        sorted[place] = history->readings[i];
    }
    history->low = sorted[OUTLIERS];
    history->high = sorted[CPU_HISTORY_READINGS - 1 - OUTLIERS];
}

static bool is_booting(const struct cpu_history *history)
{
    return history->count < BOOT_READINGS;
}

void cpu_floor_add(struct cpu_floor *floor, const struct cpu_history *history)
{
    if (is_booting(history)) {
        return;
    }
    if (!floor->has_workers || history->high < floor->lowest_high) {
        floor->lowest_high = history->high;
    }
    if (history->low > floor->highest_low) {
        floor->highest_low = history->low;
    }
    floor->has_workers = true;
}

void cpu_history_describe(const struct cpu_history *history,
                          const struct cpu_floor *floor,
                          struct placement_candidate *row)
{
    /* Without the floor, a dip of one among equally busy workers would count
     * for as long as it is in the range. */
    uint64_t lasting =
        u64_max(history->low, u64_min(floor->highest_low, floor->lowest_high));
    uint64_t latest = is_booting(history) ? lasting : row->cpu_load_permille;

    row->cpu_load_permille =
        (uint16_t)((lasting * (LATEST_PART - 1) + latest) / LATEST_PART);
    row->cpu_passing_permille = (int16_t)((int)latest - row->cpu_load_permille);
}
