/* SPDX-License-Identifier: Apache-2.0
 * Reads the timers of a state that has returned by a restore or an adoption,
 * and has no owner yet. Its owner applies the rule for such states,
 * quorate_timers:restored/2: the time of a server's `delete_after` begins
 * again, and all other timers stay. These functions give the same times.
 *
 *   timers   #{Key => {UnixMs, Message, ...}}, a raw term; empty: none */
#ifndef QUORATE_STATE_TIMERS_H
#define QUORATE_STATE_TIMERS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "state/chain.h"

#include <stdint.h>

struct returned_timers {
    uint64_t earliest_ms; /* 0: there is no timer */
    /* The stored time of `delete_after`, a part of the timers, if it has to be
     * replaced by `deletion_ms`; else empty. */
    struct bytes outdated;
    uint64_t deletion_ms;
};

/* Reads validated timers that have returned at `returned_ms`; 0: they have not.
 * ERR_CORRUPT. */
[[nodiscard]] int timers_read(struct bytes timers, uint64_t returned_ms,
                              struct returned_timers *ret_read);

/* Finds the timers of the newest record, and reads them. They are borrowed from
 * `single`, an empty buffer. Fails like chain_extract(). */
[[nodiscard]] int timers_read_newest(const struct chain *chain,
                                     uint64_t returned_ms, struct buf *single,
                                     struct bytes *ret_timers,
                                     struct returned_timers *ret_read);

/* Appends the record that a stored value needs when it returns at this time, if
 * it needs one. A value that is not a readable chain stays as it is, for its
 * owner to report. ERR_NOMEM, ERR_LIMIT. */
[[nodiscard]] int timers_return(struct buf *value, uint64_t returned_ms);

/* Removes all timers from a stored value. Fails like chain_read() and
 * chain_extract(). */
[[nodiscard]] int timers_remove(struct buf *value);

/* Returns a digest of validated timers as a server's user has set them, like
 * quorate_timers:as_set/1; 0: there are none. */
uint64_t timers_digest(struct bytes timers);

/* Appends the timers with the times that timers_read() has found. */
void timers_put(struct buf *out, struct bytes timers,
                const struct returned_timers *read);

#endif
