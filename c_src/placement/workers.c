/* SPDX-License-Identifier: Apache-2.0 */
#include "placement/workers.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "placement/judge.h"
#include "placement/load.h"
#include "placement/scores.h"

#include <string.h>

enum { PERMILLE = PLACEMENT_SCORE_MAX / 1000 };

void placement_workers_close(struct placement_workers *workers)
{
    if (workers != NULL) {
        mem_free(workers->blocks);
        mem_free(workers->sets);
        mem_free(workers->rows);
        placement_scores_free(workers->scores);
        *workers = (struct placement_workers){0};
    }
}

/* Returns a longer array, whose new elements are zeros, or NULL: then the old
 * one is still valid. */
static void *longer(void *array, size_t old, size_t count, size_t size)
{
    uint8_t *bytes = mem_realloc(array, count * size);

    if (bytes != NULL) {
        memset(bytes + old * size, 0, (count - old) * size);
    }
    return bytes;
}

static int grow(struct placement_workers *workers, size_t count)
{
    size_t old = workers->block_count;
    void *array;

    if (count <= old) {
        return 0;
    }
    array = longer(workers->blocks, old, count, sizeof(*workers->blocks));
    if (array == NULL) {
        return ERR_NOMEM;
    }
    workers->blocks = array;
    array = longer(workers->sets, old, count, sizeof(*workers->sets));
    if (array == NULL) {
        return ERR_NOMEM;
    }
    workers->sets = array;
    array = longer(workers->rows, old, count,
                   PLACEMENT_BLOCK * sizeof(*workers->rows));
    if (array == NULL) {
        return ERR_NOMEM;
    }
    workers->rows = array;
    workers->block_count = count;
    placement_scores_free(workers->scores); /* they are too short */
    workers->scores = NULL;
    return 0;
}

int placement_workers_resize(struct placement_workers *workers, size_t count)
{
    const struct placement_candidate none = {0};
    size_t old = workers->count;
    int rv = grow(workers, (count + PLACEMENT_BLOCK - 1) / PLACEMENT_BLOCK);

    if (rv != 0) {
        return rv;
    }
    workers->count = count > old ? count : old;
    for (size_t i = count < old ? count : old; i < workers->count; i++) {
        placement_workers_set(workers, i, &none);
    }
    workers->count = count;
    return 0;
}

/* Returns what an amount is multiplied with to get its part of a capacity. It
 * is a little too large, so that the integral part of the product is exact: the
 * error is below 1e-10, and the next fraction is 1 / capacity away. */
static double scale_of(uint32_t capacity)
{
    const double just_above_1 = 1.0 + 0x1p-51;

    return capacity == 0
               ? 0
               : PLACEMENT_SCORE_MAX / (double)capacity * just_above_1;
}

static int32_t at_most_all(uint64_t part)
{
    return part < PLACEMENT_SCORE_MAX ? (int32_t)part : PLACEMENT_SCORE_MAX;
}

static void set_member(uint64_t *set, uint64_t bit, bool is_member)
{
    *set = is_member ? *set | bit : *set & ~bit;
}

static void put_amount(struct placement_amounts *amounts, size_t i,
                       uint32_t committed, uint32_t capacity,
                       uint16_t load_permille)
{
    amounts->scale[i] = scale_of(capacity);
    amounts->committed[i] = committed;
    amounts->limit[i] = capacity == 0 ? UINT32_MAX : capacity;
    amounts->load[i] = at_most_all((uint64_t)load_permille * PERMILLE);
}

void placement_workers_set(struct placement_workers *workers, size_t index,
                           const struct placement_candidate *row)
{
    struct placement_block *block = &workers->blocks[index / PLACEMENT_BLOCK];
    size_t i = index % PLACEMENT_BLOCK;
    struct placement_sets *sets = &workers->sets[index / PLACEMENT_BLOCK];
    uint64_t bit = (uint64_t)1 << i;
    bool is_usable = row->is_ready && !row->is_excluded;

    ensure(index < workers->count);
    workers->rows[index] = *row;
    workers->changed[workers->change_count % PLACEMENT_CHANGES_MAX] =
        (uint32_t)index;
    workers->change_count++;
    put_amount(&block->cpu, i, row->cpu_committed, row->cpu_capacity,
               row->cpu_load_permille);
    put_amount(&block->memory, i, row->memory_committed, row->memory_capacity,
               row->memory_load_permille);
    block->latest_cpu[i] = at_most_all(
        (uint64_t)judge_cpu_load(row, PLACEMENT_HEAVY_CPU) * PERMILLE);
    block->sandboxes[i] =
        at_most_all((uint64_t)row->sandboxes * PLACEMENT_POINT);
    block->surplus[i] = (int32_t)judge_surplus(row);
    block->domains[i] = row->domain;
    for (size_t j = 0; j < PLACEMENT_CUSTOM_MAX; j++) {
        block->custom_free[j][i] = row->custom_free[j];
    }
    set_member(&sets->normal, bit,
               is_usable && row->condition == PLACEMENT_NORMAL);
    set_member(&sets->suspect, bit,
               is_usable && row->condition == PLACEMENT_IS_SUSPECT);
    set_member(&sets->has_surplus, bit, block->surplus[i] > 0);
    set_member(&sets->has_slot, bit,
               row->sandboxes <
                   (row->sandboxes_max == 0 ? UINT32_MAX : row->sandboxes_max));
}

void placement_workers_put_domain(struct placement_workers *workers,
                                  size_t index, uint16_t domain)
{
    ensure(index < workers->count);
    workers->rows[index].domain = domain;
    workers->blocks[index / PLACEMENT_BLOCK].domains[index % PLACEMENT_BLOCK] =
        domain;
}

void placement_workers_put_custom(struct placement_workers *workers,
                                  size_t index, size_t column, uint32_t left)
{
    ensure(index < workers->count);
    workers->rows[index].custom_free[column] = left;
    workers->blocks[index / PLACEMENT_BLOCK]
        .custom_free[column][index % PLACEMENT_BLOCK] = left;
}
