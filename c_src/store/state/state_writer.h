/* SPDX-License-Identifier: Apache-2.0
 * Carries out the batches of the state store on its writer thread. Private to
 * state_db. A commit of LMDB writes scattered pages and flushes twice, so a
 * write-ahead log makes batches durable, and LMDB commits less often:
 *
 *   batch ──▶ one LMDB transaction that stays open ──▶ committed now and then
 *     └────▶ write-ahead log: one write, one flush ──▶ answers go out
 *
 * Later requests see the uncommitted changes in the open transaction, and a
 * value that is written ten times between two commits reaches the table's file
 * once. After a crash the write-ahead log has the lost changes. LMDB still
 * flushes each commit (no MDB_NOSYNC), because the log then starts over.
 *
 * No batch is answered during a commit. So if commits are slow, their pages are
 * written a few at a time between the batches before (pacing.h).
 *
 * Some batches take the slow path, one flushed transaction for each range that
 * fits: those too big for the log, all after an error, and all while the
 * table's file is nearly full.
 *
 * Large values go to their place in the log's file when their batch is carried
 * out, are flushed with its record, and never reach LMDB (state_values.h).
 *
 * While LMDB can't commit, for example on a full disk, the open transaction
 * continues answering, and the log has capacity for promises and deletions.
 * Values are refused, and the commit is repeated after a pause. */
#ifndef QUORATE_STORE_STATE_STATE_WRITER_H
#define QUORATE_STORE_STATE_STATE_WRITER_H

#include "base/err.h"
#include "store/state/commit_delay.h"
#include "store/state/state_db.h"
#include "store/state/state_db_env.h"
#include "store/state/state_db_item.h"
#include "store/state/state_db_txn.h"
#include "store/state/state_values.h"
#include "store/state/state_wal.h"

#include <stdint.h>

/* Reports that the items [begin, end) of the batch have their answers. */
typedef void state_writer_done_cb(void *arg, size_t begin, size_t end);

struct state_writer {
    struct state_env env;
    struct state_wal journal;
    struct state_values values; /* in the journal's file */
    uint64_t size_max;          /* of the table and the values together */
    uint64_t room_ms;           /* when to look for more room for values */
    struct state_txn txn;       /* the open transaction, if is_open */
    bool is_open;               /* it has changes that LMDB has not committed */
    bool is_behind;       /* they were rolled back; only the journal has them */
    bool is_reserve_open; /* the range under way stores no values */
    bool is_slow;         /* the journal failed: every batch the slow way */
    bool is_mapped;       /* `values` knows which places are in use */
    int failure;          /* why LMDB could not commit; 0: it did */
    uint64_t settle_ms;   /* then: when to try again */
    uint64_t journal_ms;  /* is_slow: when to try the journal again */
    size_t paced_count;   /* keys held when their release began; 0: it hasn't */
    /* A transaction with so many changes takes no further batch, unless it is
     * paced; 0: no limit. LMDB has each changed page in memory until the
     * commit, and never frees that memory. */
    size_t changes_max;
    struct commit_delay delay;
    struct state_db_figures figures;
};

/* Opens both files, and carries out the records of the write-ahead log. Errors
 * as in state_db_open(). */
[[nodiscard]] int state_writer_open(struct state_writer *writer,
                                    const char *dir, uint64_t map_size,
                                    struct buf *error);
/* Commits the open transaction. */
void state_writer_close(struct state_writer *writer);

/* Carries out a batch. Each item has its answer before `done` is called for
 * it. */
void state_writer_run(struct state_writer *writer, struct state_item **batch,
                      size_t count, state_writer_done_cb *done, void *arg);

/* Returns whether there are uncommitted changes; commits them, and empties the
 * write-ahead log. On an error nothing is lost, and the caller tries again at
 * `settle_ms`. */
static inline bool state_writer_is_dirty(const struct state_writer *writer)
{
    return writer->is_open || writer->is_behind || writer->failure != 0;
}
[[nodiscard]] int state_writer_settle(struct state_writer *writer);

/* Returns whether the open transaction has changes whose pages are paced. */
static inline bool state_writer_is_paced(const struct state_writer *writer)
{
    return writer->failure == 0 && writer->env.pacing.is_on &&
           writer->env.pacing.count > 0;
}

/* Writes the pages that are due `age_ms` after the first change: none that are
 * held until STATE_DIRTY_MS, and all by STATE_PACED_MS, or sooner if the
 * write-ahead log fills up. Returns whether it is time to settle. */
enum { STATE_DIRTY_MS = 500, STATE_PACED_MS = 2500 };
[[nodiscard]] bool state_writer_pace(struct state_writer *writer,
                                     uint64_t age_ms);

/* Returns whether it is time to settle a transaction that is not paced: from
 * STATE_DIRTY_MS on, unless commit_delay.h lets it stay open. */
bool state_writer_is_due(struct state_writer *writer, uint64_t age_ms);

/* Opens the transaction with all acknowledged changes, unless it is open. */
[[nodiscard]] int state_writer_begin(struct state_writer *writer);
/* Aborts it. The write-ahead log has its acknowledged part. */
void state_writer_undo(struct state_writer *writer);

/* Notes that LMDB could not commit since `begin_ms`. */
void state_writer_note_failure(struct state_writer *writer, int failure,
                               uint64_t begin_ms);

/* Commits a transaction that has all of the write-ahead log before the record
 * `number`, so that a start doesn't carry it out again. */
[[nodiscard]] int state_writer_commit(struct state_writer *writer,
                                      struct state_txn *txn, uint64_t number);

/* To be called after each commit of the table. */
void state_writer_committed(struct state_writer *writer);

/* Learns which places of values are in use. No transaction may be open. */
void state_writer_map(struct state_writer *writer);

/* Leaves the table what the values don't have of the size limit. */
[[nodiscard]] int state_writer_share(struct state_writer *writer,
                                     uint64_t values_size);

/* Makes room for the large values of a batch. Where there is none they go into
 * the table. */
void state_writer_make_room(struct state_writer *writer,
                            struct state_item **batch, size_t count);

/* Returns the bytes of the table that were ever in use; UINT64_MAX: not known.
 * Tells the metrics. */
uint64_t state_writer_used_size(struct state_writer *writer);

/* Updates the bytes in use in `figures`, as of the last commit. */
void state_writer_measure(struct state_writer *writer);

/* Returns the current problem with the disk: 0, or the error of LMDB or of the
 * write-ahead log. */
static inline int state_writer_trouble(const struct state_writer *writer)
{
    return writer->failure == 0 && writer->is_slow ? ERR_IO : writer->failure;
}

#endif
