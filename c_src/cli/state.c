/* SPDX-License-Identifier: Apache-2.0
 * `quorate state history`, `show` and `revert`. */
#include "api/stored.h"
#include "base/err.h"
#include "cli/client.h"
#include "cli/commands.h"
#include "cli/state_at.h"
#include "cli/state_value.h"
#include "io/sys.h"
#include "settings/timestamp.h"

#include "json/json.h"
#include <stdio.h>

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

static void put_id(struct member_call *call, const struct options *options)
{
    etf_put_string_binary(call_argument(call), options->local.words[0]);
}

static void put_id_and_at(struct member_call *call,
                          const struct options *options)
{
    struct buf no_text;

    put_id(call, options);
    buf_init(&no_text, 0);
    if (state_at_put(call_argument(call), word_at(options), sys_wall_ms(),
                     &no_text) != 0) {
        etf_put_nil(&call->arguments); /* the member refuses it */
    }
}

/* --- Answers -------------------------------------------------------------- */

static void cell_version(struct buf *text, struct bytes row, const char *path)
{
    buf_printf(text, "%s", state_version_text(cell_get(row, path)).text);
}

static void cell_exact_time(struct buf *text, struct bytes row,
                            const char *path)
{
    const struct timestamp time =
        timestamp_text(term_i64(cell_get(row, path)), TIMESTAMP_MS);

    buf_printf(text, "%s", time.text[0] != '\0' ? time.text : "-");
}

static void cell_note(struct buf *text, struct bytes row, const char *path)
{
    size_t begin = text->size;

    if (term_has(row, path)) {
        buf_printf(text, "revert to ");
        cell_version(text, row, path);
    } else if (term_get_u64(row, "size") == 0) {
        buf_printf(text, "no state");
    }
    if (term_get_bool(row, "after_gap")) {
        buf_printf(text, "%safter a gap", text->size > begin ? ", " : "");
    }
    if (text->size == begin) {
        buf_put_u8(text, '-');
    }
}

static const struct column columns[] = {
    {"VERSION", "version", cell_version}, {"TIME", "time", cell_exact_time},
    {"BYTES", "size", cell_count},        {"TIMERS", "timers", cell_count},
    {"NOTE", "reverted_to", cell_note},   {0},
};

static void render_history(struct buf *text, enum options_output output,
                           struct bytes answer)
{
    if (output == OPTIONS_JSON) {
        render_json(text, "state_history", "versions", answer);
    } else {
        render_whole_table(text, columns, answer); /* versions are typed in */
    }
}

/* People get the state as JSON, too, under a line about its version. */
static void render_state(struct buf *text, enum options_output output,
                         struct bytes answer)
{
    struct bytes state = term_at(answer, 1); /* of {ok, State, About} */
    struct bytes about = term_at(answer, 2);
    struct bytes vsn = state_unwrap_server(&state);

    cells_fail(text, about.size == 0 ? ERR_MALFORMED : 0);
    if (output == OPTIONS_JSON) {
        buf_printf(text, "{\"schema\":\"quorate.state/1\",\"about\":");
        cell_json(text, about, "");
        if (vsn.size > 0) {
            buf_printf(text, ",\"vsn\":");
            cell_json(text, vsn, "");
        }
        buf_printf(text, ",\"state\":");
    } else {
        buf_printf(text, "version ");
        cell_version(text, about, "version");
        if (term_get_u64(about, "time") != 0) {
            buf_printf(text, " of ");
            cell_exact_time(text, about, "time");
        }
        buf_printf(text, term_get_bool(about, "exact")
                             ? "\n"
                             : "; the versions just after it were dropped\n");
    }
    if (state.size == 0) {
        buf_printf(text, output == OPTIONS_JSON ? "null" : "no saved state");
    } else {
        cells_fail(text, json_put_data(text, state_unwrap_isolated(state)));
    }
    buf_printf(text, output == OPTIONS_JSON ? "}\n" : "\n");
}

/* --- A revert to a time --------------------------------------------------- */

/* Reverts to a row of the history, which was written `older_ms` too early. */
static enum cli_exit revert_to(struct client *client, struct bytes row,
                               bool is_exact, uint64_t older_ms)
{
    struct options options = *client->options;
    bool must_be_exact = options.local.exact != 0;
    const struct version_text version =
        state_version_text(term_get(row, "version"));

    if (!is_exact) {
        (void)fprintf(
            stderr,
            "quorate: the versions just before that time were dropped; the "
            "nearest is %s, which is %llu ms older%s\n",
            version.text, (unsigned long long)older_ms,
            must_be_exact
                ? ". Nothing was reverted; name that version to take it"
                : ". --exact refuses such a revert");
    }
    if (!is_exact && must_be_exact) {
        return CLI_EXIT_CONFIG;
    }
    options.local.words[1] = version.text;
    ask_disconnect(client);
    return (enum cli_exit)client_run(&options);
}

/* The rows of the history begin with the newest version. */
static enum cli_exit revert_to_nearest(struct client *client, uint64_t time_ms)
{
    bool is_exact = true;

    TERM_FOREACH (row, render_unwrap(buf_bytes(&client->answer))) {
        uint64_t written_ms = term_get_u64(row, "time");

        if (written_ms <= time_ms) {
            return revert_to(client, row, is_exact, time_ms - written_ms);
        }
        is_exact = !term_get_bool(row, "after_gap");
    }
    buf_clear(&client->answer);
    etf_put_atom(term_tagged(&client->answer, "error"), "not_found");
    return client_check(client, CLI_EXIT_OK);
}

int state_revert_run(const struct options *options)
{
    struct client client;
    enum cli_exit code;
    uint64_t time_ms;

    if (!find_time(options, &time_ms)) {
        return client_run(options);
    }
    ask_init(&client, options);
    code = client_check(&client, ask(&client, &state_history_question));
    code = code != CLI_EXIT_OK ? code : revert_to_nearest(&client, time_ms);
    ask_close(&client);
    return (int)code;
}

const struct question state_history_question = {
    .module = "state_replicator",
    .function = "state_history",
    .put_call = put_id,
    .timeout = TIMEOUT_WHOLE,
    .render = render_history,
};

const struct question state_show_question = {
    .module = "state_replicator",
    .function = "state_at",
    .put_call = put_id_and_at,
    .timeout = TIMEOUT_WHOLE,
    .read_words = read_at,
    .render = render_state,
};

const struct question state_revert_question = {
    .module = "state_replicator",
    .function = "revert_state",
    .put_call = put_id_and_at,
    .timeout = TIMEOUT_WHOLE,
    .read_words = read_revert,
    .name = "sandbox",
};
