/* SPDX-License-Identifier: Apache-2.0
 * Encodes the keys and the small records of entries.mdb (entry_table.h), and
 * reads and writes them in a transaction, with the checks that reveal damage.
 */
#include "store/state/entry_table.h"

#include "base/crc32c.h"
#include "base/ensure.h"

enum {
    KEY_SIZE_MAX = 1 + 8 + REGISTRY_ID_SIZE_MAX,
    HEAD_SIZE_MAX = 1024,
    CRC_SIZE = 4
};

static const struct field head_fields[] = {
    FIELD_U64(entry_head, instance),
    FIELD_U64(entry_head, changes),
    FIELD_U64(entry_head, digest),
    FIELD_U64(entry_head, count),
    {0},
};

static size_t number_size(enum entry_table table)
{
    if (table == BY_GROUP) {
        return 1;
    }
    return table == BY_ALARM || table == BY_CHANGE || table == BY_TOMBSTONE ? 8
                                                                            : 0;
}

static MDB_val encode(struct entry_key key, uint8_t room[KEY_SIZE_MAX])
{
    size_t size = number_size(key.table);
    uint8_t *next =
        size == 0 ? room + 1 : big_endian_put(room + 1, key.number, size);

    ensure(key.id.size <= REGISTRY_ID_SIZE_MAX);
    room[0] = (uint8_t)key.table;
    (void)bytes_copy_to(&next, key.id);
    return state_val_of(room, (size_t)(next - room));
}

static bool succeeds(struct entry_txn *txn, int status)
{
    entry_fail(txn, status == MDB_NOTFOUND ? 0 : state_env_error(status));
    return status == 0;
}

bool entry_key_get(struct entry_txn *txn, struct entry_key key,
                   struct bytes *ret_value)
{
    uint8_t room[KEY_SIZE_MAX];
    MDB_val name = encode(key, room);
    MDB_val value = {0};
    bool is_found = txn->rv == 0 &&
                    succeeds(txn, mdb_get(txn->txn, txn->dbi, &name, &value));

    *ret_value = state_bytes_of_val(&value);
    return is_found;
}

/* The other tables are dense, or change at their ends, so few pages do. */
static void note_change(struct entry_txn *txn, enum entry_table table,
                        MDB_val name)
{
    txn->is_changed = true;
    if (txn->pacing != NULL && (table == BY_ID || table == BY_GROUP)) {
        pacing_hold(txn->pacing, txn->txn, txn->dbi, name);
    }
}

void entry_key_put(struct entry_txn *txn, struct entry_key key,
                   struct bytes value)
{
    uint8_t room[KEY_SIZE_MAX];
    MDB_val name = encode(key, room);
    MDB_val data = state_val_of(value.data, value.size);
    int status = MDB_KEYEXIST;

    if (txn->rv != 0) {
        return;
    }
    /* Ascending ids, as of a restore or a copy, then fill their pages. */
    if (key.table == BY_ID) {
        status = mdb_put(txn->txn, txn->dbi, &name, &data, MDB_APPEND);
    }
    if (status == MDB_KEYEXIST) {
        status = mdb_put(txn->txn, txn->dbi, &name, &data, 0);
    }
    if (succeeds(txn, status)) {
        note_change(txn, key.table, name);
    }
}

void entry_key_delete(struct entry_txn *txn, struct entry_key key)
{
    uint8_t room[KEY_SIZE_MAX];
    MDB_val name = encode(key, room);

    if (txn->rv == 0 &&
        succeeds(txn, mdb_del(txn->txn, txn->dbi, &name, NULL))) {
        note_change(txn, key.table, name);
    }
}

void entry_key_expect(struct read_ahead *ahead, struct entry_key key)
{
    uint8_t room[KEY_SIZE_MAX];

    if (key.id.size <= REGISTRY_ID_SIZE_MAX) {
        read_ahead_value(ahead, bytes_of(room, encode(key, room).mv_size));
    }
}

void entry_leaves_expect(struct read_ahead *ahead, struct entry_key key,
                         size_t count)
{
    uint8_t room[KEY_SIZE_MAX];

    read_ahead_leaves(ahead, bytes_of(room, encode(key, room).mv_size), count);
}

static int seek(const struct entry_txn *txn, struct entry_walk *walk,
                MDB_val *name, MDB_val *value)
{
    const struct bytes first = state_bytes_of_val(name);
    int status = mdb_cursor_open(txn->txn, txn->dbi, &walk->cursor);

    if (status == 0) {
        status = mdb_cursor_get(walk->cursor, name, value, MDB_SET_RANGE);
    }
    return status == 0 && !walk->is_inclusive &&
                   bytes_equal(state_bytes_of_val(name), first)
               ? mdb_cursor_get(walk->cursor, name, value, MDB_NEXT)
               : status;
}

