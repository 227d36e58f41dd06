/* SPDX-License-Identifier: Apache-2.0
 * Most names are ASCII, which is checked eight bytes at a time. */
#include "etf/utf8.h"

#include "base/err.h"

#include <stdint.h>

enum { WORD = sizeof(uint64_t), HALF = sizeof(uint32_t) };

/* Returns the top bits of eight bytes, which ASCII doesn't have. */
static uint64_t high_bits(const uint8_t *data)
{
    uint64_t word;

    memcpy(&word, data, WORD);
    return word & 0x8080808080808080U;
}

static uint64_t half_high_bits(const uint8_t *data)
{
    uint32_t half;

    memcpy(&half, data, HALF);
    return half & 0x80808080U;
}

/* The last word may overlap the previous one, since names have any size. */
bool utf8_is_ascii(struct bytes text)
{
    uint64_t high = 0;

    if (text.size >= WORD) {
        high = high_bits(text.data + text.size - WORD);
        for (size_t i = 0; i < text.size - WORD && high == 0; i += WORD) {
            high = high_bits(text.data + i);
        }
    } else if (text.size >= HALF) {
        high = half_high_bits(text.data) |
               half_high_bits(text.data + text.size - HALF);
    } else {
        for (size_t i = 0; i < text.size; i++) {
            high |= text.data[i] & 0x80U;
        }
    }
    return high == 0;
}

/* Returns the size of the character at the start of `text`, or 0 if it is
 * invalid. The bounds for the second byte are table 3-7 of the Unicode
 * standard. */
static size_t char_size(struct bytes text)
{
    uint8_t first = text.data[0];
    uint8_t low = 0x80;
    uint8_t high = 0xbf;
    size_t size;

    if (first < 0x80) {
        return 1;
    }
    if (first < 0xc2 || first > 0xf4) {
        return 0;
    }
    size = first < 0xe0 ? 2 : (first < 0xf0 ? 3 : 4);
    if (text.size < size) {
        return 0;
    }
    if (first == 0xe0) {
        low = 0xa0;
    } else if (first == 0xed) {
        high = 0x9f;
    } else if (first == 0xf0) {
        low = 0x90;
    } else if (first == 0xf4) {
        high = 0x8f;
    }
    if (text.data[1] < low || text.data[1] > high) {
        return 0;
    }
    for (size_t i = 2; i < size; i++) {
        if ((text.data[i] & 0xc0) != 0x80) {
            return 0;
        }
    }
    return size;
}

int utf8_count(struct bytes text, size_t *ret_chars)
{
    size_t chars = 0;

    if (utf8_is_ascii(text)) {
        *ret_chars = text.size;
        return 0;
    }
    while (text.size > 0) {
        size_t size = char_size(text);

        if (size == 0) {
            return ERR_MALFORMED;
        }
        text = bytes_of(text.data + size, text.size - size);
        chars++;
    }
    *ret_chars = chars;
    return 0;
}

size_t utf8_encode(uint64_t c, uint8_t ret_bytes[UTF8_SIZE_MAX])
{
    if (c < 0x80) {
        ret_bytes[0] = (uint8_t)c;
        return 1;
    }
    if (c < 0x800) {
        ret_bytes[0] = (uint8_t)(0xc0 | (c >> 6));
        ret_bytes[1] = (uint8_t)(0x80 | (c & 0x3f));
        return 2;
    }
    if (c >= 0xd800 && c <= 0xdfff) {
        return 0;
    }
    if (c < 0x10000) {
        ret_bytes[0] = (uint8_t)(0xe0 | (c >> 12));
        ret_bytes[1] = (uint8_t)(0x80 | ((c >> 6) & 0x3f));
        ret_bytes[2] = (uint8_t)(0x80 | (c & 0x3f));
        return 3;
    }
    if (c > 0x10ffff) {
        return 0;
    }
    ret_bytes[0] = (uint8_t)(0xf0 | (c >> 18));
    ret_bytes[1] = (uint8_t)(0x80 | ((c >> 12) & 0x3f));
    ret_bytes[2] = (uint8_t)(0x80 | ((c >> 6) & 0x3f));
    ret_bytes[3] = (uint8_t)(0x80 | (c & 0x3f));
    return 4;
}
