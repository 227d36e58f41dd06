/* SPDX-License-Identifier: Apache-2.0
 * The table of workers that placement_choose() searches. It is stored by
 * column, in blocks of 64 workers, so that several workers are scored at once.
 * The caller owns the table, and updates a row whenever its worker changes.
 *
 * Sets of workers (constraints.h) have one bit for each row. */
#ifndef QUORATE_PLACEMENT_WORKERS_H
#define QUORATE_PLACEMENT_WORKERS_H

#include "placement/placement.h"

enum {
    PLACEMENT_BLOCK = 64,
    PLACEMENT_CHANGES_MAX = 256,
    PLACEMENT_SCORE_MAX = 100000, /* 100 points */
    PLACEMENT_POINT = 1000,
    PLACEMENT_WEIGHTS = 10, /* sum of the weights of the terms of a score */
    PLACEMENT_COUNTED_MAX = 100,    /* sandboxes that lower a score */
    PLACEMENT_SURPLUS_MAX = 500000, /* further ones that tell workers apart */
    PLACEMENT_NO_SCORE = INT32_MIN, /* it can't be chosen */
};

/* The CPUs or the memory of 64 workers. A scale has 53 significant bits:
 * enough for exact results with amounts of 32 bits. */
struct placement_amounts {
    double scale[PLACEMENT_BLOCK]; /* SCORE_MAX / capacity; 0: unlimited */
    uint32_t committed[PLACEMENT_BLOCK];
    uint32_t limit[PLACEMENT_BLOCK]; /* the capacity, or what can be counted */
    int32_t load[PLACEMENT_BLOCK];   /* 0..SCORE_MAX, as all terms */
};

/* 64 workers. */
struct placement_block {
    struct placement_amounts cpu;
    struct placement_amounts memory;
    int32_t latest_cpu[PLACEMENT_BLOCK]; /* see PLACEMENT_HEAVY_CPU */
    int32_t sandboxes[PLACEMENT_BLOCK];  /* the term of the score */
    int32_t surplus[PLACEMENT_BLOCK]; /* sandboxes that the term leaves out */
    uint32_t custom_free[PLACEMENT_CUSTOM_MAX][PLACEMENT_BLOCK];
    uint16_t domains[PLACEMENT_BLOCK];
};

/* Sets of the workers of a block. They are stored separately, since each search
 * looks at all of them. */
struct placement_sets {
    uint64_t normal;  /* may be chosen */
    uint64_t suspect; /* are a last resort */
    uint64_t has_slot;
    uint64_t has_surplus;
    uint64_t eligible; /* what the current search has left */
};

/* Zeros: an empty table. */
struct placement_workers {
    struct placement_block *blocks;   /* owned */
    struct placement_sets *sets;      /* owned; for each block */
    struct placement_candidate *rows; /* owned; the rows as they were set */
    size_t count;                     /* rows */
    size_t block_count;               /* allocated */
    /* The last changes, so that scores of earlier searches can be used again:
     * rows, by the number of the change. */
    uint32_t changed[PLACEMENT_CHANGES_MAX];
    uint64_t change_count;
    struct placement_scores *scores; /* owned; scores.h */
};

void placement_workers_close(struct placement_workers *workers);

/* Changes the number of rows. New ones are not ready. ERR_NOMEM: nothing has
 * changed. */
[[nodiscard]] int placement_workers_resize(struct placement_workers *workers,
                                           size_t count);

/* Copies the metrics of a worker into a row. Results are ignored. */
void placement_workers_set(struct placement_workers *workers, size_t index,
                           const struct placement_candidate *row);

/* Sets only the number of its failure domain. */
void placement_workers_put_domain(struct placement_workers *workers,
                                  size_t index, uint16_t domain);

/* Sets only what it has left of one custom resource. */
void placement_workers_put_custom(struct placement_workers *workers,
                                  size_t index, size_t column, uint32_t left);

#endif
