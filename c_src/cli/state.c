/* SPDX-License-Identifier: Apache-2.0
 * `quorate state history`, `show` and `revert`. */
#include "api/stored.h"
#include "base/err.h"
#include "cli/client.h"
#include "cli/columns.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "cli/render.h"
#include "cli/state_at.h"
#include "cli/state_value.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "io/sys.h"

#include "json/json.h"
#include <stdio.h>
#include <time.h>

enum {
    AHEAD_MS = 1000, /* of a time from another host */
    TEXT_SIZE_MAX = 64,
};

/* --- Calls ---------------------------------------------------------------- */

static struct bytes word_at(const struct options *options)
{
    return bytes_of_string(
        options->local.word_count > 1 ? options->local.words[1] : "latest");
}

static int read_at(struct options *options, struct buf *error)
{
    struct buf unused;

    if (options->local.word_count == 0) {
        buf_printf(error, "give the id of the sandbox");
        return ERR_BADARG;
    }
    buf_init(&unused, 0);
    return state_at_put(&unused, word_at(options), sys_wall_ms(), error);
}

/* False: the command names no time. */
static bool find_time(const struct options *options, uint64_t *ret_ms)
{
    struct chain_at at = {.by = CHAIN_LATEST};
    struct buf no_text;
    struct buf term;
    bool is_time;

    buf_init(&no_text, 0);
    buf_init(&term, TEXT_SIZE_MAX);
    is_time =
        state_at_put(&term, word_at(options), sys_wall_ms(), &no_text) == 0 &&
        stored_read_at(buf_bytes(&term), &at) == 0 && at.by == CHAIN_TIME;
    buf_close(&term);
    *ret_ms = at.time_ms;
    return is_time;
}

static int read_revert(struct options *options, struct buf *error)
{
    uint64_t time_ms;

    if (options->local.word_count != 2) {
        buf_printf(error, "give the id of the sandbox, and a version, a time, "
                          "an age or `previous`");
        return ERR_BADARG;
    }
    if (find_time(options, &time_ms) && time_ms > sys_wall_ms() + AHEAD_MS) {
        buf_printf(error, "that time is in the future; check its zone");
        return ERR_BADARG;
    }
    return read_at(options, error);
}

static void put_call(struct buf *out, const char *function, bool has_at,
                     const struct options *options)
{
    struct buf no_text;

    etf_put_tuple(out, 3);
    etf_put_atom(out, "state_replicator");
    etf_put_atom(out, function);
    etf_put_list(out, has_at ? 3 : 2);
    etf_put_string_binary(out, options->local.words[0]);
    buf_init(&no_text, 0);
    if (has_at &&
        state_at_put(out, word_at(options), sys_wall_ms(), &no_text) != 0) {
        etf_put_nil(out); /* the member refuses it */
    }
    etf_put_map(out, 1);
    etf_put_atom(out, "timeout");
    etf_put_u64(out, options->timeout_ms);
    etf_put_nil(out);
}

static void put_history(struct buf *out, const struct options *options)
{
    put_call(out, "state_history", false, options);
}

static void put_show(struct buf *out, const struct options *options)
{
    put_call(out, "state_at", true, options);
}

static void put_revert(struct buf *out, const struct options *options)
{
    put_call(out, "revert_state", true, options);
}

/* --- Answers -------------------------------------------------------------- */

/* Appends EPOCH.SEQ. False: the map has no such key. */
static bool put_version(struct buf *text, struct bytes map, const char *key)
{
    struct etf_reader reader;
    struct bytes raw;
    uint64_t epoch;
    uint64_t seq;

    if (fields_find(map, key, &raw) != 0) {
        return false;
    }
    reader = etf_reader_of(raw);
    if (etf_read_tuple_of(&reader, 2) != 0 ||
        etf_read_u64(&reader, &epoch) != 0 ||
        etf_read_u64(&reader, &seq) != 0) {
        return false;
    }
    buf_printf(text, "%llu.%llu", (unsigned long long)epoch,
               (unsigned long long)seq);
    return true;
}

static void put_time(struct buf *text, uint64_t ms)
{
    time_t seconds = (time_t)(ms / 1000);
    struct tm parts;
    char date[32];

    if (gmtime_r(&seconds, &parts) == NULL ||
        strftime(date, sizeof(date), "%Y-%m-%dT%H:%M:%S", &parts) == 0) {
        buf_put_u8(text, '-');
    } else {
        buf_printf(text, "%s.%03uZ", date, (unsigned)(ms % 1000));
    }
}

