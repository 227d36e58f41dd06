/* SPDX-License-Identifier: Apache-2.0
 * Explains why each worker was chosen or not. It applies the rules of
 * placement_choose() to one worker at a time, in integer arithmetic. */
#ifndef QUORATE_PLACEMENT_EXPLAIN_H
#define QUORATE_PLACEMENT_EXPLAIN_H

#include "placement/workers.h"

/* The parts of a score, 0..PLACEMENT_SCORE_MAX each: how much is used after
 * the placement. */
struct placement_terms {
    uint32_t cpu;
    uint32_t memory;
    uint32_t sandboxes;
    int32_t preference;   /* thousandths of a point, added to the score */
    bool is_cpu_measured; /* the measured load is above what is committed */
    bool is_memory_measured;
};

/* Sets verdict and score in the rows of all workers. `chosen`: the row that
 * placement_choose() returned; SIZE_MAX: none. */
void placement_explain(struct placement_workers *workers,
                       const struct placement_request *request, size_t chosen);

/* Returns the terms of the score of a worker. They are meaningless if its
 * verdict is a refusal. */
struct placement_terms
placement_terms_of(const struct placement_workers *workers,
                   const struct placement_request *request, size_t index);

/* Returns the score of a worker that can be chosen, thousandths of a point. */
uint32_t placement_score_of(const struct placement_workers *workers,
                            const struct placement_request *request,
                            size_t index);

/* Counts the verdicts in the rows, PLACEMENT_VERDICTS of them. */
void placement_count_verdicts(const struct placement_workers *workers,
                              uint32_t *ret_counts);

#endif
