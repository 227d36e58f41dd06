/* SPDX-License-Identifier: Apache-2.0
 * Spreads the page writes of an LMDB transaction over time. A commit writes all
 * changed pages at once. With limited IOPS they fill the disk's one queue, and
 * the write-ahead logs wait behind them.
 *
 * LMDB can write pages before the commit: it spills them when a transaction
 * gets too large, except for those under a cursor. So each changed key is held
 * by a cursor, and the cursors are released a few at a time:
 *
 *   changed ──▶ held ──▶ released ──▶ spilled ──▶ written back ──▶ committed
 *
 * Spilled pages are free in the last commit, and the next commit flushes them
 * as it does all others. So nothing changes for a crash.
 *
 * It costs CPU time and some repeated writes, so only a disk whose commits were
 * slow is paced. Private to state_db and entry_db; for the writer thread. */
#ifndef QUORATE_STORE_STATE_PACING_H
#define QUORATE_STORE_STATE_PACING_H

#include <lmdb.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PACING_SLOW_US = 25000, /* a commit that is worth pacing takes this long, */
    PACING_CHANGES_MIN = 16, /* ... and has at least so many changes */
    /* A commit that takes less for each page is merely large. */
    PACING_SLOW_PAGE_US = 50,
    /* With more changes the rate matters more than the delay. */
    PACING_CHANGES_MAX = 2048,
};

enum pacing_mode {
    PACING_ALLOWED,
    PACING_DISABLED, /* by the setting */
    PACING_UNSUPPORTED_LMDB,
    PACING_UNSUPPORTED_FILE_SYSTEM, /* or a kernel without sync_file_range() */
};

struct pacing_change {
    /* NULL: the key has changed again. LMDB frees it with its txn. */
    MDB_cursor *cursor;
    uint32_t hash; /* of the key */
};

struct pacing {
    _Atomic enum pacing_mode mode;
    _Atomic bool is_suspended;
    _Atomic uint64_t until_us; /* transactions that begin before are paced */
    uint64_t slow_us;          /* duration of the commit that caused it */
    /* The rest is about the transaction under way. */
    bool is_on;           /* it is paced */
    bool was_on;          /* ... or was, so its commit tells nothing */
    size_t change_count;  /* calls of pacing_hold() */
    size_t page_count;    /* if the writer sets it; 0: one for each change */
    uint64_t flush_count; /* calls of pacing_flushed() */
    uint64_t flush_sum_us;
    uint64_t flush_min_us;
    size_t first; /* of `held`, a ring with the oldest change first */
    size_t count;
    struct pacing_change held[PACING_CHANGES_MAX];
    /* By the hash of a key: where `held` may have its last change. */
    uint16_t last[PACING_CHANGES_MAX];
};

/* Finds out whether a file in `dir` can be paced. `pacing` must be zeroed. */
void pacing_init(struct pacing *pacing, const char *dir);

void pacing_disable(struct pacing *pacing);

/* Pacing only costs time while no caller waits for this disk. Slow commits of
 * that time don't start it later either. Any thread may call it. */
void pacing_suspend(struct pacing *pacing, bool is_suspended);

bool pacing_is_slow(size_t pages, uint64_t commit_us);

/* Returns whether a transaction that begins now is paced. Any thread. */
bool pacing_is_active(const struct pacing *pacing, uint64_t now_us);

/* Returns an atom: `active`, `idle` while no commit is slow, or the reason why
 * commits are never paced. Any thread may call it. */
const char *pacing_status(const struct pacing *pacing, uint64_t now_us);

/* To be called when a write transaction has begun. */
void pacing_begin(struct pacing *pacing, uint64_t now_us);

/* Keeps the pages of a key that was just changed in memory. */
void pacing_hold(struct pacing *pacing, MDB_txn *txn, MDB_dbi dbi, MDB_val key);

/* Releases all but the newest `keep` keys, waits for the pages of the last
 * call, and starts to write all pages that are not held. Bytes that were
 * borrowed from the transaction become invalid. Returns a status of LMDB; after
 * an error the transaction must be aborted, not committed. */
[[nodiscard]] int pacing_write(struct pacing *pacing, MDB_txn *txn, MDB_dbi dbi,
                               size_t keep);

/* Notes the duration of a flush of the write-ahead log. Pacing ends if the disk
 * can't keep up with it. */
void pacing_flushed(struct pacing *pacing, uint64_t duration_us);

/* To be called just before the commit or the abort. */
void pacing_before_end(const struct pacing *pacing, MDB_txn *txn);

/* To be called when the transaction is over. A slow commit starts the pacing;
 * `commit_us` is 0 if it was aborted. */
void pacing_end(struct pacing *pacing, uint64_t commit_us, uint64_t now_us);

#endif
