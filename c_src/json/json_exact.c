/* SPDX-License-Identifier: Apache-2.0 */
#include "json/json_exact.h"

#include "base/ensure.h"
#include "base/mem.h"
#include "etf/term.h"
#include "etf/utf8.h"
#include "settings/text.h"

#include <float.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    TAG_SMALL_BIG = 110,
    TAG_LARGE_BIG = 111,
    BIG_HEADER_SIZE = 3,  /* tag, size and sign */
    LIST_HEADER_SIZE = 5, /* tag and length */
    DIGITS_MAX = 3 * UINT8_MAX,
    FLOAT_SIZE_MAX = 32,
};

#define MARK "$base64"

static const char too_large[] = "a part that is too large";

/* --- Numbers -------------------------------------------------------------- */

static void put_float(struct buf *text, double value)
{
    char digits[FLOAT_SIZE_MAX];

    for (int count = DBL_DIG; count <= DBL_DECIMAL_DIG; count++) {
        double read;

        (void)snprintf(digits, sizeof(digits), "%.*g", count, value);
        read = strtod(digits, NULL);
        if (!(read < value) && !(read > value)) {
            break;
        }
    }
    buf_printf(text, "%s%s", digits, strpbrk(digits, ".e") == NULL ? ".0" : "");
}

/* Appends a SMALL_BIG_EXT, whose least significant byte comes first. */
static void put_big(struct buf *text, struct bytes raw)
{
    uint8_t digits[DIGITS_MAX] = {0}; /* also the least significant first */
    size_t count = 1;

    ensure(raw.size >= BIG_HEADER_SIZE);
    for (size_t at = raw.size; at > BIG_HEADER_SIZE; at--) {
        unsigned carry = raw.data[at - 1];

        for (size_t i = 0; i < count || carry > 0; i++) {
            ensure(i < DIGITS_MAX);
            carry += 256U * digits[i];
            digits[i] = (uint8_t)(carry % 10);
            carry /= 10;
            count = i < count ? count : i + 1;
        }
    }
    if (raw.data[BIG_HEADER_SIZE - 1] != 0) {
        buf_put_u8(text, '-');
    }
    while (count > 0) {
        buf_put_u8(text, (uint8_t)('0' + digits[--count]));
    }
}

bool json_put_number(struct buf *text, struct etf_reader *reader)
{
    struct etf_reader ahead = *reader;
    enum etf_type type;
    struct bytes raw;
    int64_t integer;
    double value;

    if (etf_peek(reader, &type) != 0) {
        return false;
    }
    if (type == ETF_FLOAT && etf_read_double(reader, &value) == 0) {
        put_float(text, value);
        return true;
    }
    if (etf_read_i64(reader, &integer) == 0) {
        buf_printf(text, "%lld", (long long)integer);
        return true;
    }
    if (type != ETF_INTEGER || etf_read_raw(&ahead, &raw) != 0 ||
        raw.data[0] != TAG_SMALL_BIG) {
        return false;
    }
    put_big(text, raw);
    *reader = ahead;
    return true;
}

/* --- Binaries ------------------------------------------------------------- */

static bool is_raw(struct bytes binary)
{
    size_t count;

    return utf8_count(binary, &count) != 0;
}

void json_put_base64(struct buf *text, struct bytes bytes)
{
    static const uint8_t digits[] =
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=";

    for (size_t at = 0; at < bytes.size; at += 3) {
        size_t count = size_min(bytes.size - at, 3);
        uint32_t group = 0;

        for (size_t i = 0; i < count; i++) {
            group |= (uint32_t)bytes.data[at + i] << (16 - 8 * i);
        }
        for (size_t i = 0; i < 4; i++) {
            buf_put_u8(text,
                       digits[i <= count ? group >> (18 - 6 * i) & 63 : 64]);
        }
    }
}

bool json_put_raw_binary(struct buf *text, struct etf_reader *reader,
                         bool is_key)
{
    struct etf_reader ahead = *reader;
    struct bytes binary;

    if (etf_read_binary(&ahead, &binary) != 0 || !is_raw(binary)) {
        return false;
    }
    buf_printf(text, "%s", is_key ? "\"" MARK ":" : "{\"" MARK "\":\"");
    json_put_base64(text, binary);
    buf_printf(text, "%s", is_key ? "\"" : "\"}");
    *reader = ahead;
    return true;
}

/* --- Keys ----------------------------------------------------------------- */

