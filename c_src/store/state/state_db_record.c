/* SPDX-License-Identifier: Apache-2.0 */
#include "store/state/state_db_record.h"

#include "base/crc32c.h"
#include "base/fields.h"

enum {
    FORMAT = 1,
    FORMAT_REPLICA_SETS = 2, /* with replica sets before the checksum */
    FORMAT_PLACED = 3, /* with the place of the value after the replica sets */
    FORMAT_PIECES = 4, /* with the number and size of the pieces after that */
    FLAG_VERSION = 1,
    FLAG_VALUE = 2,
};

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

    next = big_endian_put(next, format, 1);
    next = big_endian_put(next,
                          (replica->has_version ? FLAG_VERSION : 0U) |
                              (replica->has_value ? FLAG_VALUE : 0U),
                          1);
    next = big_endian_put(next, replica->promised, 8);
    next = big_endian_put(next, replica->promised_ballot, 8);
    next = big_endian_put(next, replica->stamp.version.epoch, 8);
    next = big_endian_put(next, replica->stamp.version.seq, 8);
    next = big_endian_put(next, replica->stamp.ballot, 8);
    next = big_endian_put(next, replica->crc, 4);
    next = big_endian_put(next, replica->size, 4);
    if (format != FORMAT) {
        next = big_endian_put(next, replica->stamp.replica_set, 8);
        next = big_endian_put(next, replica->replica_set, 8);
    }
    if (format >= FORMAT_PLACED) {
        next = big_endian_put(next, record->place, 8);
    }
    if (format == FORMAT_PIECES) {
        next = big_endian_put(next, record->piece_count, 4);
        next = big_endian_put(next, record->pieces_size, 4);
    }
    next = big_endian_put(
        next, checksum(bytes_of(ret_bytes, (size_t)(next - ret_bytes)), id), 4);
    return (size_t)(next - ret_bytes);
}

int state_record_decode(struct bytes bytes, struct bytes id,
                        struct state_record *ret_record)
{
    struct state_record record = {.place = 0};
    struct state_replica *replica = &record.replica;
    struct fields fields = fields_of(bytes);
    uint8_t format = take_u8(&fields);
    uint8_t flags = take_u8(&fields);
    uint32_t crc;

    replica->promised = take_u64(&fields);
    replica->promised_ballot = take_u64(&fields);
    replica->stamp.version.epoch = take_u64(&fields);
    replica->stamp.version.seq = take_u64(&fields);
    replica->stamp.ballot = take_u64(&fields);
    replica->crc = take_u32(&fields);
    replica->size = take_u32(&fields);
    if (format != FORMAT) {
        replica->stamp.replica_set = take_u64(&fields);
        replica->replica_set = take_u64(&fields);
    }
    record.place = format >= FORMAT_PLACED ? take_u64(&fields) : 0;
    if (format == FORMAT_PIECES) {
        record.piece_count = take_u32(&fields);
        record.pieces_size = take_u32(&fields);
    }
    crc = take_u32(&fields);
    if (!fields_end(&fields) || format < FORMAT || format > FORMAT_PIECES ||
        record.pieces_size > replica->size ||
        crc != checksum(bytes_of(bytes.data, bytes.size - 4), id)) {
        return ERR_CORRUPT;
    }
    replica->has_version = (flags & FLAG_VERSION) != 0;
    replica->has_value = (flags & FLAG_VALUE) != 0;
    *ret_record = record;
    return 0;
}
