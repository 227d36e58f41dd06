/* SPDX-License-Identifier: Apache-2.0
 * The places of large values that are in use, in a table of their own, which a
 * start can read quickly however many states there are. It changes in the same
 * transactions as the records. What a damaged record had stays in use. Private
 * to state_db. */
#ifndef QUORATE_STORE_STATE_STATE_PLACES_H
#define QUORATE_STORE_STATE_STATE_PLACES_H

#include "store/state/state_db_env.h"

#include <stdint.h>

/* Opens the table, or creates it. */
[[nodiscard]] int state_places_open(struct state_env *env, MDB_txn *txn);

/* Notes that the value of `size` bytes at `place` is used instead of the
 * earlier one; 0: there is none. */
[[nodiscard]] int state_places_replace(const struct state_env *env,
                                       MDB_txn *txn, uint64_t old_place,
                                       uint64_t place, uint32_t size);

/* Marks all of them in state_env.values. */
[[nodiscard]] int state_places_mark(struct state_env *env);

#endif
