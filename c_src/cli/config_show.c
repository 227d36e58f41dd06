/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/config_show.h"

#include "base/err.h"
#include "cli/columns.h"
#include "cli/fields.h"
#include "cli/member.h"
#include "cli/render.h"
#include "cli/tables.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "settings/text.h"

#include "json/json.h"
#include <inttypes.h>
#include <stdio.h>
#include <time.h>

enum { OUTPUT_SIZE_MAX = 256 * 1024 * 1024 }; /* bytes */

/* A column of a table. Values are shown as JSON, so that their types show. */
struct column {
    const char *title; /* NULL: the end */
    const char *key;
    enum { PLAIN, VALUE, TIME, NAMES } kind;
};

static const struct column list_columns[] = {{"KEY", "key", PLAIN},
                                             {"LABEL", "label", PLAIN},
                                             {"REVISION", "revision", PLAIN},
                                             {"VALUE", "value", VALUE},
                                             {0}};
static const struct column history_columns[] = {{"REVISION", "revision", PLAIN},
                                                {"TIME (UTC)", "time_ms", TIME},
                                                {"ACTION", "action", PLAIN},
                                                {"KEYS", "keys", NAMES},
                                                {0}};
static const struct column diff_columns[] = {{"KEY", "key", PLAIN},
                                             {"LABEL", "label", PLAIN},
                                             {"OLD", "old", VALUE},
                                             {"NEW", "new", VALUE},
                                             {0}};
static const struct column worker_columns[] = {{"WORKER", "worker", PLAIN},
                                               {"STATUS", "status", PLAIN},
                                               {"REVISION", "revision", PLAIN},
                                               {0}};
static const struct column reason_columns[] = {{"WORKER", "worker", PLAIN},
                                               {"MODULE", "module", PLAIN},
                                               {"REASON", "reason", VALUE},
                                               {0}};

/* Returns the raw value of a key; empty if there is none. */
static struct bytes field(struct bytes map, const char *key)
{
    struct bytes raw;

    return fields_find(map, key, &raw) == 0 ? raw : bytes_of(NULL, 0);
}

/* Iterates over a raw list. */
struct rows {
    struct etf_reader reader;
    struct etf_list list;
    bool is_list;
};

static void rows_begin(struct rows *rows, struct bytes raw)
{
    rows->reader = etf_reader_of(raw);
    rows->is_list = etf_list_begin(&rows->reader, &rows->list) == 0;
}

static bool rows_next(struct rows *rows, struct bytes *ret_row)
{
    bool has_more = false;

    return rows->is_list && etf_list_next(&rows->list, &has_more) == 0 &&
           has_more && etf_read_raw(&rows->list.element, ret_row) == 0;
}

static bool has_rows(struct bytes raw)
{
    struct rows rows;
    struct bytes row;

    rows_begin(&rows, raw);
    return rows_next(&rows, &row);
}

/* --- Tables --------------------------------------------------------------- */

static void put_json(struct buf *text, struct bytes raw)
{
    if (json_put_term(text, raw) != 0) {
        buf_put_u8(text, '?');
    }
}

static void put_plain(struct buf *text, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);

    if (etf_take_atom(&reader, "undefined") ||
        json_put_plain(text, &reader) != 0) {
        buf_put_u8(text, '-');
    }
}

static void put_names(struct buf *text, struct bytes raw)
{
    const char *separator = "";
    struct rows names;
    struct bytes name;

    rows_begin(&names, raw);
    while (rows_next(&names, &name)) {
        buf_printf(text, "%s", separator);
        put_plain(text, name);
        separator = " ";
    }
    buf_printf(text, separator[0] == '\0' ? "-" : "");
}

static void put_time(struct buf *text, uint64_t time_ms)
{
    time_t seconds = (time_t)(time_ms / 1000);
    struct tm parts;
    char line[64];

    if (gmtime_r(&seconds, &parts) != NULL &&
        strftime(line, sizeof(line), "%Y-%m-%d %H:%M:%SZ", &parts) > 0) {
        buf_printf(text, "%s", line);
    }
}

static void put_cell(struct buf *text, const struct column *column,
                     struct bytes row)
{
    struct bytes raw = field(row, column->key);

    if (column->kind == TIME) {
        put_time(text, fields_number(row, column->key));
    } else if (column->kind == NAMES) {
        put_names(text, raw);
    } else if (column->kind == PLAIN) {
        put_plain(text, raw);
    } else if (raw.size > 0) {
        put_json(text, raw);
    } else {
        buf_printf(text, fields_is_true(row, "hidden") ? "(hidden)" : "-");
    }
}

static void put_table(struct buf *text, const struct column *list,
                      struct bytes raw)
{
    struct columns columns;
    struct rows rows;
    struct bytes row;
    size_t count = 0;

