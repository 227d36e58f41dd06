/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_db_record.h"

#include "base/buf.h"
#include "base/crc32c.h"
#include "base/err.h"

enum {
    FORMAT = 1,
    FORMAT_REPLICA_SETS = 2, /* with replica sets before the checksum */
    FORMAT_PLACED = 3, /* with the place of the value after the replica sets */
    FORMAT_PIECES = 4, /* with the number and size of the pieces after that */
    FLAG_VERSION = 1,
    FLAG_VALUE = 2,
};

static void put_number(uint8_t **next, uint64_t value, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        (*next)[i] = (uint8_t)(value >> (8 * (size - 1 - i)));
    }
    *next += size;
}

/* Includes the id, so that a record under another id counts as damaged. */
static uint32_t checksum(struct bytes checked, struct bytes id)
{
    return crc32c(crc32c(0, id), checked);
}

static uint8_t format_of(const struct state_record *record)
{
    if (record->piece_count != 0) {
        return FORMAT_PIECES;
    }
    if (record->place != 0) {
        return FORMAT_PLACED;
    }
    return record->replica.replica_set != 0 ||
                   record->replica.stamp.replica_set != 0
               ? FORMAT_REPLICA_SETS
               : FORMAT;
}

size_t state_record_encode(const struct state_record *record, struct bytes id,
                           uint8_t ret_bytes[STATE_RECORD_SIZE_MAX])
{
    const struct state_replica *replica = &record->replica;
    uint8_t format = format_of(record);
    uint8_t *next = ret_bytes;

    put_number(&next, format, 1);
    put_number(&next,
               (replica->has_version ? FLAG_VERSION : 0U) |
                   (replica->has_value ? FLAG_VALUE : 0U),
               1);
    put_number(&next, replica->promised, 8);
    put_number(&next, replica->promised_ballot, 8);
    put_number(&next, replica->stamp.version.epoch, 8);
    put_number(&next, replica->stamp.version.seq, 8);
    put_number(&next, replica->stamp.ballot, 8);
    put_number(&next, replica->crc, 4);
    put_number(&next, replica->size, 4);
    if (format != FORMAT) {
        put_number(&next, replica->stamp.replica_set, 8);
        put_number(&next, replica->replica_set, 8);
    }
    if (format >= FORMAT_PLACED) {
        put_number(&next, record->place, 8);
    }
    if (format == FORMAT_PIECES) {
        put_number(&next, record->piece_count, 4);
        put_number(&next, record->pieces_size, 4);
    }
    put_number(&next,
               checksum(bytes_of(ret_bytes, (size_t)(next - ret_bytes)), id),
               4);
    return (size_t)(next - ret_bytes);
}

int state_record_decode(struct bytes bytes, struct bytes id,
                        struct state_record *ret_record)
{
    struct state_record record = {.place = 0};
    struct state_replica *replica = &record.replica;
    struct cursor cursor = cursor_of(bytes);
    uint8_t format = 0;
    uint8_t flags = 0;
    uint32_t crc = 0;

    if (cursor_u8(&cursor, &format) != 0 || cursor_u8(&cursor, &flags) != 0 ||
        format < FORMAT || format > FORMAT_PIECES ||
        cursor_u64(&cursor, &replica->promised) != 0 ||
        cursor_u64(&cursor, &replica->promised_ballot) != 0 ||
        cursor_u64(&cursor, &replica->stamp.version.epoch) != 0 ||
        cursor_u64(&cursor, &replica->stamp.version.seq) != 0 ||
        cursor_u64(&cursor, &replica->stamp.ballot) != 0 ||
        cursor_u32(&cursor, &replica->crc) != 0 ||
        cursor_u32(&cursor, &replica->size) != 0 ||
        (format != FORMAT &&
         (cursor_u64(&cursor, &replica->stamp.replica_set) != 0 ||
          cursor_u64(&cursor, &replica->replica_set) != 0)) ||
        (format >= FORMAT_PLACED && cursor_u64(&cursor, &record.place) != 0) ||
        (format == FORMAT_PIECES &&
         (cursor_u32(&cursor, &record.piece_count) != 0 ||
          cursor_u32(&cursor, &record.pieces_size) != 0)) ||
        record.pieces_size > replica->size || cursor_u32(&cursor, &crc) != 0 ||
        cursor_end(&cursor) != 0 ||
        crc != checksum(bytes_of(bytes.data, bytes.size - 4), id)) {
        return ERR_CORRUPT;
    }
    replica->has_version = (flags & FLAG_VERSION) != 0;
    replica->has_value = (flags & FLAG_VALUE) != 0;
    *ret_record = record;
    return 0;
}
