/* SPDX-License-Identifier: Apache-2.0
 * Changes a table of workers step by step, for simulations. A member computes
 * its rows from the registry instead. */
#ifndef QUORATE_TEST_LIB_PLACEMENT_STEPS_H
#define QUORATE_TEST_LIB_PLACEMENT_STEPS_H

#include "base/numbers.h"
#include "placement/load.h"
#include "placement/placement.h"
#include "placement/workers.h"

static inline uint32_t capped_sum(uint32_t a, uint32_t b)
{
    return a <= UINT32_MAX - b ? a + b : UINT32_MAX;
}

/* Sets the measured load of a worker, as it reports it. */
static inline void placement_workers_report(struct placement_workers *workers,
                                            size_t index, uint16_t cpu_permille,
                                            uint16_t memory_permille)
{
    struct placement_candidate row = workers->rows[index];

    row.cpu_load_permille = cpu_permille;
    row.memory_load_permille = memory_permille;
    row.age_ms = 0;
    if (row.condition == PLACEMENT_IS_SUSPECT) {
        row.condition = PLACEMENT_NORMAL;
    }
    placement_workers_set(workers, index, &row);
}

/* Lets all reports grow older, `period_ms` being the longest time between two
 * of a worker. After three periods it is suspect, after ten its measured load
 * isn't used any more. */
static inline void placement_workers_age(struct placement_workers *workers,
                                         uint32_t ms, uint32_t period_ms)
{
    for (size_t i = 0; i < workers->count; i++) {
        struct placement_candidate row = workers->rows[i];
        uint32_t age_ms = capped_sum(row.age_ms, ms);

        workers->rows[i].age_ms = age_ms;
        if (age_ms / period_ms >= LOAD_SUSPECT_PERIODS && row.is_ready) {
            load_put_age(&row, age_ms, period_ms);
            placement_workers_set(workers, i, &row);
        }
    }
}

/* Returns the part of a capacity in thousandths. */
static inline uint32_t permille_of_capacity(uint32_t need, uint32_t capacity)
{
    uint64_t permille = capacity == 0 ? 0 : (uint64_t)need * 1000 / capacity;

    return permille < UINT16_MAX ? (uint32_t)permille : UINT16_MAX;
}

static inline uint16_t at_most_16_bits(uint32_t value)
{
    return value < UINT16_MAX ? (uint16_t)value : UINT16_MAX;
}

/* Adds the needs of a sandbox that is about to start, or subtracts those of one
 * that has ended, to what is committed and to the measured load. So both are
 * right before the next report comes. */
static inline void
placement_workers_reserve(struct placement_workers *workers, size_t index,
                          const struct placement_request *request)
{
    struct placement_candidate row = workers->rows[index];

    row.cpu_committed = capped_sum(row.cpu_committed, request->cpu);
    row.memory_committed = capped_sum(row.memory_committed, request->memory);
    row.sandboxes = capped_sum(row.sandboxes, 1);
    row.cpu_load_permille =
        at_most_16_bits(row.cpu_load_permille +
                        permille_of_capacity(request->cpu, row.cpu_capacity));
    row.memory_load_permille = at_most_16_bits(
        row.memory_load_permille +
        permille_of_capacity(request->memory, row.memory_capacity));
    for (size_t i = 0; i < PLACEMENT_CUSTOM_MAX; i++) {
        row.custom_free[i] = u32_minus(row.custom_free[i], request->custom[i]);
    }
    placement_workers_set(workers, index, &row);
}

static inline void
placement_workers_release(struct placement_workers *workers, size_t index,
                          const struct placement_request *request)
{
    struct placement_candidate row = workers->rows[index];

    row.cpu_committed = u32_minus(row.cpu_committed, request->cpu);
    row.memory_committed = u32_minus(row.memory_committed, request->memory);
    row.sandboxes = u32_minus(row.sandboxes, 1);
    row.cpu_load_permille = (uint16_t)u32_minus(
        row.cpu_load_permille,
        permille_of_capacity(request->cpu, row.cpu_capacity));
    row.memory_load_permille = (uint16_t)u32_minus(
        row.memory_load_permille,
        permille_of_capacity(request->memory, row.memory_capacity));
    for (size_t i = 0; i < PLACEMENT_CUSTOM_MAX; i++) {
        row.custom_free[i] = capped_sum(row.custom_free[i], request->custom[i]);
    }
    placement_workers_set(workers, index, &row);
}

#endif
