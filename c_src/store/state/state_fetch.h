/* SPDX-License-Identifier: Apache-2.0
 * Answers ENTRIES_FETCH and ENTRIES_INVENTORY (command/entry_message.h) on the
 * writer thread, which sees all earlier requests. Private to state_db. */
#ifndef QUORATE_STORE_STATE_STATE_FETCH_H
#define QUORATE_STORE_STATE_STATE_FETCH_H

#include "store/state/state_db_txn.h"

/* Writes the answer into an empty buffer; nothing without memory. False: the
 * message is no such request. */
bool state_fetch(struct state_txn *txn, struct bytes message, struct buf *out);

#endif
