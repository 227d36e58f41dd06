/* SPDX-License-Identifier: Apache-2.0
 * Binary records. Numbers are big-endian, and a block is a 32-bit length and
 * that many bytes. A record that mirrors a structure is a table of `struct
 * field`, from which it is both written and read. Other records are written
 * with buf_put_...() and read with take_...(). */
#ifndef QUORATE_BASE_FIELDS_H
#define QUORATE_BASE_FIELDS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "base/err.h"
#include "base/numbers.h"

/* A cursor with a sticky error: after a bad field all others are 0 or empty, so
 * one check at the end is enough. */
struct fields {
    struct cursor cursor;
    int rv; /* 0, or the first error: ERR_TRUNCATED, ERR_MALFORMED */
};

static inline struct fields fields_of(struct bytes bytes)
{
    return (struct fields){.cursor = cursor_of(bytes)};
}

/* Makes the record malformed unless a condition holds. Returns whether the
 * record is valid so far. */
static inline bool fields_require(struct fields *fields, bool condition)
{
    if (fields->rv == 0 && !condition) {
        fields->rv = ERR_MALFORMED;
    }
    return fields->rv == 0;
}

/* Returns whether all fields were valid, and more bytes follow. */
static inline bool fields_more(const struct fields *fields)
{
    return fields->rv == 0 && cursor_left(&fields->cursor) > 0;
}

/* Returns whether all fields were valid, and no bytes are left. */
static inline bool fields_end(const struct fields *fields)
{
    return fields->rv == 0 && cursor_left(&fields->cursor) == 0;
}

uint8_t take_u8(struct fields *fields);
uint16_t take_u16(struct fields *fields);
uint32_t take_u32(struct fields *fields);
uint64_t take_u64(struct fields *fields);

/* These bytes are borrowed from the record. */
struct bytes take_bytes(struct fields *fields, size_t size);
struct bytes take_block(struct fields *fields, size_t size_min,
                        size_t size_max);
struct bytes take_rest(struct fields *fields);

/* Enclose the bytes of a block whose length is not known in advance. */
size_t block_begin(struct buf *out);
void block_end(struct buf *out, size_t begin);

/* --- Tables of fields ----------------------------------------------------- */

enum field_encoding {
    ENCODING_END,
    ENCODING_U8, /* the member is any integer or enum that holds the range */
    ENCODING_U16,
    ENCODING_U32,
    ENCODING_U64,
    ENCODING_BOOL,  /* 8 bits; all but 0 is true */
    ENCODING_BYTES, /* a block; the member is a struct bytes, which borrows */
    ENCODING_TEXT,  /* a block; the member is an array with a C string */
    ENCODING_BLOCK, /* a block that fills an array */
    ENCODING_RAW,   /* the bytes of an array, without a length */
    ENCODING_ARRAY, /* `max` items */
    ENCODING_LIST,  /* as many items as the field before says */
};

/* A row of a table, which ends with a row of zeros. */
struct field {
    enum field_encoding encoding;
    size_t offset; /* of the member in its structure */
    size_t size;   /* of the member, or of one item */
    uint64_t min;  /* of a number, or of the length of BYTES */
    uint64_t max;
    const struct field *item; /* the fields of an item: no arrays or lists */
};

/* The rows for the member `at` of `struct type`. */
#define FIELD_SIZE(type, at) sizeof(((struct type *)0)->at)
#define FIELD_ROW(encoding, type, at, min, max, item) \
    {ENCODING_##encoding,                             \
     offsetof(struct type, at),                       \
     FIELD_SIZE(type, at),                            \
     min,                                             \
     max,                                             \
     item}
#define FIELD_U8_IN(type, at, min, max) FIELD_ROW(U8, type, at, min, max, NULL)
#define FIELD_U32_IN(type, at, min, max) \
    FIELD_ROW(U32, type, at, min, max, NULL)
#define FIELD_U64_IN(type, at, min, max) \
    FIELD_ROW(U64, type, at, min, max, NULL)
#define FIELD_BYTES(type, at, min, max) \
    FIELD_ROW(BYTES, type, at, min, max, NULL)

#define FIELD_U8(type, at)    FIELD_U8_IN(type, at, 0, UINT8_MAX)
#define FIELD_U16(type, at)   FIELD_ROW(U16, type, at, 0, UINT16_MAX, NULL)
#define FIELD_U32(type, at)   FIELD_U32_IN(type, at, 0, UINT32_MAX)
#define FIELD_U64(type, at)   FIELD_U64_IN(type, at, 0, UINT64_MAX)
#define FIELD_BOOL(type, at)  FIELD_ROW(BOOL, type, at, 0, 1, NULL)
#define FIELD_TEXT(type, at)  FIELD_ROW(TEXT, type, at, 0, 0, NULL)
#define FIELD_BLOCK(type, at) FIELD_ROW(BLOCK, type, at, 0, 0, NULL)
#define FIELD_RAW(type, at)   FIELD_ROW(RAW, type, at, 0, 0, NULL)

/* All items of an array; or the member `count` in 8 bits, and as many items. */
/* NOLINTBEGIN(bugprone-macro-parentheses): `at` names a member. */
#define FIELD_CAPACITY(type, at) \
    (FIELD_SIZE(type, at) / FIELD_SIZE(type, at[0]))
#define FIELD_ARRAY(type, at, item) \
    FIELD_ROW(ARRAY, type, at[0], 0, FIELD_CAPACITY(type, at), item)
#define FIELD_LIST(type, at, count, count_min, item)               \
    FIELD_U8_IN(type, count, count_min, FIELD_CAPACITY(type, at)), \
        FIELD_ROW(LIST, type, at[0], 0, 0, item)
/* NOLINTEND(bugprone-macro-parentheses) */

/* The item of an array of uint64_t. */
extern const struct field u64_item[];

/* Appends a structure, whatever its values. */
void fields_put(struct buf *out, const struct field *table, const void *record);

/* Reads a structure. Returns whether the record is valid so far; if not, the
 * remaining numbers are 0. */
bool fields_take(struct fields *fields, const struct field *table,
                 void *record);

/* Returns the value of a number, or the length of BYTES. */
uint64_t field_value(const struct field *field, const void *record);

#endif
