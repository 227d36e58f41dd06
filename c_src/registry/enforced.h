/* SPDX-License-Identifier: Apache-2.0
 * The isolation policies that operators have enforced, by the id of a sandbox,
 * whether that exists or not. The log, snapshots, backups and the database all
 * have the table in this encoding, sorted by id:
 *
 *   id_size:8 id policy_size:16 policy
 *
 * A policy is normal (policy.h). An empty one is that of the record before. */
#ifndef QUORATE_REGISTRY_ENFORCED_H
#define QUORATE_REGISTRY_ENFORCED_H

#include "base/buf.h"

enum {
    /* So that the table fits into one entry of the log. */
    ENFORCED_SIZE_MAX = 512 * 1024,
    /* With the whole policy in each record, as in a listing. */
    ENFORCED_LISTED_SIZE_MAX = 16 * 1024 * 1024,
};

/* Bytes are borrowed. */
struct enforced_record {
    struct bytes id;
    struct bytes policy;
};

struct enforced {
    struct buf table;
    struct enforced_record *records; /* owned; they point into `table` */
    size_t count;
    size_t listed_size;
    uint32_t sum; /* checksum of the table, to notice a change */
};

void enforced_init(struct enforced *enforced);
void enforced_close(struct enforced *enforced);

/* Checks the untrusted bytes that were appended to `table`, and finds their
 * records. ERR_MALFORMED, ERR_NOMEM. */
[[nodiscard]] int enforced_read(struct enforced *enforced);

bool enforced_find(const struct enforced *enforced, struct bytes id,
                   struct bytes *ret_policy);

/* Returns how much of the nearer limit is used. */
uint32_t enforced_percent(const struct enforced *enforced);

enum enforced_change {
    ENFORCED_REPLACE,  /* an empty policy removes the record */
    ENFORCED_INTERSECT /* a record keeps only what both policies allow */
};

/* Makes a new table with these records, which are sorted by id. The caller
 * closes `ret_next`, also after an error. ERR_NO_SPACE, never for a removal;
 * ERR_NOMEM. */
[[nodiscard]] int enforced_with(const struct enforced *enforced,
                                enum enforced_change change,
                                const struct enforced_record *records,
                                size_t count, struct enforced *ret_next);

/* Moves `next` to `enforced`. `next` is empty then. */
void enforced_replace(struct enforced *enforced, struct enforced *next);

#endif
