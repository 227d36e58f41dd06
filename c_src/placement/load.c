/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/load.h"

#include "base/ensure.h"

enum {
    STEP = 20,
    JUMP = 500,
};

const char *load_figure_name(enum load_figure figure)
{
    static const char *const names[LOAD_FIGURES] = {
        [LOAD_CPU] = "cpu",
        [LOAD_MEMORY] = "memory",
        [LOAD_RUN_QUEUE] = "run_queue",
        [LOAD_CPU_PRESSURE] = "cpu_pressure",
        [LOAD_MEMORY_PRESSURE] = "memory_pressure",
    };

    ensure(figure < LOAD_FIGURES);
    return names[figure];
}

static uint16_t greater(uint16_t a, uint16_t b)
{
    return a > b ? a : b;
}

static uint16_t smaller(uint16_t a, uint16_t b)
{
    return a < b ? a : b;
}

static bool are_apart(const struct load *a, const struct load *b, int distance)
{
    for (size_t i = 0; i < LOAD_FIGURES; i++) {
        if (greater(a->figures[i], b->figures[i]) -
                smaller(a->figures[i], b->figures[i]) >=
            distance) {
            return true;
        }
    }
    return false;
}

bool load_filter_add(struct load_filter *filter, const struct load *report)
{
    if (!filter->has_value) {
        filter->before[0] = *report;
        filter->before[1] = *report;
        filter->has_value = true;
    }
    for (size_t i = 0; i < LOAD_FIGURES; i++) {
        uint16_t a = filter->before[0].figures[i];
        uint16_t b = filter->before[1].figures[i];

        filter->value.figures[i] =
            greater(smaller(a, b), smaller(greater(a, b), report->figures[i]));
    }
    filter->before[1] = filter->before[0];
    filter->before[0] = *report;
    return are_apart(&filter->before[1], &filter->value, JUMP);
}

bool load_differs(const struct load *load, const struct load *other)
{
    return are_apart(load, other, STEP);
}

void load_describe(const struct load *load, struct placement_candidate *row)
{
    const uint16_t *figures = load->figures;

    row->cpu_load_permille =
        greater(figures[LOAD_CPU],
                greater(figures[LOAD_CPU_PRESSURE], figures[LOAD_RUN_QUEUE]));
    row->memory_load_permille =
        greater(figures[LOAD_MEMORY], figures[LOAD_MEMORY_PRESSURE]);
}

void load_put_age(struct placement_candidate *row, uint64_t age_ms,
                  uint32_t period_ms)
{
    uint64_t periods = age_ms / period_ms;

    row->age_ms = age_ms < UINT32_MAX ? (uint32_t)age_ms : UINT32_MAX;
    if (periods >= LOAD_SUSPECT_PERIODS && row->condition == PLACEMENT_NORMAL) {
        row->condition = PLACEMENT_IS_SUSPECT;
    }
    if (periods >= LOAD_UNUSED_PERIODS) {
        row->cpu_load_permille = 0;
        row->cpu_passing_permille = 0;
        row->memory_load_permille = 0;
    }
}
