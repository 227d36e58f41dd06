/* SPDX-License-Identifier: Apache-2.0
 * Stores the replicas of sandboxes' states on disk, in LMDB. One writer thread
 * takes all waiting requests, decides each by state/replica.h, commits them
 * together, and only then releases the answers. */
#ifndef QUORATE_STORE_STATE_STATE_DB_H
#define QUORATE_STORE_STATE_STATE_DB_H

#include "base/blob.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "metrics/histogram.h"

#include <stdint.h>

struct state_db;

enum {
    STATE_DB_QUEUE_COUNT_MAX = 65536,             /* then ERR_BUSY */
    STATE_DB_QUEUE_BYTES_MAX = 256 * 1024 * 1024, /* then ERR_BUSY */
};

/* Called when answers are ready: on the writer thread, or within
 * state_db_release(). */
typedef void state_db_ready_cb(void *arg);

enum state_db_change {
    STATE_DB_ACCEPTED,  /* a version was stored, or existed already */
    STATE_DB_PROMISED,  /* lower epochs will be refused */
    STATE_DB_FORGOTTEN, /* everything up to this epoch was deleted */
    STATE_DB_DAMAGED,   /* the record can't be read, and stays as it is */
};

/* Reports a change that is on disk. Called on the writer thread before the
 * answer can be taken. `id` is borrowed. */
typedef void state_db_change_cb(void *arg, enum state_db_change change,
                                struct bytes id, uint64_t epoch, uint64_t seq);

struct state_db_config {
    const char *dir;   /* must exist; locked by the caller */
    uint64_t map_size; /* limit of the store in bytes */
    bool is_batched;   /* the caller calls state_db_release(); else each request
                          does */
    bool never_paces;  /* see pacing.h */
    size_t changes_max;     /* see state_writer.h */
    size_t queue_count_max; /* 0: STATE_DB_QUEUE_COUNT_MAX */
    state_db_ready_cb *ready;
    state_db_change_cb *changed; /* may be NULL */
    void *ready_arg;             /* for both */
};

/* Checks that all files of an existing store in `dir` are there, since
 * state_db_open() would create missing ones. 0, or ERR_CORRUPT with a line for
 * people in `error`. */
[[nodiscard]] int state_db_require(const char *dir, struct buf *error);

/* Returns whether it is certain that `dir` has no file of a store. */
bool state_db_is_absent(const char *dir);

/* Opens the store. ERR_CORRUPT, ERR_UNSUPPORTED (another format, also of LMDB),
 * ERR_NO_SPACE, ERR_NOMEM, ERR_IO, with a line for people in `error`. */
[[nodiscard]] int state_db_open(const struct state_db_config *config,
                                struct buf *error, struct state_db **ret_db);
/* Commits the waiting requests, and ends the thread. NULL is allowed. */
void state_db_close(struct state_db *db);

/* Queues a replica request (state/message.h) of member `from`; copied. 0,
 * ERR_MALFORMED, ERR_BUSY, ERR_NOMEM. */
[[nodiscard]] int state_db_submit(struct state_db *db, uint64_t from,
                                  struct bytes message);

/* What the log of this member says about a request. */
struct state_db_log {
    /* A damaged record has lost its promises. A write may replace it if all
     * others are in every majority, since there are one or two replicas; or if
     * it is the copy of a move that this member knows to be the newest one. */
    bool may_mend;
    /* The greatest epoch in the log so far. A copy, also of a move, is not
     * taken if the replica has promised a greater one: that may be of a later
     * sandbox with the same id. For the same reason no write lowers a version
     * of a greater epoch. */
    uint64_t epoch;
    /* Large values may be stored in the form that came with cluster version 3:
     * earlier releases refuse a store that has one. */
    bool may_place;
    /* A request that would change the record is refused with an I/O error. */
    bool is_read_only;
};

/* As state_db_submit(), for a message of which only `head` is copied. `value`
 * is the rest, in a blob that is held. */
[[nodiscard]] int state_db_submit_shared(struct state_db *db, uint64_t from,
                                         struct bytes head, struct bytes value,
                                         struct blob *blob,
                                         struct state_db_log log);

/* Queues a request for an inventory (state/inventory.h), or for many states
 * (state_fetch.h): ERR_BUSY, ERR_NOMEM.
 */
[[nodiscard]] int state_db_list(struct state_db *db, uint64_t from,
                                struct bytes message);

/* Queues the deletion of everything under `id` up to `epoch`: ERR_BUSY,
 * ERR_NOMEM. Works in a full store too. */
[[nodiscard]] int state_db_delete(struct state_db *db, struct bytes id,
                                  uint64_t epoch);

/* As state_db_delete(), for a state that has got another replica set by the
 * entry `replica_set`: requests to earlier replica sets stay refused. */
[[nodiscard]] int state_db_retire(struct state_db *db, struct bytes id,
                                  uint64_t replica_set);

/* Wakes the writer for what was queued. Woken for the first request of a turn,
 * it would flush for that one alone while the others wait. */
void state_db_release(struct state_db *db);

/* Takes the next answer: its receiver, and the message (the caller closes the
 * buf). 0, or ERR_NOT_FOUND if none is ready. */
[[nodiscard]] int state_db_take(struct state_db *db, uint64_t *ret_to,
                                struct buf *ret_message);

/* Reads this member's own newest version on the calling thread, in a short read
 * transaction. 0 with the value appended; ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO,
 * ERR_NOMEM; ERR_LIMIT, at little cost, if the value doesn't fit into
 * `ret_value`. ERR_BUSY: some changes are not in the table yet; a read request
 * finds them. */
[[nodiscard]] int state_db_get(struct state_db *db, struct bytes id,
                               uint64_t created_epoch, uint64_t *ret_epoch,
                               uint64_t *ret_seq, struct buf *ret_value);

/* Returns whether it is certain that the store has no value. */
bool state_db_is_empty(struct state_db *db);

/* Returns a problem with the disk: 0, or the reason why values are refused or
 * writes take longer. It ends by itself. `ret_unreadable` counts the blocks
 * that could not be read since the start. */
[[nodiscard]] int state_db_trouble(const struct state_db *db,
                                   uint64_t *ret_unreadable);

/* As pacing_status(). */
const char *state_db_pacing(const struct state_db *db);
/* As pacing_suspend(). */
void state_db_suspend_pacing(struct state_db *db, bool is_suspended);

/* Since the start, but for the size; written by the writer thread. */
struct state_db_figures {
    struct histogram flushes;   /* until a batch was on disk */
    _Atomic uint64_t requests;  /* in these batches */
    _Atomic uint64_t committed; /* those that other threads can see */
    _Atomic uint64_t deletions; /* those that are on disk, or were refused */
    _Atomic uint64_t refused_deletions;
    _Atomic uint64_t no_room; /* values refused, as there was no capacity */
    _Atomic uint64_t no_room_in_a_row; /* ... since the last stored value */
    _Atomic uint64_t used_size;        /* bytes that hold states */
    uint64_t
        size_max; /* map_size, or less in a small address space; constant */
};
const struct state_db_figures *state_db_figures(const struct state_db *db);

#endif
