/* SPDX-License-Identifier: Apache-2.0
 * The slow path commits a batch in ranges, mostly one range for the whole
 * batch. After a failure the range shrinks to a size that fits, until the
 * failing item is alone and gets the error as its answer. Each successful
 * commit doubles the range. */
#include "store/state/state_writer.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "store/clock.h"
#include "store/state/state_batch.h"
#include "store/state/state_db_key.h"
#include "store/state/state_replay.h"
#include "store/state/state_values_mutation.h"

enum {
    RANGE_COUNT_MAX = 1024,
    /* Bytes; larger batches take the slow path. */
    JOURNAL_BATCH_MAX = 4 * 1024 * 1024,
    ROOM_FOR_QUICK = 64 * 1024 * 1024, /* bytes left in the map */
    DISK_FOR_QUICK = 16 * 1024 * 1024, /* bytes left on the disk */
    /* Reserved for promises and deletions while LMDB can't commit. */
    JOURNAL_KEPT = 1024 * 1024,
    JOURNAL_PAUSE_MS = 1000,
};

static void count_flush(struct state_writer *writer, uint64_t began_us,
                        size_t requests)
{
    uint64_t duration_us = clock_now_us() - began_us;

    pacing_flushed(&writer->env.pacing, duration_us);
    commit_delay_flushed(&writer->delay, duration_us, began_us);
    histogram_count(&writer->figures.flushes, duration_us);
    histogram_raise(&writer->figures.requests, requests);
}

/* --- The slow way --------------------------------------------------------- */

/* Large values are only there after a flush. */
static int commit_range(struct state_writer *writer, struct state_txn *txn)
{
    bool is_flushed =
        writer->values.taken.count == 0 || STATE_VALUES_IS_MUTATED(UNFLUSHED);
    int rv = is_flushed ? 0 : state_wal_flush(&writer->journal);

    if (rv != 0) {
        writer->is_slow = true;
        state_txn_abort(txn);
        state_values_undo(&writer->values, true);
        return rv;
    }
    rv = state_writer_commit(writer, txn, writer->journal.number);
    if (rv != 0) {
        state_values_undo(&writer->values, rv == ERR_NO_SPACE);
        return rv;
    }
    state_values_keep(&writer->values);
    state_writer_committed(writer);
    return 0;
}

/* Returns whether large values can have a place of their own. */
static bool may_place(const struct state_writer *writer)
{
    return writer->env.has_places && writer->is_mapped && !writer->is_slow;
}

/* Carries out a range in one committed transaction. On an error nothing is
 * stored, and `*ret_fitting` is the number of items that may fit. */
static int try_range(struct state_writer *writer, struct state_item **batch,
                     size_t begin, size_t *end, size_t *ret_fitting)
{
    struct state_txn txn;
    uint64_t began_us;
    int rv;

    /* LMDB has one writer, and this range must follow all that is logged. */
    ensure(!writer->is_open);
    ensure(!writer->is_behind);
    rv = state_txn_begin(&writer->env, writer->is_reserve_open, &txn);
    *ret_fitting = 0;
    txn.may_place = may_place(writer);
    txn.is_table_full = writer->values.is_reserve_given;
    if (rv == 0) {
        rv = state_batch_carry_out(&txn, batch, begin, end, ret_fitting);
    }
    if (rv != 0 || !txn.is_changed) {
        state_txn_abort(&txn);
        state_values_undo(&writer->values, true);
        return rv;
    }
    began_us = clock_now_us();
    rv = commit_range(writer, &txn);
    if (rv != 0) {
        *ret_fitting = (*end - begin) / 2;
        return rv;
    }
    count_flush(writer, began_us, *end - begin);
    writer->figures.committed = writer->figures.requests;
    return 0;
}

/* Tries a range once more with the reserve: a full store must still be able to
 * delete, to promise, and to give its values a new version. */
static int try_reserve(struct state_writer *writer, struct state_item **batch,
                       size_t begin)
{
    size_t end = begin + 1;
    size_t fitting;
    int rv = state_env_grow(&writer->env);

    if (rv == 0) {
        writer->is_reserve_open = true;
        rv = try_range(writer, batch, begin, &end, &fitting);
        writer->is_reserve_open = false;
    }
    if (rv == 0) {
        /* Makes freed pages usable for the next write. */
        state_env_age(&writer->env);
    }
    state_env_shrink(&writer->env);
    return rv;
}

