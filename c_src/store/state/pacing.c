/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/pacing.h"

#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/numbers.h"
#include "store/file.h"
#include "store/state/lmdb_leak.h"
#include "store/state/lmdb_version.h"

#include <errno.h>
#include <fcntl.h>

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

/* spill() depends on the order of two checks in mdb_cursor_put(), so each new
 * version has to be read before it is added here. */
static bool can_spill(void)
{
    int patch_min = lmdb_leak_workaround() != NULL ? 24 : 25;

    return lmdb_version() >= MDB_VERINT(0, 9, patch_min) &&
           lmdb_version() <= MDB_VERINT(0, 9, 36);
}

/* On these, sync_file_range() succeeds and writes nothing. */
static bool can_write_back(const char *dir)
{
    static const uint32_t types[] = {0x794c7630 /* overlayfs */,
                                     0x61756673 /* aufs */,
                                     0xf15f /* eCryptfs */,
                                     0x01021994 /* tmpfs */,
                                     0x858458f6 /* ramfs */,
                                     0x2fc12fc1 /* ZFS */,
                                     0 /* the end */};

    return !file_system_is_one_of(dir, types);
}

void pacing_init(struct pacing *pacing, const char *dir)
{
    if (!can_spill()) {
        pacing->mode = PACING_UNSUPPORTED_LMDB;
    } else if (!can_write_back(dir)) {
        pacing->mode = PACING_UNSUPPORTED_FILE_SYSTEM;
    } else {
        pacing->mode = PACING_ALLOWED;
    }
}

void pacing_disable(struct pacing *pacing)
{
    pacing->mode = PACING_DISABLED;
    pacing->until_us = 0;
}

void pacing_suspend(struct pacing *pacing, bool is_suspended)
{
    pacing->is_suspended = is_suspended;
}

bool pacing_is_active(const struct pacing *pacing, uint64_t now_us)
{
    return now_us < pacing->until_us && !pacing->is_suspended;
}

const char *pacing_status(const struct pacing *pacing, uint64_t now_us)
{
    enum pacing_mode mode = pacing->mode;

    switch (mode) {
    case PACING_DISABLED:
        return "disabled";
    case PACING_UNSUPPORTED_LMDB:
        return "unsupported_lmdb";
    case PACING_UNSUPPORTED_FILE_SYSTEM:
        return "unsupported_file_system";
    case PACING_ALLOWED:
        break;
    }
    return pacing_is_active(pacing, now_us) ? "active" : "idle";
}

static void stop(struct pacing *pacing)
{
    pacing->is_on = false;
    pacing->until_us = 0;
}

void pacing_begin(struct pacing *pacing, uint64_t now_us)
{
    ensure(pacing->count == 0);
    pacing->is_on = pacing_is_active(pacing, now_us);
    pacing->was_on = pacing->is_on;
    pacing->change_count = 0;
    pacing->page_count = 0;
    pacing->flush_count = 0;
    pacing->flush_sum_us = 0;
    pacing->flush_min_us = UINT64_MAX;
}

static void release(struct pacing_change *change)
{
    if (change->cursor != NULL) {
        mdb_cursor_close(change->cursor);
        change->cursor = NULL;
    }
}

/* LMDB visits all cursors for each insertion and each spill, so only the last
 * change of a key keeps its cursor. If two keys have the same hash, the pages
 * of the first are only written sooner. */
static void release_earlier(struct pacing *pacing, uint32_t hash)
{
    size_t place = pacing->last[hash % PACING_CHANGES_MAX];
    size_t position =
        (place + PACING_CHANGES_MAX - pacing->first) % PACING_CHANGES_MAX;

    /* The other places may have the freed cursors of earlier transactions. */
    if (position < pacing->count && pacing->held[place].hash == hash) {
        release(&pacing->held[place]);
    }
}

void pacing_hold(struct pacing *pacing, MDB_txn *txn, MDB_dbi dbi, MDB_val key)
{
    size_t place = (pacing->first + pacing->count) % PACING_CHANGES_MAX;
    struct pacing_change change;

    pacing->change_count++;
    if (pacing->is_on && pacing->count == PACING_CHANGES_MAX) {
        stop(pacing);
    }
    if (!pacing->is_on) {
        return;
    }
    change.hash = crc32c(0, bytes_of(key.mv_data, key.mv_size));
    release_earlier(pacing, change.hash);
    /* Without a cursor, the pages are only written sooner. */
    if (mdb_cursor_open(txn, dbi, &change.cursor) == 0) {
        (void)mdb_cursor_get(change.cursor, &key, NULL, MDB_SET_RANGE);
        pacing->held[place] = change;
        pacing->last[change.hash % PACING_CHANGES_MAX] = (uint16_t)place;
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
static int write_back(struct pacing *pacing, MDB_txn *txn)
{
    mdb_filehandle_t fd;
    int status = mdb_env_get_fd(mdb_txn_env(txn), &fd);

    if (status == 0 && sync_file_range(fd, 0, 0,
                                       SYNC_FILE_RANGE_WAIT_BEFORE |
                                           SYNC_FILE_RANGE_WRITE) != 0) {
        status = errno;
    }
    /* In a sandbox without this call, the commit writes all pages. */
    if (status == ENOSYS || status == EPERM) {
        pacing->mode = PACING_UNSUPPORTED_FILE_SYSTEM;
        stop(pacing);
        return 0;
    }
    return status;
}

int pacing_write(struct pacing *pacing, MDB_txn *txn, MDB_dbi dbi, size_t keep)
{
    int status;

    ensure(pacing->is_on);
    for (; pacing->count > keep; pacing->count--) {
        release(&pacing->held[pacing->first]);
        pacing->first = (pacing->first + 1) % PACING_CHANGES_MAX;
    }
    status = spill(txn, dbi);
    status = status == 0 ? write_back(pacing, txn) : status;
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

void pacing_before_end(const struct pacing *pacing, MDB_txn *txn)
{
    if (pacing->was_on) {
        lmdb_leak_free(txn);
    }
}

bool pacing_is_slow(size_t pages, uint64_t commit_us)
{
    return commit_us >= PACING_SLOW_US &&
           commit_us >= pages * PACING_SLOW_PAGE_US;
}

void pacing_end(struct pacing *pacing, uint64_t commit_us, uint64_t now_us)
{
    size_t pages =
        pacing->page_count != 0 ? pacing->page_count : pacing->change_count;

    pacing->count = 0;
    pacing->is_on = false;
    if (!pacing->was_on && !pacing->is_suspended &&
        pacing_is_slow(pages, commit_us) &&
        pacing->change_count >= PACING_CHANGES_MIN &&
        pacing->change_count <= PACING_CHANGES_MAX &&
        pacing->mode == PACING_ALLOWED) {
        pacing->slow_us = commit_us;
        pacing->until_us =
            now_us + u64_min(commit_us * PACED_FACTOR, PACED_MAX_US);
    }
}
