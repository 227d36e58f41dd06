/* SPDX-License-Identifier: Apache-2.0
 * The modules of servers in `quorate top`. */
#include "cli/commands/top.h"
#include "cli/output/columns.h"
#include "etf/term.h"

enum { ROWS_MAX = 128 };

static const char *const titles[] = {"MODULE",         "AWAKE",  "ASLEEP",
                                     "CALLS/S",        "ERRORS", "P99",
                                     "FAILING TIMERS", "WORK"};

enum { COLUMNS = sizeof(titles) / sizeof(titles[0]) };

static double rate_of(struct bytes row)
{
    return term_double(term_get(row, "calls_per_second"));
}

static bool comes_before(struct bytes a, struct bytes b)
{
    bool is_raising = term_get_bool(a, "keeps_raising");

    return is_raising == term_get_bool(b, "keeps_raising")
               ? rate_of(a) > rate_of(b)
               : is_raising;
}

static void put_count(struct columns *columns, struct bytes row,
                      const char *key)
{
    buf_printf(&columns->text, "%llu",
               (unsigned long long)term_get_u64(row, key));
    columns_end_cell(columns);
}

/* A dash for 0. */
static void put_measure(struct columns *columns, double value, const char *unit)
{
    if (value > 0) {
        buf_printf(&columns->text, "%.1f%s", value, unit);
    } else {
        buf_put_u8(&columns->text, '-');
    }
    columns_end_cell(columns);
}

static void put_row(struct columns *columns, struct bytes row)
{
    double calls = term_double(term_get(row, "calls"));
    double errors = term_double(term_get(row, "errors"));

    buf_put_bytes(&columns->text, term_get_binary(row, "module"));
    columns_end_cell(columns);
    put_count(columns, row, "awake");
    put_count(columns, row, "asleep");
    put_measure(columns, rate_of(row), "");
    put_measure(columns, calls > 0 ? 100 * errors / calls : 0, "%");
    put_measure(columns, term_double(term_get(row, "p99_us")) / 1000, " ms");
    put_count(columns, row, "timers_failing");
    put_count(columns, row, "waiting_work");
}

void top_put_servers(const struct top_page *page, size_t lines_max,
                     struct buf *text)
{
    struct term_iterator each = term_elements(page->answers[TOP_SERVERS]);
    struct bytes rows[ROWS_MAX];
    struct columns columns;
    size_t count = 0;
    size_t shown = 0;

    while (count < ROWS_MAX && term_next(&each)) {
        size_t at = count++;

        for (; at > 0 && comes_before(each.value, rows[at - 1]); at--) {
            rows[at] = rows[at - 1];
        }
        rows[at] = each.value;
    }
    /* The titles and the end take one line each. */
    if (count == 0 || lines_max < 3) {
        return;
    }
    columns_init(&columns, COLUMNS);
    columns.line_width = page->width;
    for (size_t i = 0; i < COLUMNS; i++) {
        columns_put(&columns, titles[i]);
    }
    for (; shown < count && shown < lines_max - 2; shown++) {
        put_row(&columns, rows[shown]);
    }
    columns_print(&columns, text);
    columns_close(&columns);
    if (shown < count) {
        buf_printf(text, "%zu more module%s", count - shown,
                   count - shown == 1 ? "" : "s");
    }
    buf_put_u8(text, '\n');
}
