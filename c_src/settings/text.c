/* SPDX-License-Identifier: Apache-2.0 */
#include "settings/text.h"

#include "base/ascii.h"
#include "base/err.h"
#include "etf/utf8.h"
#include "settings/value.h"

#include <stdint.h>

/* --- Trimming ------------------------------------------------------------- */

/* Returns the size of a blank at the start or end of the text; 0: none. U+00A0
 * is included, since it gets into text copied from web pages. */
static size_t blank_at(struct bytes text, bool is_end)
{
    static const char wide[] = "\xc2\xa0";
    size_t last = text.size - 1;
    uint8_t character = text.data[is_end ? last : 0];

    if (character == ' ' || character == '\t' || character == '\r' ||
        character == '\n') {
        return 1;
    }
    return text.size >= 2 &&
                   memcmp(text.data + (is_end ? last - 1 : 0), wide, 2) == 0
               ? 2
               : 0;
}

struct bytes text_trimmed(struct bytes text)
{
    size_t blank;

    while (text.size > 0 && (blank = blank_at(text, false)) > 0) {
        text = bytes_of(text.data + blank, text.size - blank);
    }
    while (text.size > 0 && (blank = blank_at(text, true)) > 0) {
        text.size -= blank;
    }
    return text;
}

struct bytes text_unindented(struct bytes text)
{
    size_t blank;

    while (text.size > 0 && text.data[0] != '\r' && text.data[0] != '\n' &&
           (blank = blank_at(text, false)) > 0) {
        text = text_from(text, blank);
    }
    return text;
}

bool text_next_part(struct bytes *rest, struct bytes *ret_part)
{
    while (rest->size > 0) {
        const uint8_t *comma = memchr(rest->data, ',', rest->size);
        size_t size = comma == NULL ? rest->size : (size_t)(comma - rest->data);
        size_t taken = comma == NULL ? size : size + 1;

        *ret_part = text_trimmed(bytes_of(rest->data, size));
        *rest = bytes_of(rest->data + taken, rest->size - taken);
        if (ret_part->size > 0) {
            return true;
        }
    }
    return false;
}

bool text_next_line(struct bytes *rest, struct bytes *ret_line)
{
    if (rest->size == 0) {
        return false;
    }
    *ret_line = bytes_of(rest->data, text_find(*rest, "\r\n"));
    *rest = text_from(*rest, ret_line->size);
    *rest = text_from(*rest,
                      text_begins(*rest, "\r\n") ? 2 : size_min(rest->size, 1));
    return true;
}

struct bytes text_from(struct bytes text, size_t offset)
{
    return offset == 0 ? text
                       : bytes_of(text.data + offset, text.size - offset);
}

static bool is_one_of(uint8_t byte, const char *characters)
{
    return byte != 0 && strchr(characters, byte) != NULL;
}

size_t text_find(struct bytes text, const char *characters)
{
    size_t i = 0;

    while (i < text.size && !is_one_of(text.data[i], characters)) {
        i++;
    }
    return i;
}

size_t text_find_comment(struct bytes text, const char *marks)
{
    for (size_t i = 1; i < text.size; i++) {
        if (is_one_of(text.data[i], marks) &&
            blank_at(bytes_of(text.data, i), true) > 0) {
            return i;
        }
    }
    return text.size;
}

bool text_begins(struct bytes text, const char *start)
{
    return bytes_is(bytes_of(text.data, size_min(text.size, strlen(start))),
                    start);
}

struct bytes text_unquoted(struct bytes text)
{
    return text.size >= 2 && is_one_of(text.data[0], "\"'") &&
                   text.data[text.size - 1] == text.data[0]
               ? bytes_of(text.data + 1, text.size - 2)
               : text;
}

/* --- Words ---------------------------------------------------------------- */

bool text_is(struct bytes text, const char *word)
{
    size_t i = 0;

    while (i < text.size && word[i] != '\0' &&
           ascii_lower(text.data[i]) == ascii_lower((uint8_t)word[i])) {
        i++;
    }
    return i == text.size && word[i] == '\0';
}

bool text_is_among(struct bytes word, const char *words)
{
    while (*words != '\0') {
        const char *blank = strchr(words, ' ');
        size_t size = blank == NULL ? strlen(words) : (size_t)(blank - words);

        if (bytes_equal(word, bytes_of(words, size))) {
            return true;
        }
        words += blank == NULL ? size : size + 1;
    }
    return false;
}

bool text_names(struct bytes text, const char *name)
{
    size_t i = 0;

    while (i < text.size && name[i] != '\0' &&
           (ascii_lower(text.data[i]) == (uint8_t)name[i] ||
            (text.data[i] == '-' && name[i] == '_'))) {
        i++;
    }
    return i == text.size && name[i] == '\0';
}

/* --- Values --------------------------------------------------------------- */

/* Quotes are '"', '\'', and the typographic ones (U+2018 to U+201F). */
static bool begins_with_quote(struct bytes value)
{
    return value.size > 0 && (value.data[0] == '"' || value.data[0] == '\'' ||
                              (value.size >= 3 && value.data[0] == 0xe2 &&
                               value.data[1] == 0x80 && value.data[2] >= 0x98 &&
                               value.data[2] <= 0x9f));
}

