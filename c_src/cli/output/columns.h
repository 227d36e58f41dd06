/* SPDX-License-Identifier: Apache-2.0
 * Prints text in aligned columns. */
#ifndef QUORATE_CLI_OUTPUT_COLUMNS_H
#define QUORATE_CLI_OUTPUT_COLUMNS_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/bytes.h"

#include <stddef.h>

enum {
    COLUMNS_MAX = 12,
    COLUMNS_WIDTH = 80, /* if the terminal doesn't tell its width */
    COLUMNS_SIZE_MAX = 512 * 1024 * 1024, /* bytes of all cells */
};

struct columns {
    size_t count;
    size_t line_width;          /* 0: unlimited */
    size_t widths[COLUMNS_MAX]; /* at least; columns_print() updates them */
    struct buf text;            /* text of all cells */
    struct buf ends;            /* end of each cell in `text`, 32 bits */
};

/* On a terminal the lines have its width. Output to a program isn't
 * truncated. */
void columns_init(struct columns *columns, size_t count);
void columns_close(struct columns *columns);

/* columns_end_cell() ends a cell, whose text was appended to `text`. Invalid
 * text, and characters that control a terminal, are printed as '?'. Cells fill
 * the rows from left to right. */
void columns_end_cell(struct columns *columns);
void columns_put(struct columns *columns, const char *cell);

/* Adds two cells: a name, and its formatted value. */
void columns_pair(struct columns *columns, const char *name, const char *format,
                  ...) PRINTF_LIKE(3, 4);

/* Appends the lines. If they are too long, the widest columns are truncated
 * first; such a cell ends with "..". Errors are those of the buffers. */
void columns_print(struct columns *columns, struct buf *text);

/* Appends words on lines with `indent` leading blanks, wrapped at the width. */
void columns_wrap(struct buf *text, struct bytes words, size_t indent);

#endif
