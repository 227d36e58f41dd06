/* SPDX-License-Identifier: Apache-2.0
 * Stores the entries of evicted sandboxes in the LMDB file entries.mdb, which
 * the first write creates. Reads of one id, reads of pages, and writes each
 * have a thread, so that a wake waits for neither a listing nor an fsync. */
#ifndef QUORATE_STORE_STATE_ENTRY_DB_H
#define QUORATE_STORE_STATE_ENTRY_DB_H

#include "command/entry_message.h"

struct entry_db;

/* The callbacks run on the store's threads, and may be NULL. */
struct entry_db_config {
    const char *dir;   /* borrowed; locked by the caller */
    uint64_t size_max; /* bytes in use from which on entries are refused */
    uint64_t instance; /* a random number */
    bool never_paces;  /* see pacing.h */
    void (*ready)(void *arg); /* an answer can be taken */
    void (*damaged)(void *arg, struct bytes id);
    void *arg;
};

struct entry_head {
    uint64_t instance; /* these three as in struct entry_store_view */
    uint64_t changes;
    uint64_t digest;
    uint64_t count;  /* of entries and tombstones */
    uint64_t newest; /* the highest version that was ever added */
    struct entry_progress progress;
};

/* Returns the highest version that has reached a store. That may have been a
 * tombstone which the holders dropped before this store pulled their items. */
static inline uint64_t entry_head_position(const struct entry_head *head)
{
    return u64_max(head->newest, u64_minus(head->progress.synced, 1));
}

/* As of the last write. */
struct entry_db_status {
    struct entry_head head;
    uint64_t used_size;
    int trouble; /* why items could not be stored lately, or 0 */
};

/* Errors as of state_db_open(); ERR_CORRUPT also if the file is gone. */
[[nodiscard]] int entry_db_open(const struct entry_db_config *config,
                                struct buf *error, struct entry_db **ret_db);
/* Drops the waiting requests. NULL is allowed. */
void entry_db_close(struct entry_db *db);

/* Queues a copy of a request. ERR_MALFORMED, ERR_BUSY, ERR_NOMEM. */
[[nodiscard]] int entry_db_submit(struct entry_db *db, uint64_t from,
                                  struct bytes message);
/* Wakes the threads for the requests of a turn. */
void entry_db_release(struct entry_db *db);
/* Takes the next answer, which the caller closes. False: none is ready. */
bool entry_db_take(struct entry_db *db, uint64_t *ret_to,
                   struct buf *ret_message);

/* Carries out a request on the calling thread, for programs that queue none.
 * The answer borrows from `out`. Returns its error. */
[[nodiscard]] int entry_db_run(struct entry_db *db,
                               const struct entry_message *request,
                               struct buf *out,
                               struct entry_message *ret_answer);

struct entry_db_status entry_db_status(struct entry_db *db);

/* Returns whether the next commit would be paced. */
bool entry_db_is_paced(const struct entry_db *db);
/* As pacing_suspend(). */
void entry_db_suspend_pacing(struct entry_db *db, bool is_suspended);

#endif
