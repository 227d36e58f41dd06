/* SPDX-License-Identifier: Apache-2.0
 * The bytes that were appended to values. Each append is a piece with a key of
 * its own, so it never rewrites acknowledged bytes. The key is the id, the
 * piece's number in four bytes, and the byte 2, with which no other key ends.
 * The record has their count. Private to state_db. */
#ifndef QUORATE_STORE_STATE_STATE_PIECES_H
#define QUORATE_STORE_STATE_STATE_PIECES_H

#include "store/state/state_db_env.h"

#include <stdint.h>

[[nodiscard]] int state_pieces_put(const struct state_env *env, MDB_txn *txn,
                                   struct bytes id, uint32_t number,
                                   struct bytes piece);

/* Appends the first `count` pieces. ERR_CORRUPT: a piece is missing. */
[[nodiscard]] int state_pieces_get(const struct state_env *env, MDB_txn *txn,
                                   struct bytes id, uint32_t count,
                                   struct buf *ret_value);

/* Deletes the first `count` pieces, and any that follow them: a damaged record
 * has lost their count. */
[[nodiscard]] int state_pieces_drop(const struct state_env *env, MDB_txn *txn,
                                    struct bytes id, uint32_t count);

#endif