    while (list[count].title != NULL) {
        count++;
    }
    columns_init(&columns, count);
    for (size_t i = 0; i < count; i++) {
        columns_put(&columns, list[i].title);
    }
    rows_begin(&rows, raw);
    while (rows_next(&rows, &row)) {
        for (size_t i = 0; i < count; i++) {
            put_cell(&columns.text, &list[i], row);
            columns_end_cell(&columns);
        }
    }
    columns_print(&columns, text);
    columns_close(&columns);
}

/* --- Answers -------------------------------------------------------------- */

static bool is_one_line(struct bytes text)
{
    while (text.size > 0) {
        uint32_t character;
        size_t size = text_first_character(text, &character);

        if (character == TEXT_NO_CHARACTER || !text_is_printable(character)) {
            return false;
        }
        text = bytes_of(text.data + size, text.size - size);
    }
    return true;
}

/* A text has no quotes here, so that scripts can use it. */
static void put_value(struct buf *text, struct bytes raw)
{
    struct etf_reader reader = etf_reader_of(raw);
    struct bytes string;

    if (raw.size == 0) {
        buf_printf(text, "(not set)");
    } else if ((etf_read_binary(&reader, &string) == 0 ||
                (!etf_take_atom(&reader, "undefined") &&
                 etf_read_atom(&reader, &string) == 0)) &&
               is_one_line(string)) {
        buf_put_bytes(text, string);
    } else {
        put_json(text, raw);
    }
    buf_put_u8(text, '\n');
}

static void put_reasons(struct buf *text, struct bytes answer)
{
    if (has_rows(field(answer, "reasons"))) {
        buf_put_u8(text, '\n');
        put_table(text, reason_columns, field(answer, "reasons"));
    }
}

static void put_outcome(struct buf *text, struct bytes answer)
{
    static const char *const lists[] = {"applied", "refused", "silent"};
    struct columns columns;

    columns_init(&columns, 2);
    columns_put(&columns, "revision");
    buf_printf(&columns.text, "%" PRIu64 "%s",
               fields_number(answer, "revision"),
               fields_is_true(answer, "changed") ? "" : " (unchanged)");
    columns_end_cell(&columns);
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        columns_put(&columns, lists[i]);
        put_names(&columns.text, field(answer, lists[i]));
        columns_end_cell(&columns);
    }
    columns_print(&columns, text);
    columns_close(&columns);
    put_reasons(text, answer);
}

static void put_for_people(struct buf *text, enum options_command command,
                           struct bytes answer)
{
    if (command == OPTIONS_CONFIG_GET || command == OPTIONS_CONFIG_WATCH) {
        put_value(text, field(answer, "value"));
    } else if (command == OPTIONS_CONFIG_LIST) {
        put_table(text, list_columns, field(answer, "keys"));
    } else if (command == OPTIONS_CONFIG_HISTORY) {
        put_table(text, history_columns, answer);
    } else if (command == OPTIONS_CONFIG_DIFF) {
        put_table(text, diff_columns, answer);
    } else if (command == OPTIONS_CONFIG_STATUS) {
        buf_printf(
            text,
            "revision %" PRIu64 ", %" PRIu64 " values, %" PRIu64 " bytes\n\n",
            fields_number(answer, "revision"), fields_number(answer, "keys"),
            fields_number(answer, "size"));
        put_table(text, worker_columns, field(answer, "workers"));
        put_reasons(text, answer);
    } else {
        put_outcome(text, answer);
    }
}

/* Returns whether the answer names a worker that lacks the revision. */
static bool has_laggard(struct bytes answer)
{
    struct rows workers;
    struct bytes worker;

    rows_begin(&workers, field(answer, "workers"));
    while (rows_next(&workers, &worker)) {
        struct etf_reader status = etf_reader_of(field(worker, "status"));

        if (!etf_take_atom(&status, "applied")) {
            return true;
        }
    }
    return has_rows(field(answer, "refused")) ||
           has_rows(field(answer, "silent"));
}

static enum cli_exit print(const struct options *options, struct bytes answer)
{
    struct buf text;
    int rv = 0;

    buf_init(&text, OUTPUT_SIZE_MAX);
    if (options->output == OPTIONS_JSON) {
        rv = render(&text, cli_command(options->command)->question,
                    OPTIONS_JSON, answer);
    } else {
        put_for_people(&text, options->command, answer);
    }
    if (rv != 0 || buf_error(&text) != 0) {
        (void)fprintf(stderr, "quorate: the answer of %s is not understood\n",
                      options->target.name);
        rv = ERR_MALFORMED;
    } else if (fwrite(text.data, 1, text.size, stdout) != text.size ||
               fflush(stdout) != 0) {
        rv = ERR_IO; /* closed pipe: nobody reads the output */
    }
    buf_close(&text);
    if (rv != 0) {
        return CLI_EXIT_SOFTWARE;
    }
    return has_laggard(answer) ? CLI_EXIT_WARNING : CLI_EXIT_OK;
}

