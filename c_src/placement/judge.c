/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/judge.h"

enum placement_verdict judge_state(const struct placement_candidate *row)
{
    if (!row->is_ready) {
        return PLACEMENT_NOT_READY;
    }
    if (row->is_excluded) {
        return PLACEMENT_EXCLUDED;
    }
    switch (row->condition) {
    case PLACEMENT_NORMAL:
    case PLACEMENT_IS_SUSPECT:
        return PLACEMENT_FITS;
    case PLACEMENT_IS_CORDONED:
        return PLACEMENT_CORDONED;
    case PLACEMENT_IS_DRAINING:
        return PLACEMENT_DRAINING;
    case PLACEMENT_IS_DOWN:
        return PLACEMENT_DOWN;
    }
    return PLACEMENT_NOT_READY; /* not one of them */
}

/* Returns whether a need fits. A capacity of 0 is unlimited. Claims in command/
 * follow the same rule. */
static bool amount_fits(uint32_t committed, uint32_t need, uint32_t capacity)
{
    uint32_t limit = capacity == 0 ? UINT32_MAX : capacity;

    return committed <= limit && need <= limit - committed;
}

static enum placement_verdict room_of(const struct placement_candidate *row,
                                      const struct placement_request *request)
{
    if (!amount_fits(row->cpu_committed, request->cpu, row->cpu_capacity)) {
        return PLACEMENT_NO_CPU;
    }
    if (!amount_fits(row->memory_committed, request->memory,
                     row->memory_capacity)) {
        return PLACEMENT_NO_MEMORY;
    }
    if (!amount_fits(row->sandboxes, 1, row->sandboxes_max)) {
        return PLACEMENT_NO_SLOT;
    }
    for (size_t i = 0; i < PLACEMENT_CUSTOM_MAX; i++) {
        if (row->custom_free[i] < request->custom[i]) {
            return PLACEMENT_NO_RESOURCE;
        }
    }
    return PLACEMENT_FITS;
}

static uint32_t at_most_all(uint64_t part)
{
    return part < PLACEMENT_SCORE_MAX ? (uint32_t)part : PLACEMENT_SCORE_MAX;
}

static uint32_t part_of(uint32_t committed, uint32_t need, uint32_t capacity)
{
    return capacity == 0 ? 0
                         : at_most_all(((uint64_t)committed + need) *
                                       PLACEMENT_SCORE_MAX / capacity);
}

static uint32_t load_of(uint16_t permille)
{
    return at_most_all((uint64_t)permille * PLACEMENT_SCORE_MAX / 1000);
}

/* The measured load counts if it is greater. */
static uint32_t part_or_load(uint32_t part, uint16_t load_permille,
                             bool *ret_is_load)
{
    uint32_t load = load_of(load_permille);

    *ret_is_load = load > part;
    return *ret_is_load ? load : part;
}

uint16_t judge_cpu_load(const struct placement_candidate *row, uint32_t cpu)
{
    return cpu >= PLACEMENT_HEAVY_CPU
               ? (uint16_t)(row->cpu_load_permille + row->cpu_passing_permille)
               : row->cpu_load_permille;
}

struct placement_terms judge_terms(const struct placement_candidate *row,
                                   const struct placement_request *request)
{
    struct placement_terms terms = {
        .cpu = part_of(row->cpu_committed, request->cpu, row->cpu_capacity),
        .memory = part_of(row->memory_committed, request->memory,
                          row->memory_capacity),
        .sandboxes = at_most_all((uint64_t)row->sandboxes * PLACEMENT_POINT),
    };

    if (request->profile != PLACEMENT_PACK) {
        terms.cpu = part_or_load(terms.cpu, judge_cpu_load(row, request->cpu),
                                 &terms.is_cpu_measured);
        terms.memory = part_or_load(terms.memory, row->memory_load_permille,
                                    &terms.is_memory_measured);
    }
    return terms;
}

uint32_t judge_surplus(const struct placement_candidate *row)
{
    uint32_t surplus = row->sandboxes > PLACEMENT_COUNTED_MAX
                           ? row->sandboxes - PLACEMENT_COUNTED_MAX
                           : 0;

    return surplus < PLACEMENT_SURPLUS_MAX ? surplus : PLACEMENT_SURPLUS_MAX;
}

/* With `spread` the score says it already. */
static bool is_busy(const struct placement_candidate *row,
                    const struct placement_request *request)
{
    return request->profile != PLACEMENT_SPREAD &&
           (part_of(0, request->cpu, row->cpu_capacity) +
                    load_of(judge_cpu_load(row, request->cpu)) >
                PLACEMENT_SCORE_MAX ||
            part_of(0, request->memory, row->memory_capacity) +
                    load_of(row->memory_load_permille) >
                PLACEMENT_SCORE_MAX);
}

enum placement_verdict judge_resources(const struct placement_candidate *row,
                                       const struct placement_request *request)
{
    enum placement_verdict verdict = room_of(row, request);

    return verdict == PLACEMENT_FITS && is_busy(row, request) ? PLACEMENT_BUSY
                                                              : verdict;
}

uint32_t judge_score(const struct placement_terms *terms,
                     enum placement_profile profile)
{
    const int64_t all = (int64_t)PLACEMENT_WEIGHTS * PLACEMENT_SCORE_MAX;
    int64_t used = 4 * (int64_t)terms->cpu + 4 * (int64_t)terms->memory;
    int64_t score;

    if (profile == PLACEMENT_BALANCED) {
        used = 8 * (int64_t)(terms->cpu > terms->memory ? terms->cpu
                                                        : terms->memory);
    }
    used += 2 * (int64_t)terms->sandboxes;
    score = profile == PLACEMENT_PACK ? used : all - used;
    score += (int64_t)terms->preference * PLACEMENT_WEIGHTS;
    return score > 0 ? (uint32_t)(score / PLACEMENT_WEIGHTS) : 0;
}
