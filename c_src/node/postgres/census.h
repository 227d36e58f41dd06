/* SPDX-License-Identifier: Apache-2.0
 * What `store accept` would lose (census.c). Private to node/postgres/. */
#ifndef QUORATE_NODE_POSTGRES_CENSUS_H
#define QUORATE_NODE_POSTGRES_CENSUS_H

#include "etf/build.h"
#include "registry/evicted.h"
#include "registry/id_buf.h"
#include "store/postgres/pg_job.h"

struct node;
struct request;

struct census_count {
    struct pg_binding of; /* the cluster's row, as the database has it */
    struct id_buf after;
    uint64_t expected;  /* states in the log */
    uint64_t found;     /* of these */
    uint64_t deletions; /* rows of sandboxes that the log has removed */
    bool is_estimate;
    uint64_t done_ms;                  /* 0: it is under way */
    uint32_t evicted[EVICTED_BUCKETS]; /* rows that were taken for evicted */
};

struct census {
    struct census_count count;
    bool is_wanted;
    bool is_asking;
    struct list waiting; /* of struct request */
    uint64_t accepted_ms;
    char accepted[PG_WHY_SIZE_MAX]; /* the note */
};

/* Returns true if the call is handled again later: when all rows are counted,
 * or shortly before its deadline. */
bool census_defers(struct node *node, struct request *request);
void census_listed(struct node *node, const struct pg_job *job);
void census_tick(struct node *node);

void census_put(const struct node *node, struct term_map *map);
/* Makes the note of postgres_accepted(). */
void census_note_accepted(struct node *node);

#endif
