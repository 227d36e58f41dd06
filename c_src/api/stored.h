/* SPDX-License-Identifier: Apache-2.0
 * Chains (state/chain.h) and their records in the arguments and answers of
 * calls. Where a call exports or imports a stored value as a term, a chain is
 * {'$quorate_chain', Binary}. */
#ifndef QUORATE_API_STORED_H
#define QUORATE_API_STORED_H

#include "base/buf.h"
#include "etf/build.h"
#include "state/chain.h"

/* Appends what has to precede the bytes of a stored value to make it a term:
 * nothing, unless it is a chain. */
void stored_put_head(struct buf *buf, struct bytes value);

/* Returns whether a raw term is such a chain, and its bytes. */
bool stored_unwrap(struct bytes raw, struct bytes *ret_chain);

/* Reads latest, previous, {Epoch, Seq} or {time, UnixMs}. ERR_BADARG. */
[[nodiscard]] int stored_read_at(struct bytes raw, struct chain_at *ret_at);

/* Reads none, or {Seq, Size, Crc}. ERR_BADARG. */
[[nodiscard]] int stored_read_base(struct bytes raw,
                                   struct state_base *ret_base);

/* Appends {Epoch, Seq}. */
void stored_put_version(struct buf *buf, struct state_version version);

/* Appends the map that describes a record, and returns it for further pairs. */
struct term_map stored_put_record(struct buf *buf,
                                  const struct chain_record *record);

/* Appends the list of state_history/1, the newest record first. */
void stored_put_history(struct buf *buf, const struct chain *chain);

#endif
