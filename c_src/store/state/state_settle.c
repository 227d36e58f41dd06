/* SPDX-License-Identifier: Apache-2.0
 * Commits the open transaction of the state store, and opens and closes the
 * store. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/numbers.h"
#include "store/clock.h"
#include "store/state/state_replay.h"
#include "store/state/state_writer.h"

#include <sys/mman.h>

enum {
    /* After a failure at most a tenth of the time is spent on new attempts. */
    PAUSE_MIN_MS = 100,
    PAUSE_FACTOR = 10,
    JOURNAL_PAUSE_MS = 1000,
    /* Bytes of the write-ahead log by which all pages are written. */
    JOURNAL_PACED = STATE_WAL_SIZE / 4 * 3,
    MAPPED_MIN = 64 * 1024 * 1024,       /* bytes */
    DISK_FOR_RESERVE = 64 * 1024 * 1024, /* bytes left on the disk */
};

uint64_t state_writer_used_size(struct state_writer *writer)
{
    MDB_envinfo info;
    MDB_stat stat;

    if (mdb_env_info(writer->env.env, &info) != 0 ||
        mdb_env_stat(writer->env.env, &stat) != 0) {
        return UINT64_MAX;
    }
    return ((uint64_t)info.me_last_pgno + 1) * stat.ms_psize;
}

void state_writer_measure(struct state_writer *writer)
{
    MDB_stat stat;

    if (!writer->env.is_lost && mdb_env_stat(writer->env.env, &stat) == 0) {
        uint64_t pages =
            stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages;

        atomic_store_explicit(&writer->figures.used_size,
                              pages * stat.ms_psize +
                                  state_values_used(&writer->values),
                              memory_order_relaxed);
    }
}

/* --- The open transaction ------------------------------------------------- */

/* Carries out again the requests that only the write-ahead log has. */
static int catch_up(struct state_writer *writer)
{
    struct state_wal view = writer->journal;
    int rv;

    view.offset = 0;
    view.number = 0;
    buf_init(&view.record, STATE_WAL_SIZE);
    rv = state_replay(&view, writer->journal.number, &writer->txn);
    if (rv == 0 && view.number != writer->journal.number) {
        rv = ERR_IO;
    }
    buf_close(&view.record);
    return rv;
}

int state_writer_begin(struct state_writer *writer)
{
    int rv;

    if (writer->is_open) {
        ensure(writer->txn.txn != NULL);
        ensure(!writer->is_behind);
        return 0;
    }
    rv = state_txn_begin(&writer->env, false, &writer->txn);
    if (rv == 0 && writer->is_behind) {
        rv = catch_up(writer);
    }
    if (rv != 0) {
        state_txn_abort(&writer->txn);
        state_values_undo(&writer->values, true);
        return rv;
    }
    writer->is_open = true;
    writer->paced_count = 0;
    writer->is_behind = false;
    return 0;
}

void state_writer_undo(struct state_writer *writer)
{
    if (writer->txn.txn != NULL) {
        state_txn_abort(&writer->txn);
    }
    state_values_undo(&writer->values, true);
    writer->is_open = false;
    writer->is_behind = writer->journal.number > 0;
}

/* --- Commits -------------------------------------------------------------- */

/* After a failure of the write-ahead log, writes an empty first record. It
 * shows whether the log works again, and hides remains of the failed write. */
static void try_journal(struct state_writer *writer)
{
    uint64_t now_ms = clock_now_ms();

    if (!writer->is_slow || now_ms < writer->journal_ms) {
        return;
    }
    state_wal_begin(&writer->journal);
    writer->is_slow = state_wal_write(&writer->journal) != 0;
    writer->journal_ms = now_ms + JOURNAL_PAUSE_MS;
}

void state_writer_note_failure(struct state_writer *writer, int failure,
                               uint64_t begin_ms)
{
    uint64_t end_ms = clock_now_ms();

    ensure(failure != 0);
    writer->failure = failure;
    writer->settle_ms =
        end_ms + PAUSE_MIN_MS + (end_ms - begin_ms) * PAUSE_FACTOR;
}

int state_writer_commit(struct state_writer *writer, struct state_txn *txn,
                        uint64_t number)
{
    const struct state_log_end end = {.generation = writer->journal.generation,
                                      .number = number};
    int rv = state_env_put_log_end(&writer->env, txn->txn, end);

    if (rv != 0) {
        state_txn_abort(txn);
        return rv;
    }
    rv = state_txn_commit(txn);
    if (rv == 0) {
        writer->journal.committed = end.generation;
    }
    return rv;
}