/* --- Errors --------------------------------------------------------------- */

/* The detail of the error follows the text. */
static const struct {
    const char *reason;
    enum cli_exit exit;
    const char *text;
} errors[] = {
    {"not_found", CLI_EXIT_DATAERR, "this key is not set"},
    {"refused", CLI_EXIT_DATAERR,
     "nothing was changed, because a validation refused the values; correct "
     "them, or give --force"},
    {"stale_revision", CLI_EXIT_TEMPFAIL,
     "nothing was changed, because the revision is not the expected one, but"},
    {"unknown_revision", CLI_EXIT_DATAERR,
     "`quorate config history` doesn't have the revision"},
    {"too_large", CLI_EXIT_DATAERR,
     "nothing was changed; the limits are 64 KiB for a value, and 512 KiB and "
     "4,096 keys in all, and are exceeded by"},
    {"duplicate_key", CLI_EXIT_DATAERR, "a key is given twice:"},
    {"invalid_setting", CLI_EXIT_DATAERR, "nothing was changed:"},
    {"sync_failed", CLI_EXIT_WARNING,
     "see `quorate config status`; the revision is not applied on"},
    {"timeout", CLI_EXIT_TEMPFAIL,
     "no answer in time; `quorate config history` shows whether a change was "
     "made"},
    {"busy", CLI_EXIT_TEMPFAIL,
     "nothing was changed, because the cluster is overloaded, is merging, or "
     "is stopped for a final backup"},
};

/* `reason` is Atom or {Atom, Detail}. Returns false for other reasons. */
static bool put_known(struct buf *text, struct etf_reader reason,
                      enum cli_exit *ret_exit)
{
    struct bytes detail = bytes_of(NULL, 0);
    bool has_detail = etf_read_tuple_of(&reason, 2) == 0;
    size_t i = 0;

    while (!etf_take_atom(&reason, errors[i].reason)) {
        if (++i == sizeof(errors) / sizeof(errors[0])) {
            return false;
        }
    }
    *ret_exit = errors[i].exit;
    buf_printf(text, "%s", errors[i].text);
    if (!has_detail || etf_read_raw(&reason, &detail) != 0) {
        buf_put_u8(text, '\n');
    } else if (strcmp(errors[i].reason, "refused") == 0) {
        buf_put_u8(text, '\n');
        put_table(text, reason_columns, detail);
    } else {
        buf_put_u8(text, ' ');
        put_value(text, detail);
    }
    return true;
}

static enum cli_exit tell_error(const struct options *options,
                                struct bytes answer, struct etf_reader reason)
{
    enum cli_exit code;
    struct buf text;

    buf_init(&text, OUTPUT_SIZE_MAX);
    if (!put_known(&text, reason, &code)) {
        buf_printf(&text, "%s answered ", options->target.name);
        put_json(&text, answer);
        buf_printf(&text, "; %s\n", member_advice(answer, &code));
    }
    (void)fprintf(stderr, "quorate: %.*s", (int)text.size,
                  (const char *)text.data);
    buf_close(&text);
    return code;
}

/* Shows {ok, Value, Revision} as the map of `watch`. */
static enum cli_exit print_value(const struct options *options,
                                 struct etf_reader rest)
{
    enum cli_exit code = CLI_EXIT_SOFTWARE;
    struct bytes value;
    uint64_t revision;
    struct buf map;

    buf_init(&map, OUTPUT_SIZE_MAX);
    if (etf_read_raw(&rest, &value) == 0 &&
        etf_read_u64(&rest, &revision) == 0) {
        etf_put_map(&map, 2);
        etf_put_atom(&map, "revision");
        etf_put_u64(&map, revision);
        etf_put_atom(&map, "value");
        etf_put_raw(&map, value);
        code = print(options, buf_bytes(&map));
    }
    buf_close(&map);
    return code;
}

enum cli_exit config_show(const struct options *options, struct bytes answer)
{
    struct etf_reader reader = etf_reader_of(answer);
    uint32_t arity = 0;

    if (etf_take_atom(&reader, "ok")) {
        return CLI_EXIT_OK;
    }
    if (etf_read_tuple(&reader, &arity) != 0) {
        return print(options, answer);
    }
    if (!etf_take_atom(&reader, "ok")) {
        (void)etf_take_atom(&reader, "error");
        return tell_error(options, answer, reader);
    }
    return arity == 3 ? print_value(options, reader)
                      : print(options, bytes_of(reader.cursor.next,
                                                cursor_left(&reader.cursor)));
}
