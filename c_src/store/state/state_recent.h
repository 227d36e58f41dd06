/* SPDX-License-Identifier: Apache-2.0
 * The versions of the ids that were written last, in memory. A write without a
 * number asks for the newest version first, and would wait for two flushes
 * instead of one if the answer came from the writer thread. Private to
 * state_db, whose lock guards it.
 *
 * An answer from here has all that this replica has acknowledged, and the
 * numbers of the writes that wait, as if it had waited behind them. An id is
 * forgotten when a write is refused, or the replica would seem to have that
 * version, and never be repaired. */
#ifndef QUORATE_STORE_STATE_STATE_RECENT_H
#define QUORATE_STORE_STATE_STATE_RECENT_H

#include "base/buf.h"
#include "state/message.h"
#include "store/state/state_db_item.h"

struct state_recent_slot;

struct state_recent {
    struct state_recent_slot *slots; /* owned; by the hash of the id */
};

[[nodiscard]] int
state_recent_open(struct state_recent *recent); /* ERR_NOMEM */
void state_recent_close(struct state_recent *recent);

/* Notes a write that begins to wait. */
void state_recent_expect(struct state_recent *recent,
                         const struct state_message *write);

/* Notes what an item has left, before its answer can be taken. */
void state_recent_note(struct state_recent *recent,
                       const struct state_item *item);

/* Encodes the answer to a brief question. False: the store must answer. */
[[nodiscard]] bool state_recent_answer(const struct state_recent *recent,
                                       const struct state_message *question,
                                       struct buf *answer);

#endif
