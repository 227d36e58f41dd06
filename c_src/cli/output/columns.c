/* SPDX-License-Identifier: Apache-2.0
 * Aligns cells. Each character counts as one column, even if it is wider. */
#include "cli/output/columns.h"

#include "base/ensure.h"
#include "settings/text.h"

#include <stdarg.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum {
    GAP = 2,               /* blanks between two columns */
    VALUE_SIZE_MAX = 8192, /* of columns_pair(): enough for a path */
    WIDTH_MIN = 8,         /* narrower columns are not truncated */
};

static size_t width_of_terminal(void)
{
    struct winsize size = {0};

    if (isatty(STDOUT_FILENO) == 0) {
        return 0;
    }
    return ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0 && size.ws_col > 0
               ? size.ws_col
               : COLUMNS_WIDTH;
}

void columns_init(struct columns *columns, size_t count)
{
    ensure(count > 0 && count <= COLUMNS_MAX);
    *columns =
        (struct columns){.count = count, .line_width = width_of_terminal()};
    buf_init(&columns->text, COLUMNS_SIZE_MAX);
    buf_init(&columns->ends, COLUMNS_SIZE_MAX);
}

void columns_close(struct columns *columns)
{
    buf_close(&columns->text);
    buf_close(&columns->ends);
}

void columns_end_cell(struct columns *columns)
{
    buf_put_u32(&columns->ends, (uint32_t)columns->text.size);
}

void columns_put(struct columns *columns, const char *cell)
{
    buf_put_bytes(&columns->text, bytes_of_string(cell));
    columns_end_cell(columns);
}

void columns_pair(struct columns *columns, const char *name, const char *format,
                  ...)
{
    char value[VALUE_SIZE_MAX];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(value, sizeof(value), format, args);
    va_end(args);
    columns_put(columns, name);
    columns_put(columns, value);
}

static size_t width_of(struct bytes cell)
{
    size_t width = 0;
    uint32_t character;

    while (cell.size > 0) {
        size_t size = text_first_character(cell, &character);

        cell = bytes_of(cell.data + size, cell.size - size);
        width++;
    }
    return width;
}

/* Returns the next cell. `ends` and *begin move on. */
static bool next_cell(const struct columns *columns, struct cursor *ends,
                      size_t *begin, struct bytes *ret_cell)
{
    uint32_t end;

    if (cursor_u32(ends, &end) != 0) {
        return false;
    }
    *ret_cell = bytes_of(columns->text.data + *begin, end - *begin);
    *begin = end;
    return true;
}

static void find_widths(const struct columns *columns, size_t *widths)
{
    struct cursor ends = cursor_of(buf_bytes(&columns->ends));
    struct bytes cell;
    size_t begin = 0;
    size_t total = GAP * (columns->count - 1);

    for (size_t i = 0; next_cell(columns, &ends, &begin, &cell);
         i = (i + 1) % columns->count) {
        size_t width = width_of(cell);

        widths[i] = width > widths[i] ? width : widths[i];
    }
    for (size_t i = 0; i < columns->count; i++) {
        total += widths[i];
    }
    while (columns->line_width != 0 && total > columns->line_width) {
        size_t widest = 0;

        for (size_t i = 1; i < columns->count; i++) {
            widest = widths[i] > widths[widest] ? i : widest;
        }
        if (widths[widest] <= WIDTH_MIN) {
            return;
        }
        widths[widest]--;
        total--;
    }
}

/* Appends at most `width` characters of a cell. */
static void put_cell(struct buf *text, struct bytes cell, size_t width)
{
    bool is_cut = width_of(cell) > width;
    size_t left = is_cut ? width - 2 : width;

    for (; cell.size > 0 && left > 0; left--) {
        uint32_t character;
        size_t size = text_first_character(cell, &character);

        buf_put_bytes(text, text_is_printable(character)
                                ? bytes_of(cell.data, size)
                                : bytes_of_string("?"));
        cell = bytes_of(cell.data + size, cell.size - size);
    }
    if (is_cut) {
        buf_printf(text, "..");
    }
}

void columns_print(struct columns *columns, struct buf *text)
{
    struct cursor ends = cursor_of(buf_bytes(&columns->ends));
    size_t *widths = columns->widths;
    struct bytes cell;
    size_t begin = 0;

    if (buf_error(&columns->text) != 0 || buf_error(&columns->ends) != 0) {
        text->error = buf_error(&columns->text) != 0
                          ? buf_error(&columns->text)
                          : buf_error(&columns->ends);
        return;
    }
    find_widths(columns, widths);
    for (size_t i = 0; next_cell(columns, &ends, &begin, &cell);
         i = (i + 1) % columns->count) {
        size_t width = width_of(cell);

        put_cell(text, cell, widths[i]);
        if (i + 1 == columns->count) {
            buf_put_u8(text, '\n');
            continue;
        }
        for (; width < widths[i]; width++) {
            buf_put_u8(text, ' ');
        }
        buf_printf(text, "%*s", (int)GAP, "");
    }
}

void columns_wrap(struct buf *text, struct bytes words, size_t indent)
{
    size_t column = 0;

    while (words.size > 0) {
        const uint8_t *blank = memchr(words.data, ' ', words.size);
        size_t size = blank == NULL ? words.size : (size_t)(blank - words.data);

        if (column == 0 || column + 1 + size > COLUMNS_WIDTH) {
            buf_printf(text, "%s%*s", column == 0 ? "" : "\n", (int)indent, "");
            column = indent;
        } else {
            buf_put_u8(text, ' ');
            column++;
        }
        buf_put(text, words.data, size);
        column += size;
        size += blank != NULL;
        words = bytes_of(words.data + size, words.size - size);
    }
    buf_put_u8(text, '\n');
}
