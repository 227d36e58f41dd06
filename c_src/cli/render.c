/* SPDX-License-Identifier: Apache-2.0
 * Prints a member's answer, with the columns of the question. */
#include "cli/render.h"

#include "base/ensure.h"
#include "base/err.h"
#include "cli/columns.h"
#include "cli/fields.h"
#include "etf/reader.h"

#include "json/json.h"
#include <string.h>
#include <time.h>

/* Shorter silence isn't shown, since it is normal between renewals. */
enum { SILENT_MS_MIN = 2000 };

/* --- Tables --------------------------------------------------------------- */

static int find_inner(struct bytes map, const char *key, const char *inner,
                      struct bytes *ret_value)
{
    int rv = fields_find(map, key, ret_value);

    return rv == 0 && inner != NULL ? fields_find(*ret_value, inner, ret_value)
                                    : rv;
}

/* Appends a value as readable text: yes and no; a dash for `undefined`; JSON
 * for other containers. */
static int put_value(struct buf *text, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t arity;
    bool boolean;
    int rv;

    if (etf_take_atom(&reader, "undefined")) {
        buf_printf(text, "-");
        return 0;
    }
    if (etf_read_bool(&reader, &boolean) == 0) {
        buf_printf(text, boolean ? "yes" : "no");
        return 0;
    }
    if (etf_read_tuple(&reader, &arity) == 0 && arity == 0) {
        return ERR_MALFORMED;
    }
    rv = json_put_plain(text, &reader);
    return rv == ERR_BADARG ? json_put_term(text, raw) : rv;
}

/* Appends the silence of a node. A short silence is normal, and an unknown one
 * is not a number; both become a dash. */
static int put_silence(struct buf *text, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint64_t silent_ms;

    if (etf_read_u64(&reader, &silent_ms) != 0 || silent_ms < SILENT_MS_MIN) {
        buf_printf(text, "-");
    } else {
        buf_printf(text, "%llu s", (unsigned long long)silent_ms / 1000);
    }
    return 0;
}

/* Appends Unix time, in units of which a second has `per_s`, in UTC. */
static int put_time(struct buf *text, struct bytes raw, uint64_t per_s)
{
    struct etf_reader reader = etf_reader_of(raw);
    char formatted[sizeof("2026-03-01T12:00:00Z")];
    uint64_t units = 0;
    int rv = etf_read_u64(&reader, &units);
    time_t seconds = (time_t)(units / per_s);
    struct tm utc;

    if (rv != 0 || gmtime_r(&seconds, &utc) == NULL ||
        strftime(formatted, sizeof(formatted), "%Y-%m-%dT%H:%M:%SZ", &utc) ==
            0) {
        return put_value(text, raw);
    }
    buf_printf(text, "%s", formatted);
    return 0;
}

/* Appends a map as `quorate worker label` takes it: "rack=7,zone=a". */
static int put_labels(struct buf *text, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    int rv = etf_read_map(&reader, &pairs);

    if (pairs == 0) {
        buf_put_u8(text, '-');
    }
    for (; rv == 0 && pairs > 0; pairs--) {
        rv = json_put_plain(text, &reader);
        buf_put_u8(text, '=');
        rv = rv != 0 ? rv : json_put_plain(text, &reader);
        buf_printf(text, pairs > 1 ? "," : "");
    }
    return rv;
}

static int put_cell(struct columns *columns, const struct ask_column *column,
                    struct bytes map)
{
    struct bytes value;
    int rv = find_inner(map, column->key, column->inner, &value);

    if (rv == 0 && strcmp(column->key, "silent_ms") == 0) {
        rv = put_silence(&columns->text, value);
    } else if (rv == 0 && strcmp(column->key, "last") == 0) {
        rv = put_time(&columns->text, value, 1000);
    } else if (rv == 0 && strcmp(column->key, "expires") == 0) {
        rv = put_time(&columns->text, value, 1);
    } else if (rv == 0 && strcmp(column->key, "labels") == 0) {
        rv = put_labels(&columns->text, value);
    } else if (rv == 0) {
        rv = put_value(&columns->text, value);
    }
    if (rv == 0 && column->of != NULL) {
        rv = find_inner(map, column->of, column->inner, &value);
        buf_put_u8(&columns->text, '/');
        rv = rv != 0 ? rv : put_value(&columns->text, value);
    }
    if (rv == ERR_NOT_FOUND) {
        /* Members of other versions may not have the key. */
        buf_put_u8(&columns->text, '-');
        rv = 0;
    }
    columns_end_cell(columns);
    return rv;
}

static int put_rows(struct columns *columns, const struct question *question,
                    struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct etf_list list;
    bool has_more = false;
    int rv;

    for (size_t i = 0; i < question->column_count; i++) {
        columns_put(columns, question->columns[i].title);
    }
    rv = etf_list_begin(&reader, &list);
    rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    while (rv == 0 && has_more) {
        struct bytes row = bytes_of(NULL, 0);

        rv = etf_read_raw(&list.element, &row);
        for (size_t i = 0; rv == 0 && i < question->column_count; i++) {
            rv = put_cell(columns, &question->columns[i], row);
        }
        rv = rv != 0 ? rv : etf_list_next(&list, &has_more);
    }
    return rv;
}

