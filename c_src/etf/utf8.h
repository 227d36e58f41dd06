/* SPDX-License-Identifier: Apache-2.0
 * UTF-8 as in RFC 3629: no overlong forms, no surrogates, at most U+10FFFF. */
#ifndef QUORATE_ETF_UTF8_H
#define QUORATE_ETF_UTF8_H

#include "base/bytes.h"

#include <stddef.h>

/* Counts the characters: 0, or ERR_MALFORMED. */
[[nodiscard]] int utf8_count(struct bytes text, size_t *ret_chars);

enum { UTF8_SIZE_MAX = 4 };

/* Writes a character, and returns its size; 0 if it is invalid. */
size_t utf8_encode(uint64_t c, uint8_t ret_bytes[UTF8_SIZE_MAX]);

/* Returns whether all bytes are below 128. */
bool utf8_is_ascii(struct bytes text);

#endif
