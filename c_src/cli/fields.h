/* SPDX-License-Identifier: Apache-2.0
 * Reads values in the maps of a member's answer. Private to cli/. */
#ifndef QUORATE_CLI_FIELDS_H
#define QUORATE_CLI_FIELDS_H

#include "base/attr.h"
#include "base/bytes.h"

#include <stdbool.h>
#include <stdint.h>

/* Finds the raw value of a key, which is an atom. ERR_NOT_FOUND; an error of
 * the reader if `map` isn't a map. */
int fields_find(struct bytes map, const char *key,
                struct bytes *ret_value) MUST_USE;

/* Returns whether the value of a key is true. */
bool fields_is_true(struct bytes map, const char *key);

/* Returns the number of a key, or 0. */
uint64_t fields_number(struct bytes map, const char *key);

/* Returns the binary of a key; empty if it has none. */
struct bytes fields_bytes(struct bytes map, const char *key);

/* Visits the raw elements of a list, until `visit` returns an error.
 * ERR_MALFORMED: it is no list. */
int fields_each(struct bytes list,
                int (*visit)(void *arg, struct bytes element),
                void *arg) MUST_USE;

#endif
