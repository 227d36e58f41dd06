/* SPDX-License-Identifier: Apache-2.0
 * The write-ahead log: preallocated segments, records with length and CRC32C,
 * one writer thread, and one flush for many submissions.
 *
 * Submissions are copied, written in order, flushed together, and reported in
 * order by `done`, on the writer thread. After the first failed flush all later
 * submissions fail too: from there on the contents of the disk are unknown,
 * until a restart reads them.
 *
 * On a full disk submissions only wait: the same bytes are written again until
 * there is room. */
#ifndef QUORATE_STORE_WAL_WAL_H
#define QUORATE_STORE_WAL_WAL_H

#include "base/buf.h"
#include "raft/raft.h"
#include "store/wal/wal_record.h"

#include <stddef.h>
#include <stdint.h>

enum { WAL_SEGMENT_SIZE = 8 * 1024 * 1024, WAL_RETRY_MS = 500 };

struct wal;

/* Reports that all writes up to `seq` are on disk (status 0) or have failed
 * (ERR_IO, ERR_NOMEM; ERR_NO_SPACE only for writes that still waited for room
 * when the log was closed). Called on the writer thread, so it must not
 * block. */
typedef void wal_done_cb(void *arg, uint64_t seq, int status);

/* Reports that the disk is full and writing waits, or that it continues. Called
 * on the writer thread. */
typedef void wal_full_cb(void *arg, bool is_full);

struct wal_config {
    const char *dir;     /* must exist; locked by the caller */
    bool is_begun;       /* was opened before: missing files are damage */
    size_t segment_size; /* 0: WAL_SEGMENT_SIZE */
    /* Index of the complete snapshot on disk; 0: none. */
    uint64_t covered_index;
    uint32_t retry_ms; /* pause on a full disk; 0: WAL_RETRY_MS */
    wal_done_cb *done;
    wal_full_cb *full; /* may be NULL */
    void *arg;         /* of both */
};

/* The recovered log, freed by wal_recovery_close(). */
struct wal_recovery {
    uint64_t term;
    uint64_t voted_for;
    uint64_t last_index;        /* of the log, even without entries */
    struct raft_entry *entries; /* owned array, without gaps; data points into
                                   `memory` */
    size_t entry_count;
    struct buf memory;
    uint64_t torn_bytes; /* removed from the tail */
};

/* Reads the log, repairs a torn tail (a last record that was never
 * acknowledged), and starts the writer thread. ERR_CORRUPT: damage before the
 * tail, missing files, or missing entries between the snapshot and the first
 * entry. Nothing is changed then, and `ret_error` (may be NULL) gets file,
 * offset, cause and remedy as text. ERR_UNSUPPORTED: another format version. */
[[nodiscard]] int wal_open(const struct wal_config *config,
                           struct wal_recovery *ret_recovery,
                           struct buf *ret_error, struct wal **ret_wal);
void wal_recovery_close(struct wal_recovery *recovery);

/* Copies and queues a write. 0, ERR_NOMEM, ERR_LIMIT (the queue is full), or
 * the status of an earlier failure. The log may only be reset once the snapshot
 * that ends at its new base is on disk. */
[[nodiscard]] int wal_submit(struct wal *wal,
                             const struct raft_persist *persist);

/* Notes that a snapshot of the state after the entry at `index` is on disk.
 * Files without newer entries are removed in the background. With a smaller
 * index more entries are kept, for peers that lag behind. */
void wal_release(struct wal *wal, uint64_t index);

/* Writes the file of wal_mark.h again, in the background. The caller has seen
 * that the newest file is in place, and asks again if the write fails. */
void wal_rewrite_mark(struct wal *wal);

/* Returns the number of the oldest file. It rises before the log removes that
 * file, so a file that is missing from this number on was deleted by others. */
uint64_t wal_oldest_segment(const struct wal *wal);

/* Writes, flushes and reports all queued writes, and ends the thread. NULL is
 * allowed. */
void wal_close(struct wal *wal);

/* Returns the number of flushes and of written records since the start. */
void wal_counters(const struct wal *wal, uint64_t *ret_flushes,
                  uint64_t *ret_records);

/* How long each flush took, with the write before it. */
struct histogram;
const struct histogram *wal_flushes(const struct wal *wal);

/* Whether it writes past the page cache (O_DIRECT), as it found out when it was
 * opened. If not, a flush takes one call more, and longer. */
bool wal_is_direct(const struct wal *wal);

#endif
