/* SPDX-License-Identifier: Apache-2.0
 * Converts JSON (RFC 8259) to terms. Strings and the keys of objects become
 * binaries, null becomes `undefined`, arrays become lists, and objects maps.
 * As in editors' files, there may be comments, and a comma after the last
 * element. */
#ifndef QUORATE_JSON_JSON_READ_H
#define QUORATE_JSON_JSON_READ_H

#include "base/buf.h"
#include "base/bytes.h"

struct json_reader {
    struct cursor rest; /* UTF-8; after an error it is at the mistake */
    const char *why;    /* of ERR_MALFORMED */
};

/* Reads one value, and appends it as a raw term. Equal keys of an object are
 * not detected. ERR_MALFORMED, or an error of the buffer. */
[[nodiscard]] int json_read_value(struct json_reader *reader, struct buf *term);

/* Skips blanks and comments. Returns whether the text has ended. */
bool json_read_end(struct json_reader *reader);

/* Returns whether the whole text is a number of JSON. */
bool json_is_number(struct bytes text);

#endif