static size_t changed_pages(const struct state_writer *writer)
{
    size_t table_pages = SIZE_MAX;
    MDB_stat stat;

    ensure(writer->is_open);
    if (mdb_stat(writer->txn.txn, writer->env.dbi, &stat) == 0) {
        table_pages =
            stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages;
    }
    return commit_delay_pages(&writer->delay, table_pages);
}

bool state_writer_is_due(struct state_writer *writer, uint64_t age_ms)
{
    if (age_ms < STATE_DIRTY_MS) {
        return false;
    }
    return !writer->is_open || writer->env.pacing.was_on ||
           !commit_delay_allows(&writer->delay, changed_pages(writer), age_ms,
                                clock_now_us());
}

static int commit_open(struct state_writer *writer)
{
    int rv = state_writer_begin(writer);

    if (rv == 0) {
        struct pacing *pacing = &writer->env.pacing;
        uint64_t began_us = clock_now_us();

        pacing->page_count = changed_pages(writer);
        writer->is_open = false;
        rv = state_writer_commit(writer, &writer->txn, writer->journal.number);
        writer->is_behind = rv != 0;
        if (rv != 0) {
            state_values_undo(&writer->values, true);
        } else {
            commit_delay_committed(&writer->delay,
                                   pacing->was_on ? 0 : pacing->page_count,
                                   clock_now_us() - began_us);
            writer->figures.committed = writer->figures.requests;
        }
    }
    return rv;
}

void state_writer_committed(struct state_writer *writer)
{
    /* Until its commit, the table on the disk refers to dropped places. */
    ensure(!writer->is_open);
    ensure(!writer->is_behind);
    state_values_commit(&writer->values);
    if (writer->is_mapped && state_env_is_quiet(&writer->env)) {
        state_values_reuse(&writer->values);
    }
}

bool state_writer_pace(struct state_writer *writer, uint64_t age_ms)
{
    size_t keep = writer->env.pacing.count;

    ensure(state_writer_is_paced(writer));
    ensure(writer->is_open);
    age_ms = u64_max(age_ms,
                     writer->journal.offset * STATE_PACED_MS / JOURNAL_PACED);
    if (age_ms >= STATE_DIRTY_MS) {
        /* New changes are held too, and push out as many old ones. */
        writer->paced_count =
            writer->paced_count == 0 ? keep : writer->paced_count;
        keep =
            (size_t)(writer->paced_count * u64_minus(STATE_PACED_MS, age_ms) /
                     (STATE_PACED_MS - STATE_DIRTY_MS));
    }
    if (keep > 0 && state_txn_write_early(&writer->txn, keep) != 0) {
        /* The commit starts over from the log, and reports what remains. */
        state_writer_undo(writer);
        return true;
    }
    return keep == 0;
}

int state_writer_settle(struct state_writer *writer)
{
    uint64_t begin_ms = clock_now_ms();
    int rv = 0;

    /* Tries twice, because LMDB gives up after some errors and must be
     * reopened; and because a full disk gets the reserve. */
    for (int i = 0; i < 2 && (writer->is_open || writer->is_behind); i++) {
        rv = commit_open(writer);
        if (rv == ERR_NO_SPACE && !state_values_yield(&writer->values)) {
            break;
        }
    }
    if (rv != 0) {
        state_writer_note_failure(writer, rv, begin_ms);
        return rv;
    }
    writer->failure = 0;
    state_writer_committed(writer);
    state_wal_reset(&writer->journal);
    try_journal(writer);
    if (writer->values.is_reserve_given &&
        !state_env_is_disk_below(&writer->env, DISK_FOR_RESERVE)) {
        state_values_regain(&writer->values);
    }
    return 0;
}

/* --- Opening and closing -------------------------------------------------- */

