/* SPDX-License-Identifier: Apache-2.0
 * Decides whether the open transaction of the state store may stay open beyond
 * STATE_DIRTY_MS. Keys share pages, so rare commits write far fewer bytes. But
 * nothing is answered during a commit, and latency takes precedence. So a
 * commit is delayed only while it is expected to stay short:
 *
 * - At the speed of the last commit, it must not be slow (pacing.h), and must
 *   add at most COMMIT_DELAY_SLACK_US to the 99th percentile of the latency.
 * - The changed pages are bounded, since LMDB keeps them in memory.
 * - The write-ahead log must have been flushed recently, and as quickly as on a
 *   local disk. A network volume can begin to limit its IOPS at any time, when
 *   its burst credits run out.
 *
 * Private to state_db; for the writer thread. */
#ifndef QUORATE_STORE_STATE_COMMIT_DELAY_H
#define QUORATE_STORE_STATE_COMMIT_DELAY_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    COMMIT_DELAY_MAX_MS = 5000, /* since the first change */
    COMMIT_DELAY_PAGES_MAX = 4096,
    COMMIT_DELAY_SLACK_US = 4000,
    COMMIT_DELAY_FLUSH_US = 1000, /* a network volume takes longer */
    COMMIT_DELAY_KEY_BITS = 16 * COMMIT_DELAY_PAGES_MAX,
};

/* Zeros: the disk has not been measured. */
struct commit_delay {
    uint64_t page_ns;        /* what a page took in the last commit */
    uint64_t quick_until_us; /* the last quick flush counts until then */
    /* The rest is about the transaction under way. */
    uint64_t wait_max_us; /* 0: its commit has not been due yet */
    bool has_large_values;
    size_t key_count;                        /* bits that are set in ... */
    uint8_t keys[COMMIT_DELAY_KEY_BITS / 8]; /* by their hashes */
};

/* Notes a change. A large value rules out the delay, because only a commit
 * frees the place of the old value, and shows the new size to backups. */
void commit_delay_changed(struct commit_delay *delay, struct bytes id,
                          bool is_large);

/* Notes a flush of the write-ahead log. */
void commit_delay_flushed(struct commit_delay *delay, uint64_t duration_us,
                          uint64_t now_us);

/* Estimates the changed pages, which LMDB doesn't tell: one for each key, up to
 * the pages that the table has. */
size_t commit_delay_pages(const struct commit_delay *delay, size_t table_pages);

/* Notes a commit. `pages` is 0 if its duration says nothing about the disk. */
void commit_delay_committed(struct commit_delay *delay, size_t pages,
                            uint64_t commit_us);

/* To be called from the time at which the commit is due without a delay. */
bool commit_delay_allows(struct commit_delay *delay, size_t pages,
                         uint64_t age_ms, uint64_t now_us);

#endif
