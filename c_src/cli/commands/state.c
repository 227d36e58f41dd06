/* SPDX-License-Identifier: Apache-2.0
 * `quorate state history`, `show` and `revert`. */
#include "api/stored.h"
#include "base/err.h"
#include "cli/arguments/state_at.h"
#include "cli/client/client.h"
#include "cli/client/held_work.h"
#include "cli/client/state_previous.h"
#include "cli/commands.h"
#include "cli/output/refusal.h"
#include "cli/output/state_value.h"
#include "io/sys.h"
#include "settings/text.h"
#include "settings/timestamp.h"

#include "json/json.h"
#include <stdio.h>

enum {
    AHEAD_MS = 1000, /* of a time from another host */
    TEXT_SIZE_MAX = 64,
    SENTENCE_SIZE_MAX = 256,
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

static void put_revert(struct member_call *call, const struct options *options)
{
    struct term_map map;

    put_id_and_at(call, options);
    map = call_options(call, options->timeout_ms);
    if (options->local.run_work != 0) {
        pair_bool(&map, "run_work", true);
    } else {
        pair_bool(&map, "hold_timers", true);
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

/* --- Finding a version ---------------------------------------------------- */

static bool is_not_found(const struct client *client)
{
    return text_is(refusal_reason(buf_bytes(&client->answer)), "not_found");
}

/* Explains `not_found`, which may be about the sandbox or about the version. */
static enum cli_exit tell_not_found(struct client *client)
{
    struct bytes oldest = bytes_of(NULL, 0);

    if (ask(client, &state_history_question) == CLI_EXIT_OK &&
        refusal_reason(buf_bytes(&client->answer)).size == 0) {
        TERM_FOREACH (row, render_unwrap(buf_bytes(&client->answer))) {
            oldest = row;
        }
    }
    if (oldest.size == 0) {
        buf_clear(&client->answer);
        etf_put_atom(term_tagged(&client->answer, "error"), "not_found");
        return client_check(client, CLI_EXIT_OK);
    }
    (void)fprintf(
        stderr,
        "quorate: the sandbox exists, but that state was not found; its "
        "oldest version is %s of %s. `quorate state history` lists them\n",
        state_version_text(term_get(oldest, "version")).text,
        timestamp_text(term_i64(term_get(oldest, "time")), TIMESTAMP_MS).text);
    return CLI_EXIT_CONFIG;
}

/* Takes the result of the command's last question. */
static enum cli_exit finish(struct client *client, enum cli_exit code)
{
    if (code == CLI_EXIT_OK && is_not_found(client)) {
        return tell_not_found(client);
    }
    ask_disconnect(client); /* the reader of the output may take long */
    code = client_check(client, code);
    return code != CLI_EXIT_OK
               ? code
               : client_print(client->options, buf_bytes(&client->answer));
}

int state_show_run(const struct options *options)
{
    struct client client;
    enum cli_exit code;
    bool is_server;

    ask_init(&client, options);
    code = finish(&client, text_is(word_at(options), "previous")
                               ? state_ask_previous(&client, &is_server)
                               : ask(&client, &state_show_question));
    ask_close(&client);
    return (int)code;
}

/* --- Reverting ------------------------------------------------------------ */

/* Reverts to the version of a row, unless `inexact` says why it may be older
 * than the user wants. */
static enum cli_exit revert_to(struct client *client, struct bytes row,
                               const char *inexact)
{
    struct options options = *client->options;
    const struct version_text version =
        state_version_text(term_get(row, "version"));

    if (inexact != NULL) {
        (void)fprintf(stderr,
                      "quorate: %s. Nothing was reverted; name that version to "
                      "take it\n",
                      inexact);
        return CLI_EXIT_CONFIG;
    }
    options.local.words[1] = version.text;
    ask_disconnect(client);
    return (enum cli_exit)client_run(&options);
}

/* The rows of the history begin with the newest version. */
static enum cli_exit revert_to_time(struct client *client, uint64_t time_ms)
{
    enum cli_exit code =
        client_check(client, ask(client, &state_history_question));
    char inexact[SENTENCE_SIZE_MAX];
    bool is_exact = true;

    if (code != CLI_EXIT_OK) {
        return code;
    }
    TERM_FOREACH (row, render_unwrap(buf_bytes(&client->answer))) {
        uint64_t written_ms = term_get_u64(row, "time");

        if (written_ms <= time_ms) {
            (void)snprintf(inexact, sizeof(inexact),
                           "the versions just before that time were dropped; "
                           "the nearest is %s, which is %llu ms older",
                           state_version_text(term_get(row, "version")).text,
                           (unsigned long long)(time_ms - written_ms));
            return revert_to(client, row, is_exact ? NULL : inexact);
        }
        is_exact = !term_get_bool(row, "after_gap");
    }
    return tell_not_found(client);
}

/* A server without a state would be removed, with its history. Other sandboxes
 * can return to a version without a state, which state_at doesn't find. */
static enum cli_exit revert_to_previous(struct client *client)
{
    bool is_server = false;
    enum cli_exit code = state_ask_previous(client, &is_server);
    struct bytes state = term_at(buf_bytes(&client->answer), 1);
    struct bytes about = term_at(buf_bytes(&client->answer), 2);
    char inexact[SENTENCE_SIZE_MAX];

    if (code == CLI_EXIT_OK && is_not_found(client) && !is_server) {
        return finish(client, ask(client, &state_revert_question));
    }
    if (code != CLI_EXIT_OK ||
        refusal_reason(buf_bytes(&client->answer)).size > 0) {
        return finish(client, code);
    }
    if (is_server && state_unwrap_server(&state).size == 0) {
        return tell_not_found(client);
    }
    (void)snprintf(inexact, sizeof(inexact),
                   "the versions just before the current state were dropped; "
                   "the nearest is %s, which may undo several changes",
                   state_version_text(term_get(about, "version")).text);
    return revert_to(client, about,
                     term_get_bool(about, "exact") ? NULL : inexact);
}

int state_revert_run(const struct options *options)
{
    struct client client;
    enum cli_exit code;
    uint64_t time_ms;

    ask_init(&client, options);
    if (find_time(options, &time_ms)) {
        code = revert_to_time(&client, time_ms);
    } else if (text_is(word_at(options), "previous")) {
        code = revert_to_previous(&client);
    } else {
        code = finish(&client, ask(&client, &state_revert_question));
    }
    ask_close(&client);
    if (code == CLI_EXIT_OK) {
        held_work_tell(options, options->local.words[0]);
    }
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
    .put_call = put_revert,
    .read_words = read_revert,
    .name = "sandbox",
};