static bool can_map(uint64_t size)
{
    void *map = size > SIZE_MAX
                    ? MAP_FAILED
                    : mmap(NULL, (size_t)size, PROT_NONE,
                           MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

    return map != MAP_FAILED && munmap(map, (size_t)size) == 0;
}

/* Lowers the limit to what the address space has capacity for: under an
 * emulator, `ulimit -v`, or a kernel with 39-bit addresses. Leaves as much for
 * the rest.
 */
static uint64_t mappable(uint64_t size)
{
    while (size / 2 >= MAPPED_MIN && !can_map(2 * size)) {
        size /= 2;
    }
    return size;
}

static int open_files(struct state_writer *writer, const char *dir,
                      struct buf *error)
{
    int rv = state_env_open(&writer->env, dir, writer->size_max, error);

    if (rv != 0) {
        return rv;
    }
    rv = state_wal_open(&writer->journal, dir, error);
    if (rv != 0) {
        state_env_close(&writer->env);
    }
    return rv;
}

static int open_values(struct state_writer *writer)
{
    int rv = state_values_open(&writer->values, writer->journal.fd);

    writer->env.values = &writer->values;
    return rv != 0 || state_values_size(&writer->values) == 0
               ? rv
               : state_writer_share(writer, state_values_size(&writer->values));
}

static void close_files(struct state_writer *writer)
{
    state_values_close(&writer->values);
    state_wal_close(&writer->journal);
    state_env_close(&writer->env);
}

/* Carries out what only the write-ahead log has: `count` whole records, but for
 * those that the table has. */
static int replay(struct state_writer *writer, struct state_txn *txn,
                  uint64_t count)
{
    struct state_wal *journal = &writer->journal;
    struct state_log_end end = journal->in_table;
    int rv = state_wal_check(journal, end.generation);

    if (rv != 0) {
        return rv;
    }
    if (state_log_end_covers(end, journal->generation, count)) {
        /* The table has more than is left of the log. Even the first record may
         * be lost, and with it its generation. */
        journal->generation = end.generation;
        state_wal_reset(journal);
        return 0;
    }
    return state_replay(journal, count, txn);
}

static int recover(struct state_writer *writer)
{
    struct state_wal *journal = &writer->journal;
    struct state_txn txn;
    uint64_t count = 0;
    int rv = state_txn_begin(&writer->env, false, &txn);

    if (rv != 0) {
        return rv;
    }
    rv = state_env_get_log_end(&writer->env, txn.txn, &journal->in_table);
    rv = rv == 0 ? state_replay_count(journal, &writer->values, &count) : rv;
    rv = rv == 0 ? replay(writer, &txn, count) : rv;
    if (rv != 0) {
        state_txn_abort(&txn);
        return rv;
    }
    return state_writer_commit(writer, &txn, journal->number);
}

/* Writes an empty first record, so that the earlier generation is over: its
 * last record may not be whole, and must not become it later. */
static void begin_generation(struct state_writer *writer)
{
    state_wal_reset(&writer->journal);
    if (writer->env.has_places) {
        state_wal_begin(&writer->journal);
        writer->is_slow = state_wal_write(&writer->journal) != 0;
    }
}

static void explain(struct buf *error, const char *dir, int rv)
{
    if (error == NULL) {
        return;
    }
    if (rv == ERR_STALE_EPOCH) {
        buf_printf(error,
                   "%s/state.mdb is older than state.journal, so states are "
                   "missing; put back the matching file, replace this member, "
                   "or restore a backup",
                   dir);
    } else {
        buf_printf(
            error,
            "%s/state.journal: %s, in this file or in state.mdb; check the "
            "disk, and do not start this member on an empty or older directory",
            dir, err_text(rv));
    }
    buf_printf(error, "; see docs/operations/troubleshooting.md");
}

int state_writer_open(struct state_writer *writer, const char *dir,
                      uint64_t map_size, struct buf *error)
{
    int rv;

    *writer = (struct state_writer){.size_max = mappable(map_size)};
    writer->figures.size_max = writer->size_max;
    rv = open_files(writer, dir, error);
    if (rv != 0) {
        return rv;
    }
    rv = open_values(writer);
    rv = rv == 0 ? recover(writer) : rv;
    if (rv == ERR_NO_SPACE) {
        /* The write-ahead log has everything, and LMDB gets it once there is
         * room. */
        writer->is_behind = true;
        writer->failure = rv;
        return 0;
    }
    if (rv != 0) {
        explain(error, dir, rv);
        close_files(writer);
        return rv == ERR_STALE_EPOCH ? ERR_CORRUPT : rv;
    }
    begin_generation(writer);
    state_writer_map(writer);
    state_writer_measure(writer); /* for those who ask first */
    return 0;
}

void state_writer_close(struct state_writer *writer)
{
    int rv = state_writer_settle(writer);

    if (rv == 0 && !writer->is_slow) {
        /* Writes an empty first record, so that the next start has nothing to
         * replay. A failure does no harm. */
        state_wal_begin(&writer->journal);
        rv = state_wal_write(&writer->journal);
    }
    if (rv != 0) {
        /* Changes that can't be committed now are in the write-ahead log for
         * the next start. */
        state_writer_undo(writer);
    }
    close_files(writer);
}