static void put_note(struct buf *text, struct bytes row)
{
    size_t begin = text->size;
    struct bytes unused;

    if (fields_find(row, "reverted_to", &unused) == 0) {
        buf_printf(text, "revert to ");
        (void)put_version(text, row, "reverted_to");
    } else if (fields_number(row, "size") == 0) {
        buf_printf(text, "no state");
    }
    if (fields_is_true(row, "after_gap")) {
        buf_printf(text, "%safter a gap", text->size > begin ? ", " : "");
    }
    if (text->size == begin) {
        buf_put_u8(text, '-');
    }
}

static int put_row(struct columns *columns, struct bytes row)
{
    static const char *const numbers[] = {"size", "timers"};

    if (!put_version(&columns->text, row, "version")) {
        return ERR_MALFORMED;
    }
    columns_end_cell(columns);
    put_time(&columns->text, fields_number(row, "time"));
    columns_end_cell(columns);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        buf_printf(&columns->text, "%llu",
                   (unsigned long long)fields_number(row, numbers[i]));
        columns_end_cell(columns);
    }
    put_note(&columns->text, row);
    columns_end_cell(columns);
    return 0;
}

static int put_table(struct buf *text, struct bytes rows)
{
    static const char *const titles[] = {"VERSION", "TIME", "BYTES", "TIMERS",
                                         "NOTE"};
    struct etf_reader reader = etf_reader_of(rows);
    struct columns columns;
    struct etf_list list;
    struct bytes row;
    bool has_more = false;
    int rv = etf_list_begin(&reader, &list);

    columns_init(&columns, sizeof(titles) / sizeof(titles[0]));
    columns.line_width = 0; /* versions are typed in again */
    for (size_t i = 0; i < columns.count; i++) {
        columns_put(&columns, titles[i]);
    }
    while (rv == 0 && (rv = etf_list_next(&list, &has_more)) == 0 && has_more) {
        rv = etf_read_raw(&list.element, &row);
        rv = rv == 0 ? put_row(&columns, row) : rv;
    }
    columns_print(&columns, text);
    columns_close(&columns);
    return rv == 0 ? buf_error(text) : rv;
}

static int render_history(struct buf *text, enum options_output output,
                          struct bytes answer)
{
    struct etf_reader reader = etf_reader_of(answer);
    struct bytes rows;
    int rv;

    if (etf_read_tuple_of(&reader, 2) != 0 || !etf_take_atom(&reader, "ok") ||
        etf_read_raw(&reader, &rows) != 0) {
        return ERR_MALFORMED;
    }
    if (output != OPTIONS_JSON) {
        return put_table(text, rows);
    }
    buf_printf(text, "{\"schema\":\"quorate.state_history/1\",\"versions\":");
    rv = json_put_term(text, rows);
    buf_printf(text, "}\n");
    return rv == 0 ? buf_error(text) : rv;
}

static int read_state(struct bytes answer, struct bytes *ret_state,
                      struct bytes *ret_about)
{
    struct etf_reader reader = etf_reader_of(answer);

    return etf_read_tuple_of(&reader, 3) == 0 && etf_take_atom(&reader, "ok") &&
                   etf_read_raw(&reader, ret_state) == 0 &&
                   etf_read_raw(&reader, ret_about) == 0
               ? 0
               : ERR_MALFORMED;
}

/* People get the state as JSON, too, under a line about its version. */
static int render_state(struct buf *text, enum options_output output,
                        struct bytes answer)
{
    struct bytes state;
    struct bytes about;
    struct bytes vsn;
    int rv = read_state(answer, &state, &about);

    if (rv != 0) {
        return rv;
    }
    vsn = state_unwrap_server(&state);
    if (output == OPTIONS_JSON) {
        buf_printf(text, "{\"schema\":\"quorate.state/1\",\"about\":");
        rv = json_put_term(text, about);
        if (rv == 0 && vsn.size > 0) {
            buf_printf(text, ",\"vsn\":");
            rv = json_put_term(text, vsn);
        }
        buf_printf(text, ",\"state\":");
    } else {
        buf_printf(text, "version ");
        (void)put_version(text, about, "version");
        if (fields_number(about, "time") != 0) {
            buf_printf(text, " of ");
            put_time(text, fields_number(about, "time"));
        }
        buf_printf(text, fields_is_true(about, "exact")
                             ? "\n"
                             : "; the versions just after it were dropped\n");
    }
    if (state.size == 0) {
        buf_printf(text, output == OPTIONS_JSON ? "null" : "no saved state");
    } else if (rv == 0) {
        rv = json_put_data(text, state_unwrap_isolated(state));
    }
    buf_printf(text, output == OPTIONS_JSON ? "}\n" : "\n");
    return rv == 0 ? buf_error(text) : rv;
}

