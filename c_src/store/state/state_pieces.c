/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_pieces.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/numbers.h"
#include "state/message.h"
#include "store/state/state_sizes.h"

enum { KEY_PIECE = 2, KEY_SIZE_MAX = STATE_ID_SIZE_MAX + 4 + 1 };

static_assert((int)KEY_SIZE_MAX <= (int)STATE_SIZES_KEY_MAX,
              "a walk through the table can pause at any key");

static MDB_val make_key(uint8_t key[KEY_SIZE_MAX], struct bytes id,
                        uint32_t number)
{
    ensure(id.size > 0);
    ensure(id.size <= STATE_ID_SIZE_MAX);
    memcpy(key, id.data, id.size);
    big_endian_put(key + id.size, number, 4);
    key[id.size + 4] = KEY_PIECE;
    return state_val_of(key, id.size + 5);
}

int state_pieces_put(const struct state_env *env, MDB_txn *txn, struct bytes id,
                     uint32_t number, struct bytes piece)
{
    uint8_t key[KEY_SIZE_MAX];
    MDB_val name = make_key(key, id, number);
    MDB_val value = state_val_of(piece.data, piece.size);

    return state_env_error(mdb_put(txn, env->dbi, &name, &value, 0));
}

int state_pieces_get(const struct state_env *env, MDB_txn *txn, struct bytes id,
                     uint32_t count, struct buf *ret_value)
{
    uint8_t key[KEY_SIZE_MAX];

    for (uint32_t i = 0; i < count; i++) {
        MDB_val name = make_key(key, id, i);
        MDB_val value;
        int status = mdb_get(txn, env->dbi, &name, &value);

        if (status != 0) {
            return status == MDB_NOTFOUND ? ERR_CORRUPT
                                          : state_env_error(status);
        }
        if (value.mv_size > ret_value->size_max - ret_value->size) {
            return ERR_CORRUPT; /* the record's size fits */
        }
        buf_put_bytes(ret_value, state_bytes_of_val(&value));
    }
    return buf_error(ret_value);
}

int state_pieces_drop(const struct state_env *env, MDB_txn *txn,
                      struct bytes id, uint32_t count)
{
    uint8_t key[KEY_SIZE_MAX];
    int status = 0;

    for (uint32_t i = 0; status == 0 || (status == MDB_NOTFOUND && i < count);
         i++) {
        MDB_val name = make_key(key, id, i);

        status = mdb_del(txn, env->dbi, &name, NULL);
    }
    return status == MDB_NOTFOUND ? 0 : state_env_error(status);
}
