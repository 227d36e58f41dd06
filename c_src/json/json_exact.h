/* SPDX-License-Identifier: Apache-2.0
 * What JSON can hold exactly: numbers with all their digits, binaries that are
 * not UTF-8, and a check for terms that json_put_exact() would only name or
 * approximate. */
#ifndef QUORATE_JSON_JSON_EXACT_H
#define QUORATE_JSON_JSON_EXACT_H

#include "base/buf.h"
#include "base/bytes.h"
#include "etf/reader.h"

/* Appends the next term and skips it, if it is a float, or an integer of up to
 * 255 bytes. A float has a fraction or an exponent, and reads back as the same
 * float. False: another term; nothing has changed. */
bool json_put_number(struct buf *text, struct etf_reader *reader);

/* Appends the next term and skips it, if it is a binary that is not UTF-8: as
 * {"$base64":"DIGITS"}, or as the key "$base64:DIGITS". False: another term;
 * nothing has changed. */
bool json_put_raw_binary(struct buf *text, struct etf_reader *reader,
                         bool is_key);

/* Appends bytes in Base64, without quotes. */
void json_put_base64(struct buf *text, struct bytes bytes);

/* What json_find_loss() has seen. Both together are ambiguous. */
struct json_binaries {
    bool has_raw;      /* a binary that is not UTF-8 */
    bool has_mark_key; /* a key that begins with "$base64" */
};

/* Returns a part of a validated raw term that JSON can't hold, in words such as
 * "a pid"; NULL: there is none. Atoms as strings, tuples as arrays, and numbers
 * as keys are no loss, unless two keys of a map become the same. Adds to
 * `seen`. */
[[nodiscard]] const char *json_find_loss(struct bytes raw,
                                         struct json_binaries *seen);

#endif
