/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/pacing.h"

#include "base/ensure.h"
#include "base/numbers.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>

enum {
    /* The disk is measured again after so many times the slow commit, so slow
     * commits take a thousandth of the time. */
    PACED_FACTOR = 1000,
    PACED_MAX_US = 600 * 1000 * 1000,
    /* A commit delays the average write by about this part of its duration. */
    DELAY_PART = 8,
    FLUSHES_MIN = 16,  /* for an average */
    NODE_IS_TABLE = 2, /* LMDB's F_SUBDATA */
};

/* The beginning of MDB_txn in LMDB 0.9.24. */
struct leaking_txn {
    void *relatives[2];
    size_t next_page;
    size_t id;
    MDB_env *env;
    void *page_lists[2];
    int loose_count;
    size_t *spilled; /* from malloc(), after a word for its capacity */
};

static int lmdb_version(void)
{
    int major = 0;
    int minor = 0;
    int patch = 0;

    (void)mdb_version(&major, &minor, &patch);
    return MDB_VERINT(major, minor, patch);
}

/* spill() depends on the order of two checks in mdb_cursor_put(). Numbers from
 * 0.9.70 on are those of development branches. */
static bool can_spill(void)
{
    return lmdb_version() >= MDB_VERINT(0, 9, 24) &&
           lmdb_version() < MDB_VERINT(0, 9, 70);
}

static void stop(struct pacing *pacing)
{
    pacing->is_on = false;
    pacing->until_us = 0;
}

void pacing_begin(struct pacing *pacing, uint64_t now_us)
{
    ensure(pacing->count == 0);
    pacing->is_on = now_us < pacing->until_us;
    pacing->was_on = pacing->is_on;
    pacing->change_count = 0;
    pacing->flush_count = 0;
    pacing->flush_sum_us = 0;
    pacing->flush_min_us = UINT64_MAX;
}

void pacing_hold(struct pacing *pacing, MDB_txn *txn, MDB_dbi dbi, MDB_val key)
{
    MDB_cursor *cursor;

    pacing->change_count++;
    if (pacing->is_on && pacing->count == PACING_CHANGES_MAX) {
        stop(pacing);
    }
    /* Without a cursor, or a place for it, the pages are only written sooner.
     */
    if (pacing->is_on && mdb_cursor_open(txn, dbi, &cursor) == 0) {
        (void)mdb_cursor_get(cursor, &key, NULL, MDB_SET_RANGE);
        pacing->held[(pacing->first + pacing->count) % PACING_CHANGES_MAX] =
            cursor;
        pacing->count++;
    }
}

/* LMDB has no call for this. It spills before it stores a value that would not
 * fit among its dirty pages, and only then refuses to replace a plain value by
 * a table. That refusal changes nothing, and leaves the transaction usable. */
static int spill(MDB_txn *txn, MDB_dbi dbi)
{
    char format[] = "F"; /* see state_db_env.h */
    MDB_val key = {.mv_size = 1, .mv_data = format};
    MDB_val huge = {.mv_size = (size_t)3 << 30};
    MDB_cursor *cursor;
    int status = mdb_cursor_open(txn, dbi, &cursor);

    if (status != 0) {
        return status;
    }
    status = mdb_cursor_get(cursor, &key, NULL, MDB_SET);
    if (status == 0) {
        status =
            mdb_cursor_put(cursor, &key, &huge, MDB_RESERVE | NODE_IS_TABLE);
        status = status == 0 ? MDB_BAD_TXN : status;
    }
    mdb_cursor_close(cursor);
    return status == MDB_INCOMPATIBLE ? 0 : status;
}

/* A failed write is reported only once: here, and then not by the commit. */
static int write_back(MDB_txn *txn)
{
    mdb_filehandle_t fd;
    int status = mdb_env_get_fd(mdb_txn_env(txn), &fd);

    if (status == 0 && sync_file_range(fd, 0, 0,
                                       SYNC_FILE_RANGE_WAIT_BEFORE |
                                           SYNC_FILE_RANGE_WRITE) != 0) {
        status = errno;
    }
    /* In a sandbox without this call, the commit writes all pages. */
    return status == ENOSYS || status == EPERM ? 0 : status;
}

int pacing_write(struct pacing *pacing, MDB_txn *txn, MDB_dbi dbi, size_t keep)
{
    int status;

    ensure(pacing->is_on);
    for (; pacing->count > keep; pacing->count--) {
        mdb_cursor_close(pacing->held[pacing->first]);
        pacing->first = (pacing->first + 1) % PACING_CHANGES_MAX;
    }
    status = spill(txn, dbi);
    status = status == 0 ? write_back(txn) : status;
    if (status != 0) {
        stop(pacing);
    }
    return status;
}

void pacing_flushed(struct pacing *pacing, uint64_t duration_us)
{
    pacing->flush_count++;
    pacing->flush_sum_us += duration_us;
    pacing->flush_min_us = u64_min(pacing->flush_min_us, duration_us);
    if (pacing->is_on && pacing->flush_count >= FLUSHES_MIN &&
        pacing->flush_sum_us / pacing->flush_count - pacing->flush_min_us >
            pacing->slow_us / DELAY_PART) {
        stop(pacing);
    }
}

/* LMDB 0.9.24, which Debian 12 and Ubuntu 22.04 have, never frees a
 * transaction's list of spilled pages, of 1 MiB (ITS#9155). Without the list it
 * takes them for pages of an earlier commit: it copies one that it changes, and
 * frees the old one. */
void pacing_before_end(const struct pacing *pacing, MDB_txn *txn)
{
    struct leaking_txn *inside = (struct leaking_txn *)txn;

    if (pacing->was_on && lmdb_version() == MDB_VERINT(0, 9, 24) &&
        inside->id == mdb_txn_id(txn) && inside->env == mdb_txn_env(txn) &&
        inside->spilled != NULL) {
        free(inside->spilled - 1); /* allowed: it is LMDB's */
        inside->spilled = NULL;
    }
}

void pacing_end(struct pacing *pacing, uint64_t commit_us, uint64_t now_us)
{
    pacing->count = 0;
    pacing->is_on = false;
    if (!pacing->was_on && commit_us >= PACING_SLOW_US &&
        pacing->change_count >= PACING_CHANGES_MIN &&
        pacing->change_count <= PACING_CHANGES_MAX && can_spill()) {
        pacing->slow_us = commit_us;
        pacing->until_us =
            now_us + u64_min(commit_us * PACED_FACTOR, PACED_MAX_US);
    }
}