int text_copy(struct bytes value, char *ret_text, size_t size_max,
              struct buf *error)
{
    if (value.size > size_max) {
        buf_printf(error, "the value is longer than %zu bytes", size_max);
        return ERR_BADARG;
    }
    if (value.size > 0) {
        memcpy(ret_text, value.data, value.size);
    }
    ret_text[value.size] = '\0';
    return 0;
}

int text_check(struct bytes value, struct buf *error)
{
    if (begins_with_quote(value)) {
        buf_printf(error, "values are written without quotes");
        return ERR_BADARG;
    }
    for (size_t i = 0; i < value.size; i++) {
        uint8_t character = value.data[i];

        if ((character < ' ' && character != '\t') || character == 0x7f) {
            value_put_quoted(error, value);
            buf_printf(error, " has a control character (0x%02x); remove it",
                       character);
            return ERR_BADARG;
        }
    }
    return 0;
}

/* --- Characters ----------------------------------------------------------- */

/* Unprintable are control characters (U+0080 to U+009F are single-character
 * escape sequences), line ends, and characters that change the direction of
 * writing, which could make one id look like another. */
bool text_is_printable(uint32_t character)
{
    static const struct {
        uint32_t first;
        uint32_t last;
    } others[] = {{0x00, 0x1f},     {0x7f, 0x9f},
                  {0x61c, 0x61c},   {0x200e, 0x200f},
                  {0x2028, 0x202e}, {0x2066, 0x2069},
                  {0xfeff, 0xfeff}, {TEXT_NO_CHARACTER, TEXT_NO_CHARACTER}};

    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        if (character >= others[i].first && character <= others[i].last) {
            return false;
        }
    }
    return true;
}

/* Returns the size of a character, from its first byte. */
static size_t announced_size(uint8_t first)
{
    if (first < 0xc0) {
        return 1;
    }
    return first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4;
}

size_t text_first_character(struct bytes text, uint32_t *ret_character)
{
    size_t size = announced_size(text.data[0]);
    uint32_t character = text.data[0];
    size_t count;

    if (size > text.size ||
        utf8_count(bytes_of(text.data, size), &count) != 0) {
        *ret_character = TEXT_NO_CHARACTER;
        return 1;
    }
    if (size > 1) {
        character &= 0x7fU >> size;
        for (size_t i = 1; i < size; i++) {
            character = character << 6 | (text.data[i] & 0x3fU);
        }
    }
    *ret_character = character;
    return size;
}

/* --- Files ---------------------------------------------------------------- */

enum {
    SURROGATE_HIGH = 0xd800,
    SURROGATE_LOW = 0xdc00,
    SURROGATE_END = 0xe000,
    SURROGATE_BASE = 0x10000,
};

static void put_utf8(struct buf *buf, uint32_t character)
{
    if (character < 0x80) {
        buf_put_u8(buf, (uint8_t)character);
        return;
    }
    if (character < 0x800) {
        buf_put_u8(buf, (uint8_t)(0xc0 | character >> 6));
    } else {
        if (character < SURROGATE_BASE) {
            buf_put_u8(buf, (uint8_t)(0xe0 | character >> 12));
        } else {
            buf_put_u8(buf, (uint8_t)(0xf0 | character >> 18));
            buf_put_u8(buf, (uint8_t)(0x80 | (character >> 12 & 0x3f)));
        }
        buf_put_u8(buf, (uint8_t)(0x80 | (character >> 6 & 0x3f)));
    }
    buf_put_u8(buf, (uint8_t)(0x80 | (character & 0x3f)));
}

static uint32_t unit_at(struct bytes raw, size_t i, bool is_big_endian)
{
    uint8_t high = raw.data[is_big_endian ? i : i + 1];
    uint8_t low = raw.data[is_big_endian ? i + 1 : i];

    return (uint32_t)high << 8 | low;
}

/* `raw` begins after the mark. */
static int decode_utf16(struct bytes raw, bool is_big_endian, struct buf *room)
{
    uint32_t high = 0; /* first half of a pair */

    if (raw.size % 2 != 0) {
        return ERR_MALFORMED;
    }
    for (size_t i = 0; i < raw.size; i += 2) {
        uint32_t unit = unit_at(raw, i, is_big_endian);
        bool is_low = unit >= SURROGATE_LOW && unit < SURROGATE_END;

        if (is_low != (high != 0)) {
            return ERR_MALFORMED;
        }
        if (is_low) {
            put_utf8(room, SURROGATE_BASE + ((high - SURROGATE_HIGH) << 10) +
                               (unit - SURROGATE_LOW));
            high = 0;
        } else if (unit >= SURROGATE_HIGH && unit < SURROGATE_LOW) {
            high = unit;
        } else {
            put_utf8(room, unit);
        }
    }
    return high != 0 ? ERR_MALFORMED : buf_error(room);
}

int text_decode(struct bytes raw, struct buf *room, struct bytes *ret_text)
{
    bool is_little = raw.size >= 2 && memcmp(raw.data, "\xff\xfe", 2) == 0;
    bool is_big = raw.size >= 2 && memcmp(raw.data, "\xfe\xff", 2) == 0;
    int rv = 0;

    if (is_little || is_big) {
        rv = decode_utf16(bytes_of(raw.data + 2, raw.size - 2), is_big, room);
        *ret_text = buf_bytes(room);
    } else if (raw.size >= 3 && memcmp(raw.data, "\xef\xbb\xbf", 3) == 0) {
        *ret_text = bytes_of(raw.data + 3, raw.size - 3);
    } else {
        *ret_text = raw;
    }
    return rv;
}
