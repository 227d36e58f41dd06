/* SPDX-License-Identifier: Apache-2.0
 * The outcomes of one function's work, to tell when too much of it fails for
 * good. Outcomes arrive in batches whose order is unknown, so the failures of a
 * batch count as evenly spread. That also keeps a busy function from reaching
 * the threshold by chance, whenever a few of its rare failures are close
 * together.
 *
 * The share of failures is taken among recent outcomes. A function that runs
 * too rarely for that is judged by its failures since its last success. */
#ifndef QUORATE_METRICS_OUTCOMES_H
#define QUORATE_METRICS_OUTCOMES_H

#include <stdint.h>

enum {
    OUTCOMES_KEPT = 20,
    OUTCOMES_FAILED_MIN = 3,
    OUTCOMES_FAILED_ONE_IN = 5,
};

struct outcome_share {
    uint32_t failed;
    uint32_t count;
};

/* Zeros: there is none yet. */
struct outcomes {
    uint64_t until_ms[OUTCOMES_KEPT]; /* each counts until then; newest first */
    uint32_t failures; /* a bit for each of those; the lowest is the newest */
    uint32_t in_a_row; /* failures since the last batch with a success */
    bool has_succeeded;
    struct outcome_share alarming; /* when too many had last failed */
    uint64_t alarming_until_ms;
};

/* Adds a batch, which counts for `age_ms`. So long does an alarm last, too. */
void outcomes_add(struct outcomes *outcomes, uint32_t succeeded,
                  uint32_t failed, uint64_t now_ms, uint64_t age_ms);

/* Returns whether too many have failed, and then how many. */
bool outcomes_are_alarming(const struct outcomes *outcomes, uint64_t now_ms,
                           struct outcome_share *ret_share);

#endif
