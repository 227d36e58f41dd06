/* SPDX-License-Identifier: Apache-2.0
 * Reads records and values of the state store, in a read or a write
 * transaction, and checks them. Changes nothing. Private to state_db. */
#ifndef QUORATE_STORE_STATE_STATE_DB_READ_H
#define QUORATE_STORE_STATE_STATE_DB_READ_H

#include "base/buf.h"
#include "store/state/read_ahead.h"
#include "store/state/state_db_env.h"
#include "store/state/state_db_record.h"

#include <lmdb.h>

/* Reads the record of an id; an empty one if there is none. */
[[nodiscard]] int state_txn_get_record(MDB_txn *txn, MDB_dbi dbi,
                                       struct bytes id,
                                       struct state_record *ret_record);

/* Finds the bytes of a value without its pieces in the table, borrowed until
 * the next change; or appends them to `room`, if they have a place. */
[[nodiscard]] int state_txn_find_value(const struct state_env *env,
                                       MDB_txn *txn, struct bytes id,
                                       const struct state_record *record,
                                       struct buf *room,
                                       struct bytes *ret_value);

/* As state_txn_find_value(), with the pieces and a check. A value that has
 * pieces is appended to `room`, too. ERR_CORRUPT: damaged. */
[[nodiscard]] int state_txn_get_value(const struct state_env *env, MDB_txn *txn,
                                      struct bytes id,
                                      const struct state_record *record,
                                      struct buf *room,
                                      struct bytes *ret_value);

/* Returns whether the value of a record is missing, or fails its checksum. */
bool state_txn_is_lost(const struct state_env *env, MDB_txn *txn,
                       struct bytes id, const struct state_record *record);

/* Reads the newest committed version, from any thread. Errors as in
 * state_db_get(). */
[[nodiscard]] int state_txn_get(struct state_env *env, struct bytes id,
                                struct state_replica *ret_replica,
                                struct buf *ret_value);

/* Notes the pages with the record of an id, and perhaps with its value. */
void state_txn_expect(struct read_ahead *ahead, struct bytes id,
                      bool with_value);
/* Starts to read the records of some ids, which are blocks. */
void state_txn_expect_records(MDB_txn *txn, struct bytes ids);
/* Starts to read the pages of about `count` keys, from this key on. */
void state_txn_expect_keys(MDB_txn *txn, struct bytes key, size_t count);

#endif
