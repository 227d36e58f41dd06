/* SPDX-License-Identifier: Apache-2.0
 * Private to placement/: the inner loops of the selector, over the 64 workers
 * of a block. Scores are those of explain.h x PLACEMENT_WEIGHTS, without
 * preferences; PLACEMENT_NO_SCORE: it has no room. */
#ifndef QUORATE_PLACEMENT_KERNEL_H
#define QUORATE_PLACEMENT_KERNEL_H

#include "placement/workers.h"

/* Less than each other score are those of workers that are too busy, as far as
 * their measured load tells: they are lower by this much. */
enum { KERNEL_BUSY = 1 << 28 };

/* The part of a request that decides its scores. */
struct placement_size {
    uint32_t cpu;
    uint32_t memory;
    enum placement_profile profile;
};

/* Scores a block, or only the row `index` of it and its neighbours. */
void kernel_score(const struct placement_block *block,
                  const struct placement_size *size, int32_t *ret_scores);
void kernel_score_one(const struct placement_block *block,
                      const struct placement_size *size, size_t index,
                      int32_t *ret_scores);

/* Returns the highest score of the workers in a set. */
int32_t kernel_best(const int32_t *scores, uint64_t set);

/* Returns the set of workers with at least this score. */
uint64_t kernel_at_least(const int32_t *scores, int32_t least);

#endif
