/* SPDX-License-Identifier: Apache-2.0
 * What operators have set for workers, as a table that outlasts a takeover
 * (`postgres_failover`). Each worker has a record:
 *
 *   name:block is_cordoned:8 labels:block */
#ifndef QUORATE_COMMAND_WORKER_RECORD_H
#define QUORATE_COMMAND_WORKER_RECORD_H

#include "base/fields.h"
#include "registry/registry.h"

enum { WORKER_TABLE_SIZE_MAX = 512 * 1024 };

struct worker_record {
    struct bytes name;
    bool is_cordoned;    /* a drain counts as a cordon */
    struct bytes labels; /* raw map; empty: no operator has set any */
};

/* Appends the table. Workers with a lease come first, and records that don't
 * fit are left out. */
void worker_records_encode(const struct registry *registry, struct buf *out);

/* Reads the next record. False: the table has ended, or is malformed. */
bool worker_record_take(struct fields *table, struct worker_record *ret_record);

#endif