static int put_pair(struct columns *columns, struct bytes outer,
                    struct bytes key, struct bytes value)
{
    struct etf_reader reader = etf_reader_of(outer);
    int rv = 0;

    if (outer.size > 0) {
        rv = json_put_plain(&columns->text, &reader);
        buf_put_u8(&columns->text, '.');
    }
    reader = etf_reader_of(key);
    rv = rv != 0 ? rv : json_put_plain(&columns->text, &reader);
    columns_end_cell(columns);
    rv = rv != 0 ? rv : put_value(&columns->text, value);
    columns_end_cell(columns);
    return rv;
}

/* A cell shows only `failed` of {failed, Reason}; this adds a line for the
 * reason. */
static int put_reason(struct columns *columns, struct bytes value)
{
    struct etf_reader reader = etf_reader_of(value);
    struct bytes reason;
    int rv;

    if (etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "failed") ||
        etf_read_raw(&reader, &reason) != 0) {
        return 0;
    }
    columns_put(columns, "reason");
    rv = json_put_term(&columns->text, reason);
    columns_end_cell(columns);
    return rv;
}

static int put_inner_pairs(struct columns *columns, struct bytes outer,
                           struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    int rv = etf_read_map(&reader, &pairs);

    for (; rv == 0 && pairs > 0; pairs--) {
        struct bytes key;
        struct bytes value;

        rv = etf_read_raw(&reader, &key);
        rv = rv != 0 ? rv : etf_read_raw(&reader, &value);
        rv = rv != 0 ? rv : put_pair(columns, outer, key, value);
    }
    return rv;
}

/* Appends a line for each key of a map. Keys of inner maps become
 * "outer.key". */
static int put_pairs(struct columns *columns, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    uint32_t pairs = 0;
    int rv = etf_read_map(&reader, &pairs);

    for (; rv == 0 && pairs > 0; pairs--) {
        enum etf_type type = ETF_NIL;
        struct bytes key;
        struct bytes value;

        rv = etf_read_raw(&reader, &key);
        rv = rv != 0 ? rv : etf_read_raw(&reader, &value);
        rv = rv != 0 ? rv : etf_type_of(value, &type);
        if (rv == 0 && type == ETF_MAP) {
            rv = put_inner_pairs(columns, key, value);
        } else if (rv == 0) {
            rv = put_pair(columns, bytes_of(NULL, 0), key, value);
            rv = rv != 0 ? rv : put_reason(columns, value);
        }
    }
    return rv;
}

static int render_table(struct buf *text, const struct question *question,
                        struct bytes raw)
{
    bool is_map = question->columns == NULL;
    struct columns columns;
    int rv;

    columns_init(&columns, is_map ? 2 : question->column_count);
    rv = is_map ? put_pairs(&columns, raw) : put_rows(&columns, question, raw);
    if (rv == 0) {
        columns_print(&columns, text);
        rv = buf_error(text);
    }
    columns_close(&columns);
    return rv;
}

/* --- JSON ----------------------------------------------------------------- */

static bool is_awaited(const struct question *question, enum etf_type type)
{
    return question->columns == NULL
               ? type == ETF_MAP
               : type == ETF_LIST || type == ETF_NIL || type == ETF_STRING;
}

/* Writes a map with its keys beside the schema, or a list under the answer's
 * name. */
static int render_json(struct buf *text, const struct question *question,
                       struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    enum etf_type type = ETF_NIL;
    size_t begin;
    int rv = etf_peek(&reader, &type);

    if (rv != 0 || !is_awaited(question, type)) {
        return ERR_MALFORMED;
    }
    buf_printf(text, "{\"schema\":\"quorate.%s/1\",", question->name);
    if (type == ETF_MAP) {
        begin = text->size;
        rv = json_put_term(text, raw);
        if (rv == 0) {
            /* Removes the map's own brace, since the object has begun
             * already. */
            ensure(text->size > begin);
            memmove(text->data + begin, text->data + begin + 1,
                    text->size - begin - 1);
            text->size--;
        }
    } else {
        buf_printf(text, "\"%s\":", question->name);
        rv = json_put_term(text, raw);
        buf_put_u8(text, '}');
    }
    buf_put_u8(text, '\n');
    return rv != 0 ? rv : buf_error(text);
}

int render(struct buf *text, const struct question *question,
           enum options_output output, struct bytes raw)
{
    int rv;

    if (question->render != NULL) {
        return question->render(text, output, raw);
    }
    ensure(question->name != NULL);
    if (output == OPTIONS_JSON) {
        rv = render_json(text, question, raw);
    } else if (question->describe != NULL) {
        rv = question->describe(text, raw);
    } else {
        rv = render_table(text, question, raw);
    }
    return rv == ERR_NOMEM || rv == ERR_LIMIT || rv == 0 ? rv : ERR_MALFORMED;
}

int render_nothing(struct buf *text, enum options_output output,
                   struct bytes answer)
{
    (void)text;
    (void)output;
    (void)answer;
    return 0;
}