static bool may_use_reserve(const struct state_item *item)
{
    return !item->wants_room && item->request.kind != STATE_KIND_READ;
}

/* Carries out a range on the slow path. Returns the index of an item that
 * stores no value and finds no capacity nevertheless, or `count`. */
static size_t run_slowly(struct state_writer *writer, struct state_item **batch,
                         size_t begin, size_t count, state_writer_done_cb *done,
                         void *arg)
{
    size_t width = count;

    while (begin < count) {
        size_t end = width < count - begin ? begin + width : count;
        size_t fitting;
        int rv = try_range(writer, batch, begin, &end, &fitting);

        if (rv != 0 && fitting > 0) {
            ensure(fitting < end - begin); /* or the loop would not end */
            width = fitting;
            continue;
        }
        if (rv == ERR_NO_SPACE && may_use_reserve(batch[begin])) {
            rv = try_reserve(writer, batch, begin);
            end = begin + 1;
            if (rv == ERR_NO_SPACE && !writer->is_slow) {
                return begin;
            }
        }
        if (rv != 0) {
            end = begin + 1;
            state_batch_refuse(batch[begin], rv);
            if (rv == ERR_NO_SPACE) {
                atomic_fetch_add_explicit(&writer->figures.no_room, 1,
                                          memory_order_relaxed);
            }
        }
        width = width > RANGE_COUNT_MAX / 2 ? RANGE_COUNT_MAX : width * 2;
        done(arg, begin, end);
        begin = end;
    }
    return count;
}

/* --- The quick way -------------------------------------------------------- */

/* Near the end of the map or of the disk every page counts, and the slow way
 * knows how to do with the last ones; an open transaction only takes pages. */
static bool is_tight(struct state_writer *writer)
{
    uint64_t used = state_writer_used_size(writer);

    return used > writer->env.map_size ||
           writer->env.map_size - used < ROOM_FOR_QUICK ||
           state_env_is_disk_below(&writer->env, DISK_FOR_QUICK);
}

static bool fits_journal(struct state_writer *writer, struct state_item **batch,
                         size_t count, size_t *ret_size)
{
    size_t size = 0;

    for (size_t i = 0; i < count; i++) {
        size += batch[i]->size + STATE_ENTRY_OVERHEAD;
        if (may_place(writer) && state_item_may_place(batch[i])) {
            size -= batch[i]->request.value.size;
        }
    }
    *ret_size = size;
    return !writer->is_slow && size <= JOURNAL_BATCH_MAX && !is_tight(writer);
}

/* Returns whether the open transaction can take a batch of `size` bytes. */
static bool has_room(const struct state_writer *writer, size_t size)
{
    const struct pacing *pacing = &writer->env.pacing;

    if (writer->is_open && !pacing->is_on && writer->changes_max != 0 &&
        pacing->change_count >= writer->changes_max) {
        return false;
    }
    return state_wal_has_room(&writer->journal, size + JOURNAL_KEPT);
}

/* Writes a range to the write-ahead log, without requests that changed nothing:
 * a refused value must not be stored later. */
static int journal_range(struct state_writer *writer, struct state_item **batch,
                         size_t begin, size_t end)
{
    uint64_t began_us;
    int rv;

    /* A record is only written for changes that the table will get. */
    ensure(writer->is_open);
    state_wal_begin(&writer->journal);
    for (size_t i = begin; i < end; i++) {
        if (batch[i]->is_changed) {
            struct state_db_key key;

            state_replay_put(&writer->journal.record, batch[i]);
            commit_delay_changed(&writer->delay, batch[i]->request.id,
                                 state_item_may_place(batch[i]));
            pacing_hold(
                &writer->env.pacing, writer->txn.txn, writer->env.dbi,
                state_db_key(&key, batch[i]->request.id, STATE_DB_KEY_RECORD));
        }
    }
    began_us = clock_now_us();
    rv = state_wal_write(&writer->journal);
    if (rv != 0) {
        if (rv != ERR_LIMIT) {
            writer->is_slow = true;
            writer->journal_ms = clock_now_ms() + JOURNAL_PAUSE_MS;
        }
        return rv;
    }
    count_flush(writer, began_us, end - begin);
    return 0;
}

