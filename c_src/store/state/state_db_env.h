/* SPDX-License-Identifier: Apache-2.0
 * The state store's LMDB environment: one file with a table. Each id has two
 * adjacent keys: id + 0 is its record (state_db_record.h), id + 1 its value.
 * Appended bytes have further keys (state_pieces.h). Private to state_db.
 *
 * MDB_NOSYNC and MDB_NOMETASYNC are off, so a commit is on disk when it
 * returns. MDB_WRITEMAP is off, so a full disk is an error of write() and not a
 * signal.
 *
 * The key "F" has the format, and "L" up to where the table has the
 * write-ahead log.
 *
 * A full store must still be able to delete and to promise. So `reserve` bytes
 * of the map are kept for transactions that store no value. */
#ifndef QUORATE_STORE_STATE_STATE_DB_ENV_H
#define QUORATE_STORE_STATE_STATE_DB_ENV_H

#include "base/buf.h"
#include "base/bytes.h"
#include "store/state/file_tail.h"
#include "store/state/pacing.h"
#include "store/state/state_wal.h"

#include <lmdb.h>
#include <pthread.h>
#include <stddef.h>
#include <stdint.h>

enum { STATE_ENV_PATH_SIZE_MAX = 4096 };

struct state_values;

struct state_env {
    MDB_env *env;    /* owned */
    MDB_dbi dbi;     /* the table of records and values */
    MDB_dbi places;  /* state_places.h, if has_places */
    size_t map_size; /* bytes; the limit for values */
    size_t reserve;  /* further bytes, see above */
    bool is_lost;    /* must be opened again, as after MDB_PANIC */
    bool has_damage; /* a damaged value was found; writes may repair it */
    bool has_places; /* the format has places of values (state_values.h) */
    struct state_values *values; /* borrowed; reads get values there, too */
    pthread_rwlock_t remap; /* read lock: readers; write lock: moving the map */
    struct pacing pacing;   /* of the write transactions */
    struct file_tail tail;
    char dir[STATE_ENV_PATH_SIZE_MAX];
    char path[STATE_ENV_PATH_SIZE_MAX + 16]; /* of the file */
};

[[nodiscard]] int state_env_open(struct state_env *env, const char *dir,
                                 uint64_t map_size, struct buf *error);
/* The same for another file than state.mdb: see entry_table.h. */
[[nodiscard]] int state_env_open_file(struct state_env *env, const char *dir,
                                      const char *name, uint64_t map_size,
                                      struct buf *error);
void state_env_close(struct state_env *env);

/* Deletes all keys of a file that has no places. */
[[nodiscard]] int state_env_empty(MDB_txn *txn, MDB_dbi dbi);

/* Opens the environment again. LMDB needs this after some errors, mainly in
 * writing its first pages. The caller must have no transaction; those of other
 * threads are waited for. On an error `is_lost` is set. */
[[nodiscard]] int state_env_reopen(struct state_env *env);

/* Adds the reserve to the map, or takes it away. The caller must have no
 * transaction; those of other threads are waited for. */
[[nodiscard]] int state_env_grow(struct state_env *env);
void state_env_shrink(struct state_env *env);

/* Sets the limit for values in the table. As state_env_grow(). */
[[nodiscard]] int state_env_limit(struct state_env *env, size_t map_size);

/* Begins to use the format with places. An earlier release refuses it. */
[[nodiscard]] int state_env_begin_places(struct state_env *env);

[[nodiscard]] int state_env_get_log_end(const struct state_env *env,
                                        MDB_txn *txn,
                                        struct state_log_end *ret_end);
[[nodiscard]] int state_env_put_log_end(const struct state_env *env,
                                        MDB_txn *txn, struct state_log_end end);

/* Returns whether no other thread reads: all later reads see the last commit.
 */
bool state_env_is_quiet(struct state_env *env);

/* Commits an empty transaction: pages freed by one transaction can be used from
 * the second one after it. If this fails, the next one shows it. */
void state_env_age(struct state_env *env);

/* Returns whether the file system has less free space than this. */
bool state_env_is_disk_below(const struct state_env *env, uint64_t size);

/* Returns whether the file can't grow, because the file system is full, or a
 * quota or a limit of the process is reached. Writer thread only, without a
 * transaction. */
bool state_env_is_disk_full(const struct state_env *env);

/* A read of the store, from any thread. state_env_end_read() must follow in any
 * case. ERR_BUSY: the writer thread must open the environment again; and the
 * errors of LMDB. */
struct state_read {
    MDB_txn *txn; /* NULL after an error */
    bool was_on;  /* of unreadable_as_zeros() */
};
[[nodiscard]] int state_env_begin_read(struct state_env *env,
                                       struct state_read *ret_read);
void state_env_end_read(struct state_env *env, const struct state_read *read);

/* Turns a status of LMDB into an error. */
int state_env_error(int status);

/* LMDB takes non-const pointers even to data that it only reads. */
static inline MDB_val state_val_of(const void *data, size_t size)
{
    union {
        const void *from;
        void *to;
    } pointer = {.from = data};

    return (MDB_val){.mv_size = size, .mv_data = pointer.to};
}

static inline struct bytes state_bytes_of_val(const MDB_val *val)
{
    return bytes_of(val->mv_data, val->mv_size);
}

#endif