bool entry_walk_next(struct entry_txn *txn, struct entry_walk *walk)
{
    size_t size = number_size(walk->key.table);
    uint8_t room[KEY_SIZE_MAX];
    MDB_val name =
        walk->cursor == NULL ? encode(walk->key, room) : (MDB_val){0};
    MDB_val value = {0};
    struct bytes key;

    if (txn->rv != 0 ||
        !succeeds(
            txn, walk->cursor == NULL
                     ? seek(txn, walk, &name, &value)
                     : mdb_cursor_get(walk->cursor, &name, &value, MDB_NEXT))) {
        return false;
    }
    key = state_bytes_of_val(&name);
    /* BY_ID is the last table. */
    if (key.size > 0 && key.data[0] > walk->key.table && key.data[0] <= BY_ID) {
        return false;
    }
    if (key.size < 1 + size || key.size > 1 + size + REGISTRY_ID_SIZE_MAX ||
        key.data[0] != walk->key.table) {
        entry_fail(txn, ERR_CORRUPT);
        return false;
    }
    walk->key.number = size == 0 ? 0 : big_endian_get(key.data + 1, size);
    walk->key.id = bytes_of(key.data + 1 + size, key.size - 1 - size);
    walk->value = state_bytes_of_val(&value);
    return true;
}

void entry_walk_end(struct entry_walk *walk)
{
    if (walk->cursor != NULL) {
        mdb_cursor_close(walk->cursor);
        walk->cursor = NULL;
    }
}

/* A damaged value counts as 0, which at worst has the buckets compared. */
static uint64_t get_newest(struct entry_txn *txn)
{
    struct bytes value;

    if (!entry_key_get(txn, (struct entry_key){.table = ENTRY_NEWEST},
                       &value) ||
        value.size != 8 + CRC_SIZE ||
        big_endian_get(value.data + 8, CRC_SIZE) !=
            crc32c(0, bytes_of(value.data, 8))) {
        return 0;
    }
    return big_endian_get(value.data, 8);
}

static void put_newest(struct entry_txn *txn)
{
    uint8_t value[8 + CRC_SIZE];

    big_endian_put(value, txn->head.newest, 8);
    big_endian_put(value + 8, crc32c(0, bytes_of(value, 8)), CRC_SIZE);
    entry_key_put(txn, (struct entry_key){.table = ENTRY_NEWEST},
                  bytes_of(value, sizeof(value)));
}

void entry_head_get(struct entry_txn *txn)
{
    struct fields fields;
    struct bytes value;
    uint32_t crc;

    if (!entry_key_get(txn, (struct entry_key){.table = ENTRY_HEAD}, &value)) {
        MDB_stat stat;

        /* A new file has only the key of its format. */
        if (txn->rv == 0 &&
            succeeds(txn, mdb_stat(txn->txn, txn->dbi, &stat)) &&
            stat.ms_entries > 1) {
            entry_fail(txn, ERR_CORRUPT);
        }
        return;
    }
    fields = fields_of(value);
    fields_take(&fields, head_fields, &txn->head);
    fields_take(&fields, entry_progress_fields, &txn->head.progress);
    crc = take_u32(&fields);
    if (!fields_end(&fields) ||
        crc != crc32c(0, bytes_of(value.data, value.size - CRC_SIZE))) {
        entry_fail(txn, ERR_CORRUPT);
    }
    txn->head.newest = get_newest(txn);
}

void entry_head_put(struct entry_txn *txn)
{
    struct buf value;

    buf_init(&value, HEAD_SIZE_MAX);
    fields_put(&value, head_fields, &txn->head);
    fields_put(&value, entry_progress_fields, &txn->head.progress);
    buf_put_u32(&value, crc32c(0, buf_bytes(&value)));
    entry_fail(txn, buf_error(&value));
    entry_key_put(txn, (struct entry_key){.table = ENTRY_HEAD},
                  buf_bytes(&value));
    buf_close(&value);
    put_newest(txn);
}

bool entry_row_get(struct entry_txn *txn, struct bytes id,
                   struct entry_row *ret_row)
{
    struct bytes value;
    bool is_found = entry_key_get(txn, entry_group_key(id), &value);
    struct fields fields = fields_of(value);

    ret_row->change = take_u64(&fields);
    ret_row->hash = take_u64(&fields);
    ret_row->time = take_u64(&fields);
    return is_found;
}

void entry_row_put(struct entry_txn *txn, struct bytes id, struct entry_row row)
{
    uint8_t value[3 * 8];

    big_endian_put(value, row.change, 8);
    big_endian_put(value + 8, row.hash, 8);
    big_endian_put(value + 16, row.time, 8);
    entry_key_put(txn, entry_group_key(id), bytes_of(value, sizeof(value)));
}

int entry_item_get(struct entry_txn *txn, struct bytes id,
                   struct entry *ret_entry)
{
    struct bytes value;

    if (id.size > REGISTRY_ID_SIZE_MAX) {
        return ERR_CORRUPT;
    }
    if (!entry_key_get(txn, (struct entry_key){BY_ID, 0, id}, &value)) {
        return entry_key_get(txn, entry_group_key(id), &value) ? ERR_CORRUPT
                                                               : ERR_NOT_FOUND;
    }
    return value.size <= ENTRY_SIZE_MAX &&
                   entry_decode(value, ret_entry) == 0 &&
                   bytes_equal(ret_entry->id, id)
               ? 0
               : ERR_CORRUPT;
}

struct bytes entry_answer_id(struct entry_txn *txn, struct bytes id)
{
    uint8_t *room = txn->last;

    txn->answer.id = bytes_copy_to(&room, id);
    return txn->answer.id;
}
