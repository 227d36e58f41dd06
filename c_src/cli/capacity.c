/* SPDX-License-Identifier: Apache-2.0
 * `quorate capacity`: when resources will be full, and whether the sandboxes
 * would fit without a worker or a zone. */
#include "base/err.h"
#include "capacity/trends.h"
#include "cli/columns.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "etf/reader.h"

#include "json/json.h"
#include <math.h>

typedef int row_fn(struct columns *columns, struct bytes row);

/* A reader that has nothing if the key is missing. */
static struct etf_reader field_of(struct bytes row, const char *key)
{
    struct bytes value;

    return etf_reader_of(
        fields_find(row, key, &value) == 0 ? value : bytes_of(NULL, 0));
}

static bool field_is(struct bytes row, const char *key, const char *atom)
{
    struct etf_reader reader = field_of(row, key);

    return etf_take_atom(&reader, atom);
}

static int put_plain(struct columns *columns, struct bytes row, const char *key)
{
    struct etf_reader reader = field_of(row, key);
    int rv = 0;

    if (etf_take_atom(&reader, "undefined")) {
        buf_put_u8(&columns->text, '-');
    } else {
        rv = json_put_plain(&columns->text, &reader);
    }
    columns_end_cell(columns);
    return rv;
}

/* --- Resources ------------------------------------------------------------ */

static void put_size(struct buf *text, double bytes)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB"};
    size_t unit = 0;

    for (; fabs(bytes) >= 1000 && unit < 4; unit++) {
        bytes /= 1024;
    }
    buf_printf(text, "%.*f %s", unit > 0 && fabs(bytes) < 100 ? 1 : 0, bytes,
               units[unit]);
}

static void put_amount(struct columns *columns, struct bytes row,
                       const char *key)
{
    struct etf_reader reader = field_of(row, key);
    struct buf *text = &columns->text;
    int64_t amount;

    if (etf_read_i64(&reader, &amount) != 0) {
        buf_put_u8(text, '-');
    } else if (field_is(row, "resource", "disk") ||
               field_is(row, "resource", "states")) {
        put_size(text, (double)amount);
    } else if (field_is(row, "resource", "memory")) {
        put_size(text, (double)amount * 1024 * 1024);
    } else if (field_is(row, "resource", "cpu")) {
        buf_printf(text, "%.1f cores", (double)amount / 1000);
    } else {
        buf_printf(text, "%lld", (long long)amount);
    }
    columns_end_cell(columns);
}

static int put_resource(struct columns *columns, struct bytes row)
{
    int rv = put_plain(columns, row, "resource");

    rv = rv != 0 ? rv : put_plain(columns, row, "member");
    put_amount(columns, row, "used");
    put_amount(columns, row, "limit");
    put_amount(columns, row, "growth_per_day");
    if (field_is(row, "limit", "undefined")) {
        buf_printf(&columns->text, "no limit");
    } else if (field_is(row, "trend", "unknown")) {
        buf_printf(&columns->text, "too little data");
    } else if (field_is(row, "trend", "steady")) {
        buf_printf(&columns->text, "not growing");
    } else if (field_is(row, "full_in_ms", "undefined")) {
        buf_printf(&columns->text, "over a year");
    } else {
        trends_put_time(&columns->text,
                        fields_number(row, "full_in_ms") / 1000);
    }
    columns_end_cell(columns);
    return rv;
}

/* --- Failovers ------------------------------------------------------------ */

static int put_outcome(struct columns *columns, struct bytes row)
{
    static const char *const counts[] = {"sandboxes", "no_capacity",
                                         "no_worker", "unchecked"};
    int rv = put_plain(columns, row, "without");

    rv = rv != 0 ? rv : put_plain(columns, row, "name");
    columns_put(columns, fields_is_true(row, "fits") ? "yes" : "no");
    for (size_t i = 0; rv == 0 && i < sizeof(counts) / sizeof(counts[0]); i++) {
        rv = put_plain(columns, row, counts[i]);
    }
    return rv;
}

/* Appends the list under a key as a table, unless it is empty. `titles` ends
 * with NULL. */
static int put_table(struct buf *text, struct bytes answer, const char *key,
                     const char *const *titles, row_fn *put_row)
{
    struct etf_reader reader = field_of(answer, key);
    struct columns columns;
    struct etf_list list;
    bool has_more = false;
    size_t count = 0;
    int rv = etf_list_begin(&reader, &list);

    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    if (rv != 0 || !has_more) {
        return rv;
    }
    while (titles[count] != NULL) {
        count++;
    }
    columns_init(&columns, count);
    for (size_t i = 0; i < count; i++) {
        columns_put(&columns, titles[i]);
    }
    while (rv == 0 && has_more) {
        struct bytes row = bytes_of(NULL, 0);

        rv = etf_read_raw(&list.element, &row);
        rv = rv != 0 ? rv : put_row(&columns, row);
        rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    }
    if (rv == 0) {
        buf_printf(text, "%s", text->size > 0 ? "\n" : "");
        columns_print(&columns, text);
    }
    columns_close(&columns);
    return rv != 0 ? rv : buf_error(text);
}

static int describe(struct buf *text, struct bytes answer)
{
    static const char *const resources[] = {
        "RESOURCE", "MEMBER", "USED", "LIMIT", "PER_DAY", "FULL_IN", NULL};
    static const char *const outcomes[] = {
        "WITHOUT",     "NAME",      "FITS",      "SANDBOXES",
        "NO_CAPACITY", "NO_WORKER", "UNCHECKED", NULL};
    int rv = put_table(text, answer, "resources", resources, put_resource);

    return rv != 0 ? rv
                   : put_table(text, answer, "failover", outcomes, put_outcome);
}

const struct question capacity_question = {
    .module = "quorate",
    .function = "capacity",
    .name = "capacity",
    .describe = describe,
};
