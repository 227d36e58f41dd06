/* SPDX-License-Identifier: Apache-2.0
 * Write transactions of the state store: carry out requests to a replica by the
 * rules of state/replica.h. Private to state_db. */
#ifndef QUORATE_STORE_STATE_STATE_DB_TXN_H
#define QUORATE_STORE_STATE_STATE_DB_TXN_H

#include "base/buf.h"
#include "base/bytes.h"
#include "state/message.h"
#include "state/replica.h"
#include "store/state/state_db_env.h"
#include "store/state/state_db_read.h"
#include "store/state/state_db_record.h"

#include <lmdb.h>
#include <stdint.h>

struct state_txn {
    struct state_env *env; /* borrowed */
    MDB_txn *txn;          /* owned; NULL: over */
    /* Answer to requests that need room; OK: accept them. */
    enum state_status refusal;
    bool is_frozen;     /* `refusal` applies to every change */
    bool may_mend;      /* a write may replace a damaged record */
    uint64_t log_epoch; /* see struct state_db_log */
    bool is_read_only;  /* the same */
    bool is_changed;    /* has changes to commit */
    bool wants_room;    /* the last request had a value to store */
    bool is_damaged;    /* ... and found a damaged record */
    bool has_record;    /* ... and was a write that has left `record` */
    struct state_record record;
    bool may_place;     /* large values may go behind the write-ahead log */
    bool is_table_full; /* values that don't are refused */
    /* The request's value is there already: it comes from the log, and its
     * bytes are not in the request. 0: it is new. */
    uint64_t given_place;
};

/* Begins a write transaction. A small one refuses values, and may use the
 * reserve. Writer thread only. Reopens an environment that LMDB has given
 * up. */
[[nodiscard]] int state_txn_begin(struct state_env *env, bool is_small,
                                  struct state_txn *ret_txn);
/* As pacing_write(), but an error ends the transaction. */
[[nodiscard]] int state_txn_write_early(struct state_txn *txn, size_t keep);
/* Both end the transaction. After a failed commit nothing of it is stored. */
[[nodiscard]] int state_txn_commit(struct state_txn *txn);
void state_txn_abort(struct state_txn *txn);

/* Carries out a request to a replica, and appends the encoded answer; none, if
 * this member can't judge a move yet. After an
 * error the transaction can only be aborted: ERR_NO_SPACE, ERR_CORRUPT,
 * ERR_NOMEM, ERR_IO. Damage to this id alone is an answer, not an error. */
[[nodiscard]] int state_txn_request(struct state_txn *txn,
                                    const struct state_message *request,
                                    struct buf *answer);
/* Reads the record of an id; an empty record if there is none. */
[[nodiscard]] int state_txn_record(const struct state_txn *txn, struct bytes id,
                                   struct state_record *ret_record);

/* Carry out state_replica_forget() and state_replica_retire(). */
[[nodiscard]] int state_txn_forget(struct state_txn *txn, struct bytes id,
                                   uint64_t epoch);
[[nodiscard]] int state_txn_retire(struct state_txn *txn, struct bytes id,
                                   uint64_t replica_set);

#endif
