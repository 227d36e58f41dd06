/* SPDX-License-Identifier: Apache-2.0
 * The record of one id in the state store, with its own checksum. The value is
 * stored apart, so that a promise doesn't rewrite it: under another key, or at
 * a place behind the write-ahead log (state_values.h). The coordinator computes
 * the value's checksum. */
#ifndef QUORATE_STORE_STATE_STATE_DB_RECORD_H
#define QUORATE_STORE_STATE_STATE_DB_RECORD_H

#include "base/bytes.h"
#include "state/replica.h"

#include <stdint.h>

enum {
    STATE_RECORD_SIZE = 2 + 5 * 8 + 3 * 4,
    STATE_RECORD_SIZE_MAX = STATE_RECORD_SIZE + 4 * 8, /* with pieces */
};

struct state_record {
    struct state_replica replica;
    uint64_t place;       /* of the value; 0: it has its own key */
    uint32_t piece_count; /* appended to the value there: state_pieces.h */
    uint32_t pieces_size; /* of them all, bytes */
};

/* Returns the size of the value without its pieces. */
static inline uint32_t
state_record_whole_size(const struct state_record *record)
{
    return record->replica.size - record->pieces_size;
}

/* Returns the size. Until a state moves or has a place, its record is as in
 * version 0.9. */
size_t state_record_encode(const struct state_record *record, struct bytes id,
                           uint8_t ret_bytes[STATE_RECORD_SIZE_MAX]);

/* Decodes a record. ERR_CORRUPT: damaged, or the record of another id. */
[[nodiscard]] int state_record_decode(struct bytes bytes, struct bytes id,
                                      struct state_record *ret_record);

#endif
