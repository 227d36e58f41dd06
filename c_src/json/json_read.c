/* SPDX-License-Identifier: Apache-2.0 */
#include "json/json_read.h"

#include "base/err.h"
#include "base/numbers.h"
#include "etf/build.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { DEPTH_MAX = 64, NUMBER_SIZE_MAX = 400, END = -1 };

/* An array or an object that is still open. */
struct container {
    int closer;
    size_t start; /* of its term */
    uint32_t count;
};

static int fail(struct json_reader *reader, const char *why)
{
    reader->why = why;
    return ERR_MALFORMED;
}

static int peek(const struct cursor *rest)
{
    return cursor_left(rest) > 0 ? *rest->next : END;
}

static bool take(struct cursor *rest, const char *text)
{
    size_t size = strlen(text);

    if (cursor_left(rest) < size || memcmp(rest->next, text, size) != 0) {
        return false;
    }
    rest->next += size;
    return true;
}

static bool take_one_of(struct cursor *rest, const char *characters)
{
    if (peek(rest) <= 0 || strchr(characters, peek(rest)) == NULL) {
        return false;
    }
    rest->next++;
    return true;
}

bool json_read_end(struct json_reader *reader)
{
    struct cursor *rest = &reader->rest;

    while (peek(rest) != END) {
        if (take(rest, "//")) {
            while (peek(rest) != END && !take_one_of(rest, "\r\n")) {
                rest->next++;
            }
        } else if (take(rest, "/*")) {
            while (peek(rest) != END && !take(rest, "*/")) {
                rest->next++;
            }
        } else if (!take_one_of(rest, " \t\r\n")) {
            return false;
        }
    }
    return true;
}

/* --- Numbers -------------------------------------------------------------- */

static bool take_digits(struct cursor *rest)
{
    const uint8_t *start = rest->next;

    while (peek(rest) >= '0' && peek(rest) <= '9') {
        rest->next++;
    }
    return rest->next != start;
}

static bool take_number(struct cursor *rest, bool *ret_is_integer)
{
    (void)take(rest, "-");
    if (!take(rest, "0") && !take_digits(rest)) {
        return false;
    }
    *ret_is_integer = peek(rest) != '.' && (peek(rest) | ' ') != 'e';
    if (take(rest, ".") && !take_digits(rest)) {
        return false;
    }
    if (!take_one_of(rest, "eE")) {
        return true;
    }
    (void)take_one_of(rest, "+-");
    return take_digits(rest);
}

bool json_is_number(struct bytes text)
{
    struct cursor rest = cursor_of(text);
    bool is_integer;

    return take_number(&rest, &is_integer) && cursor_left(&rest) == 0;
}

static bool put_integer(struct buf *term, const char *text)
{
    bool is_negative = text[0] == '-';
    uint64_t magnitude = 0;

    for (const char *at = text + is_negative; *at != '\0'; at++) {
        uint64_t digit = (uint64_t)(*at - '0');

        if (!u64_add_digit(&magnitude, digit)) {
            return false;
        }
    }
    if (!is_negative) {
        etf_put_u64(term, magnitude);
    } else if (magnitude <= INT64_MAX) {
        etf_put_i64(term, -(int64_t)magnitude);
    }
    return !is_negative || magnitude <= INT64_MAX;
}

static bool put_float(struct buf *term, const char *text)
{
    double value = strtod(text, NULL);

    if (isfinite(value)) {
        etf_put_double(term, value);
    }
    return isfinite(value);
}

static int read_number(struct json_reader *reader, struct buf *term)
{
    struct cursor rest = reader->rest;
    char text[NUMBER_SIZE_MAX + 1];
    bool is_integer = false;
    size_t size;

    if (!take_number(&rest, &is_integer)) {
        return fail(reader, "a value is missing here; a text needs double "
                            "quotes");
    }
    size = (size_t)(rest.next - reader->rest.next);
    if (size <= NUMBER_SIZE_MAX) {
        (void)snprintf(text, sizeof(text), "%.*s", (int)size,
                       (const char *)reader->rest.next);
        if (is_integer ? put_integer(term, text) : put_float(term, text)) {
            reader->rest = rest;
            return 0;
        }
    }
    return fail(reader, "this number is too large; put it in double quotes");
}

/* --- Strings -------------------------------------------------------------- */

static bool take_hex(struct cursor *rest, uint32_t *ret_unit)
{
    *ret_unit = 0;
    for (int i = 0; i < 4; i++) {
        int byte = peek(rest);

        if (!take_one_of(rest, "0123456789abcdefABCDEF")) {
            return false;
        }
        *ret_unit =
            *ret_unit << 4 |
            (uint32_t)(byte <= '9' ? byte - '0' : (byte | ' ') - 'a' + 10);
    }
    return true;
}