/* Carries out a range in the open transaction, and makes it durable in the
 * write-ahead log. On an error nothing of it is stored, and `*ret_fitting` is
 * the number of items to be tried again. */
static int run_range(struct state_writer *writer, struct state_item **batch,
                     size_t begin, size_t *end, size_t *ret_fitting)
{
    int rv = state_writer_begin(writer);

    *ret_fitting = 0;
    if (rv != 0) {
        return rv;
    }
    writer->txn.is_changed = false;
    writer->txn.refusal = writer->failure == 0
                              ? STATE_STATUS_OK
                              : state_batch_status(writer->failure);
    writer->txn.is_frozen = writer->failure != 0 && writer->is_slow;
    writer->txn.may_place = may_place(writer);
    writer->txn.is_table_full = writer->values.is_reserve_given;
    rv = state_batch_carry_out(&writer->txn, batch, begin, end, ret_fitting);
    if (rv == 0 && writer->txn.is_changed) {
        rv = journal_range(writer, batch, begin, *end);
        *ret_fitting = (*end - begin) / 2;
    }
    if (rv != 0) {
        state_writer_undo(writer);
    } else {
        state_values_keep(&writer->values);
    }
    return rv;
}

/* Carries out a batch on the fast path. Returns the index from which on the
 * slow path must continue. */
static size_t run_quickly(struct state_writer *writer,
                          struct state_item **batch, size_t count,
                          state_writer_done_cb *done, void *arg)
{
    size_t begin = 0;

    while (begin < count) {
        size_t end = count;
        size_t ignored;

        if (run_range(writer, batch, begin, &end, &ignored) != 0) {
            return begin;
        }
        done(arg, begin, end);
        begin = end;
    }
    return count;
}

/* Carries out a batch while LMDB can't commit: without values, and in ranges
 * that fit. */
static void run_without_commit(struct state_writer *writer,
                               struct state_item **batch, size_t begin,
                               size_t count, state_writer_done_cb *done,
                               void *arg)
{
    size_t width = count;

    while (begin < count) {
        size_t end = width < count - begin ? begin + width : count;
        size_t fitting;
        int rv = run_range(writer, batch, begin, &end, &fitting);

        if (rv != 0 && fitting > 0) {
            ensure(fitting < end - begin); /* or the loop would not end */
            width = fitting;
            continue;
        }
        if (rv != 0) {
            end = begin + 1;
            state_batch_refuse(batch[begin],
                               rv == ERR_LIMIT ? writer->failure : rv);
        }
        done(arg, begin, end);
        begin = end;
    }
}

void state_writer_run(struct state_writer *writer, struct state_item **batch,
                      size_t count, state_writer_done_cb *done, void *arg)
{
    size_t begin = 0;
    size_t size;
    bool is_quick;
    bool is_due;
    int rv;

    state_writer_make_room(writer, batch, count);
    is_quick = fits_journal(writer, batch, count, &size);
    is_due = writer->failure == 0
                 ? writer->is_behind || !is_quick || !has_room(writer, size)
                 : clock_now_ms() >= writer->settle_ms;
    rv = is_due ? state_writer_settle(writer) : writer->failure;

    if (rv == 0 && is_quick) {
        begin = run_quickly(writer, batch, count, done, arg);
        if (begin < count) {
            rv = state_writer_settle(writer);
        }
    }
    if (rv == 0) {
        begin = run_slowly(writer, batch, begin, count, done, arg);
        if (begin < count && state_values_yield(&writer->values)) {
            begin = run_slowly(writer, batch, begin, count, done, arg);
        }
        if (begin < count) {
            /* The disk is full. The write-ahead log has its own room. */
            state_writer_note_failure(writer, ERR_NO_SPACE, clock_now_ms());
        }
    }
    run_without_commit(writer, batch, begin, count, done, arg);
}
