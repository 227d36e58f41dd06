/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_sizes.h"

#include "base/err.h"
#include "store/state/state_db_env.h"
#include "store/state/state_db_read.h"
#include "store/state/state_db_record.h"

#include <string.h>

struct step {
    const struct state_env *env;
    MDB_txn *txn;
    struct state_sizes *sizes;
    state_sizes_cb *visit;
    void *arg;
};

/* Moves to the key after the last one read, or to the first key. */
static int find_next(MDB_cursor *cursor, const struct state_sizes *sizes,
                     MDB_val *key, MDB_val *value)
{
    int status;

    if (sizes->last_size == 0) {
        return mdb_cursor_get(cursor, key, value, MDB_FIRST);
    }
    *key = state_val_of(sizes->last, sizes->last_size);
    status = mdb_cursor_get(cursor, key, value, MDB_SET_RANGE);
    if (status == 0 && bytes_equal(state_bytes_of_val(key),
                                   bytes_of(sizes->last, sizes->last_size))) {
        status = mdb_cursor_get(cursor, key, value, MDB_NEXT);
    }
    return status;
}

/* A key is an id and a type: 0 for the record, or 1 for the value, which is
 * skipped here, like the pieces. */
static void look(const struct step *step, struct bytes key,
                 const MDB_val *value)
{
    struct state_record record;
    struct bytes id = bytes_of(key.data, key.size - 1);

    if (id.size == 0 || key.data[id.size] != 0) {
        return;
    }
    if (state_record_decode(state_bytes_of_val(value), id, &record) != 0) {
        step->sizes->faults++;
        step->visit(step->arg, id, STATE_SIZES_DAMAGED);
        return;
    }
    if (step->sizes->see != NULL) {
        step->sizes->see(step->arg, id, &record.replica);
    }
    if (record.replica.has_value) {
        bool is_scrub = step->sizes->is_scrub;
        bool is_lost =
            is_scrub && state_txn_is_lost(step->env, step->txn, id, &record);

        step->sizes->faults += is_lost ? 1 : 0;
        step->sizes->scrubbed += is_scrub ? record.replica.size : 0;
        step->visit(step->arg, id,
                    is_lost ? STATE_SIZES_LOST : record.replica.size);
    }
}

static int walk(const struct step *step, MDB_cursor *cursor, uint32_t count)
{
    struct state_sizes *sizes = step->sizes;
    MDB_val key;
    MDB_val value;
    int status = find_next(cursor, sizes, &key, &value);

    sizes->scrubbed = 0;
    sizes->faults = 0;
    for (; status == 0 && count > 0 && sizes->scrubbed < STATE_SIZES_STEP &&
           sizes->faults < STATE_SIZES_FAULTS;
         count--) {
        if (key.mv_size == 0 || key.mv_size > sizeof(sizes->last)) {
            return ERR_CORRUPT;
        }
        look(step, state_bytes_of_val(&key), &value);
        memcpy(sizes->last, key.mv_data, key.mv_size);
        sizes->last_size = key.mv_size;
        status = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    sizes->is_over = status == MDB_NOTFOUND;
    return sizes->is_over ? 0 : state_env_error(status);
}

int state_sizes_of(struct state_env *env, struct state_sizes *sizes,
                   uint32_t count, state_sizes_cb *visit, void *arg)
{
    MDB_cursor *cursor;
    struct state_read read;
    int rv = state_env_begin_read(env, &read);

    if (rv == 0) {
        rv = state_env_error(mdb_cursor_open(read.txn, env->dbi, &cursor));
    }
    if (rv == 0) {
        const struct step step = {env, read.txn, sizes, visit, arg};

        state_txn_expect_keys(read.txn, bytes_of(sizes->last, sizes->last_size),
                              count);
        rv = walk(&step, cursor, count);
        mdb_cursor_close(cursor);
    }
    state_env_end_read(env, &read);
    return rv;
}

static void note_found(void *arg, struct bytes id, uint32_t size)
{
    (void)id;
    (void)size;
    *(bool *)arg = true;
}

bool state_sizes_are_none(struct state_env *env)
{
    enum { RECORDS_MAX = 4096 };
    struct state_sizes sizes = {.is_over = false};
    bool is_found = false;
    int rv = state_sizes_of(env, &sizes, RECORDS_MAX, note_found, &is_found);

    return rv == 0 && sizes.is_over && !is_found;
}

void state_sizes_find_in(struct state_env *env, struct bytes ids,
                         uint32_t *ret_sizes)
{
    struct state_read read;
    int rv = state_env_begin_read(env, &read);
    struct cursor rest = cursor_of(ids);
    struct bytes id;

    state_txn_expect_records(read.txn, ids);
    while (cursor_block(&rest, &id) == 0) {
        struct state_record record;

        *ret_sizes++ = rv == 0 &&
                               state_txn_get_record(read.txn, env->dbi, id,
                                                    &record) == 0 &&
                               record.replica.has_value
                           ? record.replica.size
                           : UINT32_MAX;
    }
    state_env_end_read(env, &read);
}
