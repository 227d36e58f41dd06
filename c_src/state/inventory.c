/* SPDX-License-Identifier: Apache-2.0 */
#include "state/inventory.h"

#include "base/fields.h"
#include "base/map.h"

enum {
    REQUEST = 128,
    ANSWER = 129,
    REQUEST_IDS = 132,
    STATUS_AT = 1,
    HEAD_SIZE = 10
};

bool inventory_is_request(struct bytes message)
{
    return message.size > 0 &&
           (message.data[0] == REQUEST || message.data[0] == REQUEST_IDS);
}

bool inventory_is_answer(struct bytes message)
{
    return message.size > 0 && message.data[0] == ANSWER;
}

void inventory_put_request(struct buf *buf,
                           const struct inventory_request *request)
{
    buf_put_u8(buf, request->ids.size > 0 ? REQUEST_IDS : REQUEST);
    buf_put_u64(buf, request->ticket);
    buf_put_u64(buf, request->takeover);
    buf_put_u64(buf, request->digest);
    buf_put_bytes(buf, request->ids.size > 0 ? request->ids : request->after);
}

int inventory_decode_request(struct bytes message,
                             struct inventory_request *ret_request)
{
    struct fields fields = fields_of(message);
    bool has_ids = take_u8(&fields) == REQUEST_IDS;

    fields_require(&fields, message.size <= INVENTORY_REQUEST_SIZE_MAX &&
                                inventory_is_request(message));
    ret_request->ticket = take_u64(&fields);
    ret_request->takeover = take_u64(&fields);
    ret_request->digest = take_u64(&fields);
    ret_request->ids = has_ids ? take_rest(&fields) : bytes_of(NULL, 0);
    ret_request->after = take_rest(&fields);
    fields_require(&fields, ret_request->after.size <= STATE_ID_SIZE_MAX);
    return fields.rv == 0 ? 0 : ERR_MALFORMED;
}

/* Each step is the finalizer of SplitMix64, a bijection: records that differ in
 * one field never have the same hash. */
static uint64_t hash_of(const struct state_replica *record)
{
    const uint64_t fields[] = {
        4U + (record->has_version ? 2U : 0U) + (record->has_value ? 1U : 0U),
        record->promised, record->promised_ballot,
        /* As in the answer to a read. */
        record->replica_set > record->stamp.replica_set
            ? record->replica_set
            : record->stamp.replica_set,
        record->stamp.replica_set, record->stamp.version.epoch,
        record->stamp.version.seq, record->stamp.ballot,
        (uint64_t)record->crc << 32 | record->size};
    uint64_t hash = 0;

    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        hash ^= fields[i];
        hash = (hash ^ (hash >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
        hash = (hash ^ (hash >> 27)) * UINT64_C(0x94d049bb133111eb);
        hash ^= hash >> 31;
    }
    return hash;
}

void inventory_begin(struct buf *buf, uint64_t ticket)
{
    buf_put_u8(buf, ANSWER);
    buf_put_u8(buf, INVENTORY_FAILED);
    buf_put_u64(buf, ticket);
}

void inventory_put(struct buf *buf, struct bytes id,
                   const struct state_replica *record)
{
    buf_put_u8(buf, (uint8_t)id.size);
    buf_put_bytes(buf, id);
    buf_put_u32(buf, record == NULL ? 0 : record->size);
    buf_put_u64(buf, record == NULL ? 0 : hash_of(record));
}

uint64_t inventory_digest(const struct inventory *inventory)
{
    const uint64_t seed[2] = {inventory->ticket, inventory->status};

    return map_hash(seed, inventory->entries) | 1U;
}

static bool decode_head(struct bytes message, struct inventory *ret_inventory)
{
    struct fields fields = fields_of(message);
    uint8_t kind = take_u8(&fields);

    ret_inventory->status = (enum inventory_status)take_u8(&fields);
    ret_inventory->ticket = take_u64(&fields);
    ret_inventory->entries = take_rest(&fields);
    return fields.rv == 0 && message.size <= INVENTORY_SIZE_MAX &&
           kind == ANSWER && ret_inventory->status <= INVENTORY_FAILED;
}

void inventory_end(struct buf *buf, enum inventory_status status,
                   uint64_t digest)
{
    struct inventory inventory = {0};

    if (buf_error(buf) != 0 || !decode_head(buf_bytes(buf), &inventory)) {
        return;
    }
    inventory.status = status;
    if (digest != 0 && inventory_digest(&inventory) == digest) {
        status = INVENTORY_SAME;
    }
    if (status >= INVENTORY_SAME) {
        buf_truncate(buf, HEAD_SIZE);
    }
    buf->data[STATUS_AT] = (uint8_t)status;
}

bool inventory_next(struct inventory *inventory,
                    struct inventory_entry *ret_entry)
{
    struct fields fields = fields_of(inventory->entries);
    struct inventory_entry entry = {.id =
                                        take_bytes(&fields, take_u8(&fields))};

    entry.size = take_u32(&fields);
    entry.hash = take_u64(&fields);
    if (fields.rv == 0) {
        *ret_entry = entry;
        inventory->entries = take_rest(&fields);
    }
    return fields.rv == 0;
}

int inventory_decode(struct bytes message, struct inventory *ret_inventory)
{
    struct inventory_entry entry = {0};
    struct bytes last = {0};
    struct inventory rest;

    if (!decode_head(message, ret_inventory)) {
        return ERR_MALFORMED;
    }
    rest = *ret_inventory;
    while (inventory_next(&rest, &entry)) {
        if (bytes_compare(entry.id, last) <= 0) {
            return ERR_MALFORMED;
        }
        last = entry.id;
    }
    return rest.entries.size == 0 &&
                   (last.size > 0 || rest.status != INVENTORY_MORE)
               ? 0
               : ERR_MALFORMED;
}
