/* SPDX-License-Identifier: Apache-2.0
 * Characters and short texts, whatever the locale. */
#ifndef QUORATE_BASE_ASCII_H
#define QUORATE_BASE_ASCII_H

#include "base/bytes.h"

static inline uint8_t ascii_lower(uint8_t byte)
{
    return byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte - 'A' + 'a') : byte;
}

static inline bool ascii_is_space(uint8_t byte)
{
    return byte == ' ' || byte == '\t' || byte == '\r' || byte == '\n';
}

/* Returns the value of 0 to 9 and a to f, or -1. */
static inline int ascii_hex_value(uint8_t digit)
{
    if (digit >= '0' && digit <= '9') {
        return digit - '0';
    }
    return digit >= 'a' && digit <= 'f' ? digit - 'a' + 10 : -1;
}

/* Fills an array with as much of a text as fits, and at least one zero. */
static inline void ascii_copy(char *array, size_t size, struct bytes text)
{
    memset(array, 0, size);
    if (text.size > 0) {
        memcpy(array, text.data, size_min(text.size, size - 1));
    }
}

/* Copies as much of a text as fits before a zero, with `?` for each byte that
 * isn't printable. Returns the length of the copy. */
static inline size_t ascii_copy_printable(char *array, size_t size,
                                          struct bytes text)
{
    size_t length = size_min(text.size, size - 1);

    for (size_t i = 0; i < length; i++) {
        uint8_t byte = text.data[i];

        array[i] = (char)(byte >= ' ' && byte <= '~' ? byte : '?');
    }
    array[length] = '\0';
    return length;
}

#endif
