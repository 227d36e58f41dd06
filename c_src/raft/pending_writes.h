/* SPDX-License-Identifier: Apache-2.0
 * Tracks which part of the log is on disk: a ring of the unfinished writes. A
 * write that overwrites entries voids them in earlier writes, so first indexes
 * and sequences both grow along the ring. */
#ifndef QUORATE_RAFT_PENDING_WRITES_H
#define QUORATE_RAFT_PENDING_WRITES_H

#include <stddef.h>
#include <stdint.h>

struct pending_write {
    uint64_t seq;   /* of the persist effect */
    uint64_t first; /* first index that it wrote */
    uint64_t last;  /* last index that no later write has overwritten */
};

struct pending_writes {
    struct pending_write *ring; /* owned */
    size_t head;                /* position of the oldest */
    size_t count;               /* unfinished writes */
    size_t capacity;            /* a power of two, or 0 */
    uint64_t persisted_index;   /* entries up to here are on disk */
};

/* Entries up to `index` are on disk at the start. Allocates nothing. */
void pending_writes_init(struct pending_writes *writes, uint64_t index);

/* NULL is allowed. */
void pending_writes_close(struct pending_writes *writes);

/* Reserves room for one more write. ERR_NOMEM. */
[[nodiscard]] int pending_writes_reserve(struct pending_writes *writes);

/* Voids all entries, and counts those up to `index` as on disk. */
void pending_writes_reset(struct pending_writes *writes, uint64_t index);

/* Removes the entries from `index` on. */
void pending_writes_truncate(struct pending_writes *writes, uint64_t index);

/* Begins the write `seq` of the entries `first` to `last`. The caller has
 * reserved the room. */
void pending_writes_begin(struct pending_writes *writes, uint64_t seq,
                          uint64_t first, uint64_t last);

/* Notes that all writes up to `seq` are on disk. */
void pending_writes_done(struct pending_writes *writes, uint64_t seq);

#endif
