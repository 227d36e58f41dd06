/* SPDX-License-Identifier: Apache-2.0
 * Private to placement/: the rules for a single worker, in integer arithmetic.
 * The loops of kernel.c implement the same rules. */
#ifndef QUORATE_PLACEMENT_JUDGE_H
#define QUORATE_PLACEMENT_JUDGE_H

#include "placement/explain.h"

/* PLACEMENT_FITS, or why it gets nothing. */
enum placement_verdict judge_state(const struct placement_candidate *row);

/* PLACEMENT_FITS, PLACEMENT_BUSY, or what it lacks. */
enum placement_verdict judge_resources(const struct placement_candidate *row,
                                       const struct placement_request *request);

/* Returns the measured CPU load for a sandbox that declares this much. */
uint16_t judge_cpu_load(const struct placement_candidate *row, uint32_t cpu);

/* The terms without preferences. */
struct placement_terms judge_terms(const struct placement_candidate *row,
                                   const struct placement_request *request);

/* Thousandths of a point. */
uint32_t judge_score(const struct placement_terms *terms,
                     enum placement_profile profile);

/* Returns how many of its sandboxes the score doesn't count. */
uint32_t judge_surplus(const struct placement_candidate *row);

#endif