static int compare_names(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Appends a key as in JSON, and skips it. False: it is no atom, binary or
 * number. */
static bool put_key(struct buf *text, struct etf_reader *reader,
                    struct json_binaries *seen)
{
    struct bytes name;

    if (etf_read_atom(reader, &name) != 0 &&
        etf_read_binary(reader, &name) != 0) {
        return json_put_number(text, reader);
    }
    seen->has_mark_key = seen->has_mark_key || text_begins(name, MARK);
    buf_put_bytes(text, name);
    return true;
}

/* `names` have only their sizes so far, and follow each other in `text`. */
static bool has_repeated(struct bytes *names, uint32_t count, struct bytes text)
{
    size_t at = 0;

    for (uint32_t i = 0; i < count; i++) {
        names[i].data = names[i].size == 0 ? NULL : text.data + at;
        at += names[i].size;
    }
    ensure(at == text.size);
    qsort(names, count, sizeof(*names), compare_names);
    for (uint32_t i = 1; i < count; i++) {
        if (bytes_equal(names[i - 1], names[i])) {
            return true;
        }
    }
    return false;
}

/* `pairs` is before the first key. */
static const char *find_in_keys(struct etf_reader pairs, uint32_t count,
                                struct json_binaries *seen)
{
    struct bytes *names = mem_alloc_array(count, sizeof(*names));
    const char *loss = names == NULL ? too_large : NULL;
    struct buf text;

    /* No byte of a number becomes more than five characters. */
    buf_init(&text, 5 * cursor_left(&pairs.cursor));
    for (uint32_t i = 0; loss == NULL && i < count; i++) {
        size_t size = text.size;

        if (!put_key(&text, &pairs, seen)) {
            loss = "a map with a key such as a tuple";
        } else if (buf_error(&text) != 0 || etf_skip(&pairs) != 0) {
            loss = too_large;
        }
        names[i].size = text.size - size;
    }
    if (loss == NULL && has_repeated(names, count, buf_bytes(&text))) {
        loss = "a map with two keys that are the same as strings";
    }
    buf_close(&text);
    mem_free(names);
    return loss;
}

/* --- Terms ---------------------------------------------------------------- */

static const char *enter_list(struct etf_reader *reader)
{
    struct etf_reader ahead = *reader;
    struct bytes raw;

    if (etf_read_raw(&ahead, &raw) != 0 || !term_is_list(raw)) {
        return "an improper list";
    }
    ensure(cursor_take(&reader->cursor, LIST_HEADER_SIZE, &raw) == 0);
    return NULL;
}

static const char *enter_map(struct etf_reader *reader,
                             struct json_binaries *seen)
{
    uint32_t count = 0;

    ensure(etf_read_map(reader, &count) == 0);
    return count == 0 ? NULL : find_in_keys(*reader, count, seen);
}

/* Skips the next term, or only the header of one with elements. */
static const char *step(struct etf_reader *reader, enum etf_type type,
                        struct json_binaries *seen)
{
    struct bytes bytes = {0};
    uint32_t arity;

    switch (type) {
    case ETF_TUPLE:
        ensure(etf_read_tuple(reader, &arity) == 0);
        return NULL;
    case ETF_MAP:
        return enter_map(reader, seen);
    case ETF_LIST:
        return enter_list(reader);
    case ETF_NIL:
    case ETF_STRING:
    case ETF_FLOAT:
    case ETF_INTEGER:
        ensure(etf_read_raw(reader, &bytes) == 0);
        return bytes.data[0] == TAG_LARGE_BIG
                   ? "an integer of more than 600 digits"
                   : NULL;
    case ETF_ATOM:
        return etf_read_atom(reader, &bytes) == 0 ? NULL : "an atom in Latin-1";
    case ETF_BINARY:
        ensure(etf_read_binary(reader, &bytes) == 0);
        seen->has_raw = seen->has_raw || is_raw(bytes);
        return NULL;
    case ETF_BIT_BINARY:
        return "a bitstring";
    case ETF_PID:
        return "a pid";
    case ETF_REFERENCE:
        return "a reference";
    case ETF_PORT:
        return "a port";
    case ETF_FUN:
        return "a function";
    case ETF_RECORD:
        return "a record";
    }
    ensure_unreachable();
}

/* The elements of a term follow its header, so no stack is needed. */
const char *json_find_loss(struct bytes raw, struct json_binaries *seen)
{
    struct etf_reader reader = etf_reader_of(raw);
    const char *loss = NULL;
    enum etf_type type;

    while (loss == NULL && !etf_at_end(&reader)) {
        ensure(etf_peek(&reader, &type) == 0);
        loss = step(&reader, type, seen);
    }
    if (loss == NULL && seen->has_raw && seen->has_mark_key) {
        return "a binary that is not UTF-8 beside a key such as " MARK;
    }
    return loss;
}
