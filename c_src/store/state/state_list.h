/* SPDX-License-Identifier: Apache-2.0
 * Answers requests for inventories (state/inventory.h). That happens on the
 * writer thread, so an inventory shows all earlier requests. Private to
 * state_db. */
#ifndef QUORATE_STORE_STATE_STATE_LIST_H
#define QUORATE_STORE_STATE_STATE_LIST_H

#include "store/state/state_db_txn.h"

/* Writes the answer into an empty buffer; nothing without memory. */
void state_list(const struct state_txn *txn, struct bytes message,
                struct buf *answer);

#endif