static void put_utf8(struct buf *text, uint32_t character)
{
    static const uint8_t marks[] = {0, 0xc0, 0xe0, 0xf0};
    unsigned more = (unsigned)(character >= 0x80) + (character >= 0x800) +
                    (character >= 0x10000);

    buf_put_u8(text, (uint8_t)(marks[more] | character >> (6 * more)));
    while (more-- > 0) {
        buf_put_u8(text, (uint8_t)(0x80 | (character >> (6 * more) & 0x3f)));
    }
}

/* Reads what follows a backslash. */
static bool take_escape(struct cursor *rest, struct buf *text)
{
    static const char letters[] = "\"\\/bfnrt";
    int letter = peek(rest);
    uint32_t high;
    uint32_t low;

    if (take_one_of(rest, letters)) {
        buf_put_u8(
            text,
            (uint8_t)"\"\\/\b\f\n\r\t"[strchr(letters, letter) - letters]);
        return true;
    }
    if (!take(rest, "u") || !take_hex(rest, &high) || high >> 10 == 0x37) {
        return false;
    }
    if (high >> 10 == 0x36) { /* the first half of a surrogate pair */
        if (!take(rest, "\\u") || !take_hex(rest, &low) || low >> 10 != 0x37) {
            return false;
        }
        high = 0x10000 + ((high & 0x3ff) << 10 | (low & 0x3ff));
    }
    put_utf8(text, high);
    return true;
}

/* Reads what follows the opening quote. */
static int read_string(struct json_reader *reader, struct buf *term)
{
    struct cursor *rest = &reader->rest;
    struct buf text;
    int rv = 0;

    buf_init(&text, cursor_left(rest));
    while (rv == 0 && !take(rest, "\"")) {
        if (peek(rest) < ' ' && peek(rest) != '\t') {
            rv = fail(reader, "the closing quote is missing");
        } else if (!take(rest, "\\")) {
            buf_put_u8(&text, *rest->next++);
        } else if (!take_escape(rest, &text)) {
            rv = fail(reader, "an invalid escape; write a backslash as \\\\");
        }
    }
    etf_put_binary(term, buf_bytes(&text));
    rv = rv != 0 ? rv : buf_error(&text);
    buf_close(&text);
    return rv;
}

/* --- Values --------------------------------------------------------------- */

static int read_plain(struct json_reader *reader, struct buf *term)
{
    struct cursor *rest = &reader->rest;

    if (take(rest, "\"")) {
        return read_string(reader, term);
    }
    if (take(rest, "true")) {
        etf_put_bool(term, true);
    } else if (take(rest, "false")) {
        etf_put_bool(term, false);
    } else if (take(rest, "null")) {
        etf_put_atom(term, "undefined");
    } else {
        return read_number(reader, term);
    }
    return 0;
}

/* Reads what precedes the next element of a container. */
static int begin_element(struct json_reader *reader, struct container *open,
                         struct buf *term)
{
    int rv;

    if (open->count++ == 0 && open->closer == ']') {
        etf_put_list(term, 1);
    }
    if (open->closer == ']') {
        return 0;
    }
    if (!take(&reader->rest, "\"")) {
        return fail(reader, "a key in double quotes is missing here");
    }
    rv = read_string(reader, term);
    if (rv == 0 && (json_read_end(reader) || !take(&reader->rest, ":"))) {
        return fail(reader, "a colon is missing here");
    }
    return rv;
}

static void close_container(const struct container *open, struct buf *term)
{
    if (open->count > 0 && buf_error(term) == 0) {
        buf_patch_u32(term, open->start + 1, open->count); /* after the tag */
    }
    if (open->closer == ']') {
        etf_put_nil(term);
    }
}

/* Closes the containers that end here, and moves on to the next element. */
static int read_between(struct json_reader *reader, struct container *stack,
                        size_t *depth, struct buf *term)
{
    while (*depth > 0) {
        struct container *open = &stack[*depth - 1];
        bool may_follow = open->count == 0 ||
                          (!json_read_end(reader) && take(&reader->rest, ","));

        if (json_read_end(reader)) {
            return fail(reader, "a closing bracket is missing");
        }
        if (peek(&reader->rest) != open->closer) {
            return may_follow ? begin_element(reader, open, term)
                              : fail(reader, "a comma is missing here");
        }
        reader->rest.next++;
        close_container(open, term);
        --*depth;
    }
    return 0;
}

int json_read_value(struct json_reader *reader, struct buf *term)
{
    struct container stack[DEPTH_MAX];
    size_t depth = 0;
    int rv = 0;

    do {
        int first = json_read_end(reader) ? END : peek(&reader->rest);

        if (!take_one_of(&reader->rest, "[{")) {
            rv = read_plain(reader, term);
        } else if (depth == DEPTH_MAX) {
            rv = fail(reader, "the value is nested too deeply");
        } else {
            stack[depth++] = (struct container){
                .closer = first == '[' ? ']' : '}', .start = term->size};
            if (first == '{') {
                term_map_begin(term);
            }
        }
        rv = rv != 0 ? rv : read_between(reader, stack, &depth, term);
    } while (rv == 0 && depth > 0);
    return rv != 0 ? rv : buf_error(term);
}
