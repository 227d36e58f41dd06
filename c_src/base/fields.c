/* SPDX-License-Identifier: Apache-2.0 */
#include "base/fields.h"

#include "base/ensure.h"

const struct field u64_item[] = {
    {.encoding = ENCODING_U64, .size = sizeof(uint64_t), .max = UINT64_MAX},
    {0},
};

struct bytes take_bytes(struct fields *fields, size_t size)
{
    struct bytes bytes = bytes_of(NULL, 0);

    if (fields->rv == 0) {
        fields->rv = cursor_take(&fields->cursor, size, &bytes);
    }
    return bytes;
}

static inline uint64_t take_number(struct fields *fields, size_t size)
{
    if (fields->rv != 0 || cursor_left(&fields->cursor) < size) {
        fields->rv = fields->rv != 0 ? fields->rv : ERR_TRUNCATED;
        return 0;
    }
    fields->cursor.next += size;
    return big_endian_get(fields->cursor.next - size, size);
}

uint8_t take_u8(struct fields *fields)
{
    return (uint8_t)take_number(fields, 1);
}

uint16_t take_u16(struct fields *fields)
{
    return (uint16_t)take_number(fields, 2);
}

uint32_t take_u32(struct fields *fields)
{
    return (uint32_t)take_number(fields, 4);
}

uint64_t take_u64(struct fields *fields)
{
    return take_number(fields, 8);
}

struct bytes take_block(struct fields *fields, size_t size_min, size_t size_max)
{
    uint32_t size = take_u32(fields);

    fields_require(fields, size >= size_min && size <= size_max);
    return take_bytes(fields, size);
}

struct bytes take_rest(struct fields *fields)
{
    return take_bytes(fields, cursor_left(&fields->cursor));
}

size_t block_begin(struct buf *out)
{
    buf_put_u32(out, 0);
    return out->size;
}

void block_end(struct buf *out, size_t begin)
{
    buf_patch_u32(out, begin - 4, (uint32_t)(out->size - begin));
}

/* --- Tables of fields ----------------------------------------------------- */

static inline uint64_t number_at(const void *at, size_t size)
{
    return size == 8   ? *(const uint64_t *)at
           : size == 4 ? *(const uint32_t *)at
           : size == 1 ? *(const uint8_t *)at
                       : *(const uint16_t *)at;
}

uint64_t field_value(const struct field *field, const void *record)
{
    const void *at = (const uint8_t *)record + field->offset;

    return field->encoding == ENCODING_BYTES ? ((const struct bytes *)at)->size
                                             : number_at(at, field->size);
}

static size_t item_count(const struct field *field, const void *record)
{
    return (size_t)(field->encoding == ENCODING_ARRAY
                        ? field->max
                        : field_value(field - 1, record));
}

/* Appends fields up to an array, a list or the end, and returns that row. */
static const struct field *put_plain(struct buf *out, const struct field *field,
                                     const uint8_t *record)
{
    for (;; field++) {
        const void *at = record + field->offset;

        switch (field->encoding) {
        case ENCODING_U8:
        case ENCODING_BOOL:
            buf_put_u8(out, (uint8_t)number_at(at, field->size));
            break;
        case ENCODING_U16:
            buf_put_u16(out, (uint16_t)number_at(at, field->size));
            break;
        case ENCODING_U32:
            buf_put_u32(out, (uint32_t)number_at(at, field->size));
            break;
        case ENCODING_U64:
            buf_put_u64(out, number_at(at, field->size));
            break;
        case ENCODING_BYTES:
            buf_put_block(out, *(const struct bytes *)at);
            break;
        case ENCODING_TEXT:
            buf_put_block(out, bytes_of_string(at));
            break;
        case ENCODING_BLOCK:
            buf_put_block(out, bytes_of(at, field->size));
            break;
        case ENCODING_RAW:
            buf_put(out, at, field->size);
            break;
        case ENCODING_ARRAY:
        case ENCODING_LIST:
        case ENCODING_END:
            return field;
        }
    }
}

void fields_put(struct buf *out, const struct field *table, const void *record)
{
    for (; (table = put_plain(out, table, record))->item != NULL; table++) {
        const uint8_t *items = (const uint8_t *)record + table->offset;

        for (size_t i = 0, count = item_count(table, record); i < count; i++) {
            ensure(put_plain(out, table->item, items + i * table->size)->item ==
                   NULL);
        }
    }
}

static inline void set_number(struct fields *fields, const struct field *field,
                              void *at, uint64_t value)
{
    if (value < field->min || value > field->max) {
        fields_require(fields, false);
        value = 0;
    }
    if (field->size == 8) {
        *(uint64_t *)at = value;
    } else if (field->size == 4) {
        *(uint32_t *)at = (uint32_t)value;
    } else if (field->size == 1) {
        *(uint8_t *)at = (uint8_t)value;
    } else {
        *(uint16_t *)at = (uint16_t)value;
    }
}

static void set_array(uint8_t *at, size_t size, struct bytes value)
{
    memset(at, 0, size);
    bytes_copy_to(&at, value);
}

/* Reads fields up to an array, a list or the end, and returns that row. */
static const struct field *
take_plain(struct fields *fields, const struct field *field, uint8_t *record)
{
    for (;; field++) {
        void *at = record + field->offset;
        size_t size = field->size;

        switch (field->encoding) {
        case ENCODING_U8:
            set_number(fields, field, at, take_number(fields, 1));
            break;
        case ENCODING_U16:
            set_number(fields, field, at, take_number(fields, 2));
            break;
        case ENCODING_U32:
            set_number(fields, field, at, take_number(fields, 4));
            break;
        case ENCODING_U64:
            set_number(fields, field, at, take_number(fields, 8));
            break;
        case ENCODING_BOOL:
            set_number(fields, field, at, take_number(fields, 1) != 0);
            break;
        case ENCODING_BYTES:
            *(struct bytes *)at =
                take_block(fields, (size_t)field->min, (size_t)field->max);
            break;
        case ENCODING_TEXT:
            set_array(at, size, take_block(fields, 0, size - 1));
            break;
        case ENCODING_BLOCK:
            set_array(at, size, take_block(fields, size, size));
            break;
        case ENCODING_RAW:
            set_array(at, size, take_bytes(fields, size));
            break;
        case ENCODING_ARRAY:
        case ENCODING_LIST:
        case ENCODING_END:
            return field;
        }
    }
}

bool fields_take(struct fields *fields, const struct field *table, void *record)
{
    for (; (table = take_plain(fields, table, record))->item != NULL; table++) {
        uint8_t *items = (uint8_t *)record + table->offset;

        for (size_t i = 0, count = item_count(table, record); i < count; i++) {
            take_plain(fields, table->item, items + i * table->size);
        }
    }
    return fields->rv == 0;
}
