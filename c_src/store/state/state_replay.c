/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_replay.h"

#include "base/bytes.h"
#include "base/crc32c.h"
#include "base/ensure.h"
#include "base/err.h"
#include "state/message.h"
#include "store/state/state_values_mutation.h"

enum {
    ENTRY_REQUEST = 1,
    ENTRY_FORGET = 2,
    ENTRY_RETIRE = 3,
    ENTRY_PLACED = 4, /* a write whose value has a place */
};

struct entry {
    uint8_t type;
    uint64_t number; /* an epoch, or a place */
    struct bytes data;
};

/* --- Writing -------------------------------------------------------------- */

static uint8_t type_of(const struct state_item *item)
{
    if (item->is_forget) {
        return item->is_retire ? ENTRY_RETIRE : ENTRY_FORGET;
    }
    return item->has_record && item->record.place != 0 &&
                   item->request.base.seq == 0
               ? ENTRY_PLACED
               : ENTRY_REQUEST;
}

void state_replay_put(struct buf *record, const struct state_item *item)
{
    uint8_t type = type_of(item);

    /* A replay must not store what was refused. */
    ensure(item->is_changed);
    ensure(!item->is_inventory);
    buf_put_u8(record, type);
    if (type == ENTRY_PLACED) {
        buf_put_u64(record, item->record.place);
        buf_put_block(record, state_item_head(item));
        return;
    }
    buf_put_u64(record, item->forget_epoch);
    buf_put_u32(record, (uint32_t)item->size);
    buf_put(record, item->data, item->data_size);
    buf_put_bytes(record, item->value);
}

/* --- Reading -------------------------------------------------------------- */

static int next_entry(struct cursor *record, struct entry *ret_entry)
{
    return cursor_u8(record, &ret_entry->type) == 0 &&
                   cursor_u64(record, &ret_entry->number) == 0 &&
                   cursor_block(record, &ret_entry->data) == 0
               ? 0
               : ERR_CORRUPT;
}

static int decode_request(const struct entry *entry,
                          struct state_message *ret_request)
{
    int rv = entry->type == ENTRY_PLACED
                 ? state_message_decode_head(entry->data, ret_request)
                 : state_message_decode(entry->data, ret_request);

    return rv == 0 && state_kind_is_request(ret_request->kind) ? 0
                                                               : ERR_CORRUPT;
}

static bool is_whole(const struct state_values *values,
                     const struct entry *entry, struct buf *room)
{
    struct state_message request;

    if (entry->type != ENTRY_PLACED) {
        return true;
    }
    buf_clear(room);
    return decode_request(entry, &request) == 0 &&
           state_values_get(values, entry->number, request.value.size, room) ==
               0 &&
           crc32c(0, buf_bytes(room)) == request.crc;
}

/* Returns whether all values of a record are on disk. */
static bool has_values(const struct state_values *values, struct bytes data)
{
    struct cursor record = cursor_of(data);
    struct entry entry;
    struct buf room;
    bool has_all = true;

    buf_init(&room, STATE_MESSAGE_SIZE_MAX);
    while (has_all && cursor_left(&record) > 0 &&
           next_entry(&record, &entry) == 0) {
        has_all = is_whole(values, &entry, &room);
    }
    buf_close(&room);
    return has_all;
}

int state_replay_count(struct state_wal *journal,
                       const struct state_values *values, uint64_t *ret_count)
{
    struct state_wal view = *journal;
    uint64_t offset = 0; /* of the last record */
    uint64_t next = 0;
    struct bytes data;
    int rv;

    buf_init(&view.record, STATE_WAL_SIZE);
    while ((rv = state_wal_next(&view, &data)) == 0) {
        offset = next;
        next = view.offset;
    }
    journal->generation = view.generation;
    *ret_count = view.number;
    if (rv == ERR_NOT_FOUND && view.number > 0) {
        view.offset = offset;
        view.number--;
        rv = state_wal_next(&view, &data);
        if (rv == 0 && !has_values(values, data) &&
            !STATE_VALUES_IS_MUTATED(UNCHECKED)) {
            --*ret_count;
        }
    }
    buf_close(&view.record);
    return rv == ERR_NOT_FOUND ? 0 : rv;
}

/* Carries out one entry of a record again, and ignores the answer. */
static int replay_entry(struct state_txn *txn, const struct entry *entry)
{
    struct state_message request;
    struct buf answer;
    int rv;

    if (entry->type == ENTRY_FORGET || entry->type == ENTRY_RETIRE) {
        if (entry->data.size == 0 || entry->data.size > STATE_ID_SIZE_MAX) {
            return ERR_CORRUPT;
        }
        return entry->type == ENTRY_RETIRE
                   ? state_txn_retire(txn, entry->data, entry->number)
                   : state_txn_forget(txn, entry->data, entry->number);
    }
    rv = decode_request(entry, &request);
    if (rv != 0) {
        return rv;
    }
    buf_init(&answer, STATE_MESSAGE_SIZE_MAX);
    /* It was allowed, since the entry is in the log. */
    txn->may_mend = true;
    txn->is_read_only = false;
    txn->log_epoch = UINT64_MAX;
    txn->given_place = entry->type == ENTRY_PLACED ? entry->number : 0;
    rv = state_txn_request(txn, &request, &answer);
    txn->given_place = 0;
    buf_close(&answer);
    return rv;
}

static int replay_record(struct state_txn *txn, struct bytes data)
{
    struct cursor record = cursor_of(data);
    int rv = 0;

    while (rv == 0 && cursor_left(&record) > 0) {
        struct entry entry;

        rv = next_entry(&record, &entry);
        if (rv == 0) {
            rv = replay_entry(txn, &entry);
        }
    }
    return rv;
}

int state_replay(struct state_wal *journal, uint64_t count,
                 struct state_txn *txn)
{
    struct state_log_end end;
    struct bytes data;
    int rv = state_env_get_log_end(txn->env, txn->txn, &end);

    for (uint64_t i = 0; rv == 0 && i < count; i++) {
        uint64_t number = journal->number;

        rv = state_wal_next(journal, &data);
        if (rv == 0 &&
            !state_log_end_covers(end, journal->generation, number)) {
            rv = replay_record(txn, data);
        }
    }
    return rv == ERR_NOT_FOUND ? 0 : rv;
}
