/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_places.h"

#include "store/state/state_values.h"

#include <string.h>

/* No key of an id ends like this: see state_db_env.h. */
static const char name[] = "places";

int state_places_open(struct state_env *env, MDB_txn *txn)
{
    return state_env_error(
        mdb_dbi_open(txn, name, MDB_INTEGERKEY | MDB_CREATE, &env->places));
}

int state_places_replace(const struct state_env *env, MDB_txn *txn,
                         uint64_t old_place, uint64_t place, uint32_t size)
{
    MDB_val old_key = state_val_of(&old_place, sizeof(old_place));
    MDB_val key = state_val_of(&place, sizeof(place));
    MDB_val value = state_val_of(&size, sizeof(size));
    int status = 0;

    if (old_place == place) {
        return 0;
    }
    if (old_place != 0) {
        status = mdb_del(txn, env->places, &old_key, NULL);
        status = status == MDB_NOTFOUND ? 0 : status;
    }
    if (status == 0 && place != 0) {
        status = mdb_put(txn, env->places, &key, &value, 0);
    }
    return state_env_error(status);
}

static int mark_all(const struct state_env *env, MDB_cursor *cursor)
{
    MDB_val key;
    MDB_val value;
    int status = mdb_cursor_get(cursor, &key, &value, MDB_FIRST);

    while (status == 0) {
        uint64_t place;
        uint32_t size;

        if (key.mv_size != sizeof(place) || value.mv_size != sizeof(size)) {
            return state_env_error(MDB_CORRUPTED);
        }
        memcpy(&place, key.mv_data, sizeof(place));
        memcpy(&size, value.mv_data, sizeof(size));
        state_values_mark(env->values, place, size);
        status = mdb_cursor_get(cursor, &key, &value, MDB_NEXT);
    }
    return status == MDB_NOTFOUND ? 0 : state_env_error(status);
}

int state_places_mark(struct state_env *env)
{
    MDB_cursor *cursor;
    struct state_read read;
    int rv = state_env_begin_read(env, &read);

    if (rv == 0) {
        rv = state_env_error(mdb_cursor_open(read.txn, env->places, &cursor));
    }
    if (rv == 0) {
        rv = mark_all(env, cursor);
        mdb_cursor_close(cursor);
    }
    state_env_end_read(env, &read);
    return rv;
}
