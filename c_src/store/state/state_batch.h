/* SPDX-License-Identifier: Apache-2.0
 * Carries out or refuses the items of a batch of the state store, in one
 * transaction. Private to state_db. */
#ifndef QUORATE_STORE_STATE_STATE_BATCH_H
#define QUORATE_STORE_STATE_STATE_BATCH_H

#include "state/message.h"
#include "store/state/state_db_item.h"
#include "store/state/state_db_txn.h"

#include <stddef.h>

/* Carries out the items of `batch` from `begin` on, up to `*end`, which it
 * lowers if the answers get too big for one range. On an error `*ret_done`
 * items before it are done, and the transaction can only be aborted. */
[[nodiscard]] int state_batch_carry_out(struct state_txn *txn,
                                        struct state_item **batch, size_t begin,
                                        size_t *end, size_t *ret_done);

/* Sets the answer of an item that could not be carried out. */
void state_batch_refuse(struct state_item *item, int rv);

/* Returns the status of a replica's answer for an error. */
enum state_status state_batch_status(int rv);

/* Reports the change that an item has made, by its answer. */
void state_batch_tell(const struct state_item *item,
                      state_db_change_cb *changed, void *arg);

#endif
