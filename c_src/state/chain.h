/* SPDX-License-Identifier: Apache-2.0
 * Reads chains: stored values that hold a state with its earlier versions and
 * its timers (erl/state/README.md). The owner's node writes them;
 * replicas, seals and moves copy them without looking into them.
 *
 *   chain    0xC8 'Q' 'H' format, then records, the oldest first
 *   record   a head, and its content: whole, or as a patch against the content
 *            of the previous or the next record
 *   content  the state, then the timers; each an external term, or empty
 *
 * No term begins with 0xC8, so a stored value is either a term or a chain. */
#ifndef QUORATE_STATE_CHAIN_H
#define QUORATE_STATE_CHAIN_H

#include "base/buf.h"
#include "base/bytes.h"
#include "state/version.h"

#include <stdint.h>

enum {
    CHAIN_MARK = 0xC8,
    CHAIN_RECORDS_MAX = 8192,          /* members of 0.6.0 read 256 */
    CHAIN_SIZE_MAX = 64 * 1024 * 1024, /* bytes; also of each content */
    CHAIN_SINGLE_SIZE_MAX = CHAIN_SIZE_MAX + 128 * 1024, /* chain_extract() */
};

enum chain_kind { CHAIN_WHOLE, CHAIN_FROM_PREVIOUS, CHAIN_FROM_NEXT };

struct chain_record {
    enum chain_kind kind;
    bool follows_gap; /* the versions just before it were dropped */
    struct state_version version;
    uint64_t time_ms;     /* Unix time, by the owner's clock */
    uint32_t state_size;  /* 0: there is no state */
    uint32_t timers_size; /* 0: there are no timers */
    uint32_t timer_count;
    uint64_t timer_ms;                /* Unix time of the earliest timer */
    struct state_version reverted_to; /* epoch 0: not a revert */
    /* It has the state and the user's timers of the version before it. A server
     * also writes for its outbox and its request ids. */
    bool is_filler;
    bool has_schema;     /* a worker with a release has written it */
    uint32_t schema;     /* of that release */
    uint64_t deployment; /* under which it was written; 0: none */
    struct bytes extras; /* borrowed, like the body */
    struct bytes body;
};

struct chain {
    uint32_t count; /* at least 1 */
    uint32_t capacity;
    struct chain_record *records; /* owned */
};

/* Names a record. */
struct chain_at {
    enum { CHAIN_LATEST, CHAIN_PREVIOUS, CHAIN_VERSION, CHAIN_TIME } by;
    struct state_version version;
    uint64_t time_ms;
};

static inline bool chain_is(struct bytes value)
{
    return value.size > 0 && value.data[0] == CHAIN_MARK;
}

/* Reads the heads of all records, but no patch, into a chain that is zeroed or
 * has been read before. The caller closes it, even after an error. ERR_CORRUPT,
 * ERR_NOMEM; ERR_UNSUPPORTED: a later release has written it. */
[[nodiscard]] int chain_read(struct bytes value, struct chain *chain);
void chain_close(struct chain *chain);

/* Returns the record to whose content the patch of this record applies. */
static inline uint32_t chain_base_of(const struct chain *chain, uint32_t index)
{
    return chain->records[index].kind == CHAIN_FROM_NEXT ? index + 1
                                                         : index - 1;
}

/* Finds the record that was current at `at`. `stored` is the version of the
 * whole value, which a seal raises without a record. `*ret_is_exact` is false
 * if the record that `at` means may have been dropped. CHAIN_PREVIOUS is the
 * record before the newest one that is not a filler. ERR_NOT_FOUND. */
[[nodiscard]] int chain_find(const struct chain *chain,
                             struct state_version stored, struct chain_at at,
                             uint32_t *ret_index, bool *ret_is_exact);

/* Returns how many bytes chain_extract() copies at most. */
uint64_t chain_work(const struct chain *chain, uint32_t index);

/* Fills an empty buffer with a chain of this record only, whose content is
 * whole and comes last. ERR_CORRUPT, ERR_NOMEM, ERR_LIMIT. */
[[nodiscard]] int chain_extract(const struct chain *chain, uint32_t index,
                                struct buf *single);

/* Appends a record to a chain whose newest record is `newest`: the same state
 * with as many timers, which are an external term. Reads no bytes of `newest`.
 */
void chain_put_timers(struct buf *value, const struct chain_record *newest,
                      struct bytes timers, uint64_t earliest_ms);

/* Fills an empty buffer with the same records without any timer, so that no
 * revert or rollback brings one back. Fails like chain_extract(). */
[[nodiscard]] int chain_without_timers(const struct chain *chain,
                                       struct buf *value);

#endif
