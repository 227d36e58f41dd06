/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/heat.h"

enum {
    PERMILLE = PLACEMENT_POINT / 10,
    AVERAGE_TICKS = 3000 / HEAT_TICK_MS, /* the time constant */
    HYSTERESIS = 10 * PLACEMENT_POINT,
    WARM_UP_MS = 3 * HEAT_SETTLE_MS, /* of a sandbox after a move */
};

static uint8_t percent_of(uint32_t load)
{
    return (uint8_t)((load + PLACEMENT_POINT / 2) / PLACEMENT_POINT);
}

struct heat_percents heat_percents(const struct heat *heat)
{
    return (struct heat_percents){percent_of(heat->load[HEAT_CPU]),
                                  percent_of(heat->load[HEAT_MEMORY])};
}

void heat_add(struct heat *heat, const struct load *report)
{
    uint32_t cpu = report->figures[LOAD_CPU] * (uint32_t)PERMILLE;

    /* A new worker has no past to average, and its first report may be late. */
    if (heat_is_known(heat)) {
        cpu =
            (heat->load[HEAT_CPU] * (AVERAGE_TICKS - 1) + cpu) / AVERAGE_TICKS;
    }
    heat->ticks++;
    heat->load[HEAT_CPU] = cpu;
    heat->load[HEAT_MEMORY] = report->figures[LOAD_MEMORY] * (uint32_t)PERMILLE;
}

bool heat_is_known(const struct heat *heat)
{
    return heat->ticks >= AVERAGE_TICKS;
}

void heat_describe(const struct heat *heat, struct placement_candidate *row)
{
    row->cpu_load_permille = (uint16_t)(heat->load[HEAT_CPU] / PERMILLE);
    row->cpu_passing_permille = 0;
    row->memory_load_permille = (uint16_t)(heat->load[HEAT_MEMORY] / PERMILLE);
}

void heat_compare(struct heat *heat, uint32_t coolest, uint64_t now_ms)
{
    int64_t lead = (int64_t)heat_sum(heat->load) - coolest;

    if (lead < HEAT_THRESHOLD - HYSTERESIS) {
        heat->hot_ms = 0;
    } else if (lead > HEAT_THRESHOLD && heat->hot_ms == 0) {
        heat->hot_ms = now_ms;
    }
}

bool heat_may_shed_again(const struct heat *heat, uint64_t shed_ms)
{
    return shed_ms == 0 || heat->hot_ms > shed_ms + WARM_UP_MS;
}

static bool is_only_target_full(int from_permille, int to_permille)
{
    return to_permille * PERMILLE >= HEAT_CEILING &&
           (to_permille - from_permille) * PERMILLE > HEAT_THRESHOLD;
}

bool heat_forbids_move(const struct placement_candidate *from,
                       const struct placement_candidate *to)
{
    int lead = (to->cpu_load_permille + to->memory_load_permille -
                from->cpu_load_permille - from->memory_load_permille) *
               PERMILLE;

    /* A worker that has shed load has its few sandboxes for a reason, unless it
     * has become much cooler than the source. */
    return lead > (to->has_shed ? -HEAT_THRESHOLD : HEAT_THRESHOLD) ||
           is_only_target_full(from->cpu_load_permille,
                               to->cpu_load_permille) ||
           is_only_target_full(from->memory_load_permille,
                               to->memory_load_permille);
}
