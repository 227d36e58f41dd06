/* SPDX-License-Identifier: Apache-2.0
 * Caches the scores of all workers for recent request sizes. Most applications
 * have few kinds of sandboxes, so a search reuses the last scores for its size,
 * and recomputes only those of workers that have changed. */
#ifndef QUORATE_PLACEMENT_SCORES_H
#define QUORATE_PLACEMENT_SCORES_H

#include "placement/kernel.h"

enum { PLACEMENT_SIZES_MAX = 32 }; /* remembered */

/* Returns the current scores of all workers, PLACEMENT_BLOCK for each block; or
 * NULL: no memory. They are valid until the next call. */
[[nodiscard]] const int32_t *
placement_scores_for(struct placement_workers *workers,
                     const struct placement_size *size);

/* Returns room for as many scores, which a search may change. Valid after
 * placement_scores_for() has returned some. */
int32_t *placement_scores_spare(const struct placement_workers *workers);

void placement_scores_free(struct placement_scores *scores); /* NULL allowed */

#endif
