/* SPDX-License-Identifier: Apache-2.0
 * The last outcomes of one kind of work, to tell when too much of it fails for
 * good. Outcomes arrive in batches whose order is unknown, so the failures of a
 * batch count as evenly spread. That also keeps a busy module from reaching the
 * threshold by chance, whenever a few of its rare failures are close together.
 */
#ifndef QUORATE_METRICS_OUTCOMES_H
#define QUORATE_METRICS_OUTCOMES_H

#include <stdint.h>

enum {
    OUTCOMES_KEPT = 20,
    OUTCOMES_FAILED_MIN = 3,
    OUTCOMES_FAILED_ONE_IN = 5,
};

/* Zeros: there is none yet. */
struct outcomes {
    uint32_t failures; /* a bit for each outcome; the lowest is the newest */
    uint32_t count;    /* at most OUTCOMES_KEPT */
};

/* Adds a batch. Returns whether it has a failure, and there are too many now.
 */
bool outcomes_add(struct outcomes *outcomes, uint32_t succeeded,
                  uint32_t failed);

uint32_t outcomes_failed(const struct outcomes *outcomes);

#endif
