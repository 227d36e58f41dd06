/* SPDX-License-Identifier: Apache-2.0 */
#include "command/config_record.h"

enum { PIECE_SIZE = 64 * 1024, CHANGE_SIZE = 3 * 8 + 1 };

static void put_head(struct buf *bytes, enum snapshot_record kind, size_t size)
{
    buf_put_u32(bytes, (uint32_t)(1 + size));
    buf_put_u8(bytes, (uint8_t)kind);
}

static uint64_t put_pieces(struct buf *bytes, const struct buf *items)
{
    uint64_t count = 0;

    for (size_t at = 0; at < items->size; at += PIECE_SIZE) {
        size_t size = size_min(PIECE_SIZE, items->size - at);

        put_head(bytes, SNAPSHOT_CONFIG_ITEMS, 4 + size);
        buf_put_block(bytes, bytes_of(items->data + at, size));
        count++;
    }
    return count;
}

uint64_t config_put_records(struct buf *bytes, const struct config_store *store)
{
    uint64_t count = put_pieces(bytes, &store->table);

    for (uint32_t i = 0; i < store->change_count; i++) {
        const struct config_change *change = &store->changes[i];

        put_head(bytes, SNAPSHOT_CONFIG_CHANGE, CHANGE_SIZE);
        buf_put_u64(bytes, change->revision);
        buf_put_u64(bytes, change->previous);
        buf_put_u64(bytes, change->time_ms);
        buf_put_u8(bytes, (uint8_t)change->action);
        count += 1 + put_pieces(bytes, &change->undo);
    }
    return count;
}

static int take_change(struct config_store *store, struct fields *fields)
{
    struct config_change change = {.revision = take_u64(fields)};
    uint8_t action;

    change.previous = take_u64(fields);
    change.time_ms = take_u64(fields);
    action = take_u8(fields);
    if (!fields_end(fields) || action < CONFIG_SET || action > CONFIG_RESTORE ||
        store->change_count == CONFIG_HISTORY_MAX) {
        return ERR_MALFORMED;
    }
    change.action = (enum config_action)action;
    buf_init(&change.undo, CONFIG_PATCH_SIZE_MAX);
    store->changes[store->change_count++] = change;
    store->revision = change.revision;
    return 0;
}

static int take_piece(struct config_store *store, struct fields *fields)
{
    struct bytes piece = take_block(fields, 1, PIECE_SIZE);
    struct buf *items = store->change_count == 0
                            ? &store->table
                            : &store->changes[store->change_count - 1].undo;

    if (!fields_end(fields)) {
        return ERR_MALFORMED;
    }
    buf_put_bytes(items, piece);
    return buf_error(items) == ERR_LIMIT ? ERR_MALFORMED : buf_error(items);
}

int config_take_record(struct config_store *store, enum snapshot_record kind,
                       struct fields *fields)
{
    return kind == SNAPSHOT_CONFIG_CHANGE ? take_change(store, fields)
                                          : take_piece(store, fields);
}
