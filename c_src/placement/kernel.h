/* SPDX-License-Identifier: Apache-2.0
 * Private to placement/: the inner loops of the selector, over the 64 workers
 * of a block. Scores are those of explain.h x PLACEMENT_WEIGHTS, without
 * preferences; a worker without capacity gets PLACEMENT_NO_SCORE. */
#ifndef QUORATE_PLACEMENT_KERNEL_H
#define QUORATE_PLACEMENT_KERNEL_H

#include "placement/workers.h"

/* Subtracted from the score of a worker whose measured load is too high, so
 * that it ranks below all others. */
enum { KERNEL_BUSY = 1 << 28 };

/* The part of a request that decides its scores. */
struct placement_size {
    uint32_t cpu;
    uint32_t memory;
    enum placement_profile profile;
};

/* Scores a block, or only the row `index` of it. */
void kernel_score(const struct placement_block *block,
                  const struct placement_size *size, int32_t *ret_scores);
void kernel_score_one(const struct placement_block *block,
                      const struct placement_size *size, size_t index,
                      int32_t *ret_scores);

/* Adds points to the sum of each worker in a set. */
void kernel_add(uint64_t set, int32_t points, int32_t *sums);

/* Turns the sums of preferences into scores that include them. These stay
 * above 0, or those of busy workers above -KERNEL_BUSY. */
void kernel_prefer(const int32_t *scores, int32_t *sums);

/* Lets the surplus of each worker count like its other sandboxes. All results
 * are raised by the same amount, so that none is lower than its score. */
void kernel_count_surplus(const struct placement_block *block,
                          const int32_t *scores, int32_t *ret_scores);

/* Returns the workers that have at least this amount of something. */
uint64_t kernel_with_amount(const uint32_t *amounts, uint32_t least);

/* Returns the highest score of the workers in a set. */
int32_t kernel_best(const int32_t *scores, uint64_t set);

/* Returns the set of workers with at least this score. */
uint64_t kernel_at_least(const int32_t *scores, int32_t least);

#endif
