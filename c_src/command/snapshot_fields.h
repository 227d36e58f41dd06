/* SPDX-License-Identifier: Apache-2.0
 * Reads the fields of a record one after another, for snapshots and backups. */
#ifndef QUORATE_COMMAND_SNAPSHOT_FIELDS_H
#define QUORATE_COMMAND_SNAPSHOT_FIELDS_H

#include "base/bytes.h"
#include "base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The fields of a record. After a malformed field all others are 0 or empty,
 * and `rv` has the error, so one check at the end is enough. */
struct fields {
    struct cursor cursor;
    int rv;
};

static inline uint8_t take_u8(struct fields *fields)
{
    uint8_t value = 0;

    if (fields->rv == 0) {
        fields->rv = cursor_u8(&fields->cursor, &value);
    }
    return value;
}

static inline uint32_t take_u32(struct fields *fields)
{
    uint32_t value = 0;

    if (fields->rv == 0) {
        fields->rv = cursor_u32(&fields->cursor, &value);
    }
    return value;
}

static inline uint64_t take_u64(struct fields *fields)
{
    uint64_t value = 0;

    if (fields->rv == 0) {
        fields->rv = cursor_u64(&fields->cursor, &value);
    }
    return value;
}

/* Reads `size_min` to `size_max` bytes. */
static inline struct bytes take_block(struct fields *fields, size_t size_min,
                                      size_t size_max)
{
    struct bytes bytes = bytes_of(NULL, 0);

    if (fields->rv == 0) {
        fields->rv = cursor_block(&fields->cursor, &bytes);
    }
    if (fields->rv == 0 && (bytes.size < size_min || bytes.size > size_max)) {
        fields->rv = ERR_MALFORMED;
    }
    return bytes;
}

/* Returns whether all fields were valid, and no bytes are left. */
static inline bool fields_end(const struct fields *fields)
{
    return fields->rv == 0 && cursor_end(&fields->cursor) == 0;
}

#endif
