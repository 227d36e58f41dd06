/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/output/cells.h"

#include "base/err.h"
#include "etf/term.h"
#include "settings/timestamp.h"

#include "json/json.h"
#include <inttypes.h>

/* Shorter silence isn't shown, since it is normal between renewals. */
enum { SILENT_MS_MIN = 2000 };

void cells_fail(struct buf *text, int rv)
{
    text->error = text->error != 0 ? text->error : rv;
}

/* In cells_fill() a path ends with a brace. */
struct bytes cell_get(struct bytes row, const char *path)
{
    for (size_t size; (size = strcspn(path, ".}")) > 0;) {
        if (!term_find_named(row, bytes_of(path, size), &row)) {
            return bytes_of("", 0);
        }
        path += size + (path[size] == '.');
    }
    return row;
}

void cell_plain(struct buf *text, struct bytes row, const char *path)
{
    struct etf_reader reader = etf_reader_of(cell_get(row, path));

    if (etf_take_atom(&reader, "undefined") ||
        json_put_plain(text, &reader) != 0) {
        buf_put_u8(text, '-');
    }
}

void cell_json(struct buf *text, struct bytes row, const char *path)
{
    struct bytes value = cell_get(row, path);

    if (value.size == 0) {
        buf_put_u8(text, '-');
    } else {
        cells_fail(text, json_put_term(text, value));
    }
}

void cell_value(struct buf *text, struct bytes row, const char *path)
{
    struct bytes value = cell_get(row, path);
    struct etf_reader reader = etf_reader_of(
        term_has_type(value, ETF_TUPLE) ? term_at(value, 0) : value);

    if (term_is(value, "undefined")) {
        buf_put_u8(text, '-');
    } else if (term_is(value, "true") || term_is(value, "false")) {
        buf_printf(text, term_is(value, "true") ? "yes" : "no");
    } else if (json_put_plain(text, &reader) != 0) {
        cell_json(text, value, "");
    }
}

void cell_count(struct buf *text, struct bytes row, const char *path)
{
    buf_printf(text, "%" PRIu64, term_u64(cell_get(row, path)));
}

void cell_nonzero(struct buf *text, struct bytes row, const char *path)
{
    uint64_t number = term_u64(cell_get(row, path));

    buf_printf(text, number == 0 ? "-" : "%" PRIu64, number);
}

void cell_names(struct buf *text, struct bytes row, const char *path)
{
    size_t count = 0;

    TERM_FOREACH (name, cell_get(row, path)) {
        buf_printf(text, "%s", count++ > 0 ? " " : "");
        cell_plain(text, name, "");
    }
    buf_printf(text, "%s", count == 0 ? "-" : "");
}

/* A second has `per_s` units. What is no time is shown as it is. */
static void put_time(struct buf *text, struct bytes value, uint64_t per_s)
{
    int64_t seconds = (int64_t)(term_u64(value) / per_s);
    const struct timestamp time = timestamp_text(seconds, TIMESTAMP_S);

    if (term_has_type(value, ETF_INTEGER) && seconds >= 0 &&
        time.text[0] != '\0') {
        buf_printf(text, "%s", time.text);
    } else {
        cell_value(text, value, "");
    }
}

void cell_time_s(struct buf *text, struct bytes row, const char *path)
{
    put_time(text, cell_get(row, path), 1);
}

void cell_time_ms(struct buf *text, struct bytes row, const char *path)
{
    put_time(text, cell_get(row, path), 1000);
}

/* An unknown silence is not a number, and becomes a dash, too. */
void cell_silence(struct buf *text, struct bytes row, const char *path)
{
    uint64_t ms = term_u64(cell_get(row, path));

    buf_printf(text, ms < SILENT_MS_MIN ? "-" : "%" PRIu64 " s", ms / 1000);
}

void cells_fill(struct buf *text, struct bytes map, const char *form)
{
    while (*form != '\0') {
        size_t size =
            *form == '{' ? strcspn(form, "}") + 1 : strcspn(form, "{");

        if (*form != '{') {
            buf_put(text, form, size);
        } else if (form[1] == '#') {
            cell_count(text, map, form + 2);
        } else {
            cell_plain(text, map, form + 1);
        }
        form += size;
    }
}
