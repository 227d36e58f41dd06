/* SPDX-License-Identifier: Apache-2.0
 * A row of quorate.states, and what a job makes of it, as a pure decision. The
 * rules for the state are those of state/replica.h. These rules add the entry:
 * what the log says about the sandbox, so that a new cluster can adopt it.
 *
 * - A state is only stored beside its entry.
 * - Only a write replaces a row that the database has lost. A row without a
 *   state in its place would hide the loss. A read of it fails.
 * - An entry is replaced by one that is based on a later part of the log.
 * - A deletion leaves a tombstone, which refuses late requests. It is removed
 *   once it is below the cluster's horizon. From then on a missing row refuses
 *   all jobs that are based on a part of the log below the horizon. */
#ifndef QUORATE_STORE_POSTGRES_PG_ROW_H
#define QUORATE_STORE_POSTGRES_PG_ROW_H

#include "state/replica.h"
#include "store/postgres/pg_job.h"
#include "store/state/state_db_record.h"

/* A row without its entry and its value. All zero: there is none. */
struct pg_row {
    uint64_t revision;      /* random; another one after each write */
    uint64_t created_epoch; /* 0: a tombstone */
    uint64_t logged;
    bool is_in_doubt; /* the members may have a newer state */
    bool is_damaged;  /* `record` could not be read */
    struct state_record record;
};

struct pg_change {
    int rv; /* of the job; unless it is 0, nothing else counts */
    bool writes;
    bool sets_entry; /* to the job's */
    bool sets_value;
    bool adds_patch;
    struct bytes content; /* the value or the patch; borrowed from the job */
    struct pg_row next;
    struct state_decision decision; /* PG_REQUEST */
};

struct row_progress pg_row_progress(const struct pg_row *row);

/* `horizon` matters only if there is no row. */
void pg_row_decide(const struct pg_row *row, const struct pg_job *job,
                   uint64_t horizon, struct pg_change *ret_change);

#endif
