/* SPDX-License-Identifier: Apache-2.0
 * The types of columns: how a value in a map becomes text. Errors stay in the
 * buffer. Private to cli/. */
#ifndef QUORATE_CLI_OUTPUT_CELLS_H
#define QUORATE_CLI_OUTPUT_CELLS_H

#include "base/buf.h"

/* Appends the value at a path, which is "key", or "key.inner" for an inner map,
 * or "" for the row itself. A missing value is a dash, since members of other
 * versions may not have the key. */
typedef void cell_fn(struct buf *text, struct bytes row, const char *path);

/* A table of columns ends with {0}. */
struct column {
    const char *title;
    const char *path;
    cell_fn *put;
};

/* Returns the raw value at a path, or nothing. */
struct bytes cell_get(struct bytes row, const char *path);

/* Readable text: yes and no; a dash for `undefined`; the tag of a tuple; JSON
 * for other containers. */
cell_fn cell_value;
cell_fn cell_plain; /* without quotes; a dash for `undefined` and containers */
cell_fn cell_json;  /* so that its type shows */
cell_fn cell_count; /* a number; 0 if it is missing */
cell_fn cell_nonzero; /* a number; a dash for 0 */
cell_fn cell_names;   /* a list, with blanks between its elements */
cell_fn cell_time_s;  /* Unix time in seconds, in UTC */
cell_fn cell_time_ms; /* Unix time in milliseconds, shown in whole seconds */
cell_fn cell_silence; /* of a node, from milliseconds */

/* Appends a text in which {PATH} stands for cell_plain() of a map, and {#PATH}
 * for cell_count(). */
void cells_fill(struct buf *text, struct bytes map, const char *form);

/* Keeps an error in a buffer, unless it has one. */
void cells_fail(struct buf *text, int rv);

#endif
