/* SPDX-License-Identifier: Apache-2.0
 * The contents of records in the state store's write-ahead log: the requests of
 * a batch, which can be carried out again. Private to state_db.
 *
 *   entry   u8 type, u64 epoch, u32 size, the request or the id
 *           u8 type, u64 place of the value, u32 size, the request without it
 *
 * A record and the values that it refers to are flushed together. So they are
 * whole in every record but the last one, which was never acknowledged if one
 * of them is not. */
#ifndef QUORATE_STORE_STATE_STATE_REPLAY_H
#define QUORATE_STORE_STATE_STATE_REPLAY_H

#include "base/buf.h"
#include "store/state/state_db_item.h"
#include "store/state/state_db_txn.h"
#include "store/state/state_values.h"
#include "store/state/state_wal.h"

#include <stdint.h>

enum { STATE_ENTRY_OVERHEAD = 1 + 8 + 4 }; /* bytes before its data */

/* Appends the entry of an item. */
void state_replay_put(struct buf *record, const struct state_item *item);

/* Counts the whole records after a crash, and sets the generation of `journal`.
 * Errors as in state_wal_next(), except the end. */
[[nodiscard]] int state_replay_count(struct state_wal *journal,
                                     const struct state_values *values,
                                     uint64_t *ret_count);

/* Carries out at most `count` records of `journal` from its offset on, but for
 * those that the table has, and moves the offset. Errors as in
 * state_txn_request() and state_wal_next(), except the end. */
[[nodiscard]] int state_replay(struct state_wal *journal, uint64_t count,
                               struct state_txn *txn);

#endif