/* --- A revert to a time --------------------------------------------------- */

/* What the history has for the time. */
struct nearest {
    const struct options *options;
    uint64_t time_ms;
    struct buf version; /* EPOCH.SEQ and a zero; empty: there is none */
    uint64_t written_ms;
    bool is_exact;
    struct buf error; /* the answer, if there is no version */
};

static void ask_history(void *arg, struct buf *out)
{
    put_history(out, ((const struct nearest *)arg)->options);
}

/* The rows begin with the newest version. */
static uint32_t take_history(void *arg, struct bytes answer)
{
    struct nearest *nearest = (struct nearest *)arg;
    struct etf_reader reader = etf_reader_of(answer);
    struct etf_list list;
    struct bytes row;
    bool has_more = false;

    if (etf_read_tuple_of(&reader, 2) != 0 || !etf_take_atom(&reader, "ok") ||
        etf_list_begin(&reader, &list) != 0) {
        buf_put_bytes(&nearest->error, answer);
        return ASK_TALK_ENDS;
    }
    etf_put_tuple(&nearest->error, 2);
    etf_put_atom(&nearest->error, "error");
    etf_put_atom(&nearest->error, "not_found");
    while (etf_list_next(&list, &has_more) == 0 && has_more &&
           etf_read_raw(&list.element, &row) == 0) {
        nearest->written_ms = fields_number(row, "time");
        if (nearest->written_ms <= nearest->time_ms) {
            (void)put_version(&nearest->version, row, "version");
            buf_put_u8(&nearest->version, 0);
            break;
        }
        nearest->is_exact = !fields_is_true(row, "after_gap");
    }
    return ASK_TALK_ENDS;
}

static int revert_to_nearest(const struct nearest *nearest)
{
    struct options options = *nearest->options;
    bool must_be_exact = options.local.exact != 0;

    if (nearest->version.size == 0) {
        return (int)client_tell_error(&options, buf_bytes(&nearest->error));
    }
    if (!nearest->is_exact) {
        (void)fprintf(
            stderr,
            "quorate: the versions just before that time were dropped; the "
            "nearest is %s, which is %llu ms older%s\n",
            (const char *)nearest->version.data,
            (unsigned long long)(nearest->time_ms - nearest->written_ms),
            must_be_exact
                ? ". Nothing was reverted; name that version to take it"
                : ". --exact refuses such a revert");
    }
    if (!nearest->is_exact && must_be_exact) {
        return CLI_EXIT_CONFIG;
    }
    options.local.words[1] = (const char *)nearest->version.data;
    return client_run(&options);
}

int state_revert_run(const struct options *options)
{
    struct nearest nearest = {.options = options, .is_exact = true};
    const struct ask_talk talk = {
        .put_call = ask_history, .take = take_history, .arg = &nearest};
    struct ask_reply reply;
    enum cli_exit code;
    int exit_code;

    if (!find_time(options, &nearest.time_ms)) {
        return client_run(options);
    }
    buf_init(&nearest.version, TEXT_SIZE_MAX);
    buf_init(&nearest.error, ASK_RESULT_SIZE_MAX);
    ask_reply_init(&reply);
    code = ask_talk(options, &talk, &reply);
    if (code != CLI_EXIT_OK) {
        client_tell_failure(options, code, buf_bytes(&reply.why));
    }
    exit_code = code != CLI_EXIT_OK ? (int)code : revert_to_nearest(&nearest);
    ask_reply_close(&reply);
    buf_close(&nearest.version);
    buf_close(&nearest.error);
    return exit_code;
}

const struct question state_history_question = {
    .put_call = put_history,
    .render = render_history,
};

const struct question state_show_question = {
    .put_call = put_show,
    .read_words = read_at,
    .render = render_state,
};

const struct question state_revert_question = {
    .put_call = put_revert,
    .read_words = read_revert,
    .render = sandbox_render,
};
