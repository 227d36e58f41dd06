/* SPDX-License-Identifier: Apache-2.0
 * What JSON can hold exactly: numbers with all their digits, and a check for
 * terms that json_put_data() would only name or approximate. */
#ifndef QUORATE_JSON_JSON_EXACT_H
#define QUORATE_JSON_JSON_EXACT_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/bytes.h"
#include "etf/reader.h"

/* Appends the next term and skips it, if it is a float, or an integer of up to
 * 255 bytes. A float has a fraction or an exponent, and reads back as the same
 * float. False: another term; nothing has changed. */
bool json_put_number(struct buf *text, struct etf_reader *reader);

/* Returns a part of a validated raw term that JSON can't hold, in words such as
 * "a pid"; NULL: there is none. Atoms as strings, tuples as arrays, and numbers
 * as keys are no loss, unless two keys of a map become the same. */
const char *json_find_loss(struct bytes raw) MUST_USE;

#endif
