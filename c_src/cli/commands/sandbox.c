/* SPDX-License-Identifier: Apache-2.0
 * `quorate sandboxes`, and the commands of `quorate sandbox` that are one call.
 */
#include "base/numbers.h"
#include "cli/client/client.h"
#include "cli/commands.h"

#include <string.h>

enum { FAILURE_WAIT_MS = 2000 };

static const struct column columns[] = {
    {"ID", "id", cell_value},
    {"STATUS", "status", cell_value},
    {"EPOCH", "epoch", cell_value},
    {"WORKER", "worker", cell_value},
    {"PID", "pid", cell_value},
    {"SILENT", "silent_ms", cell_silence},
    {0},
};

const struct question sandboxes_question = {
    .module = "quorate",
    .function = "sandboxes",
    .name = "sandboxes",
    .columns = columns,
};

const struct question sandbox_show_question = {
    .module = "quorate",
    .function = "sandbox",
    .put_call = call_put_words,
    .name = "sandbox",
};

static bool has_struct(struct bytes raw)
{
    static const char key[] = "__struct__";

    return raw.size > 0 && memmem(raw.data, raw.size, key, strlen(key)) != NULL;
}

/* Copies the sandbox in the last answer, and adds `failure`: the reason as a
 * worker prints it, which knows what `Inspect` hides. If no worker can say, the
 * status still names the structs. */
static void add_failure(struct client *client, struct buf *whole)
{
    struct bytes sandbox = render_unwrap(buf_bytes(&client->answer));
    struct term_map map = term_map_begin(whole);
    struct term_map request;

    TERM_FOREACH_PAIR (pair, sandbox) {
        etf_put_raw(pair_begin(&map), pair.key);
        etf_put_raw(whole, pair.value);
    }
    call_begin(&client->call, "quorate", "ask_about_jobs");
    request = term_map_begin(call_argument(&client->call));
    pair_string(&request, "do", "failure");
    pair_bool(&request, "details", true);
    pair_binary(&request, "id", term_get_binary(sandbox, "id"));
    client->timeout_ms = (uint32_t)u64_min(client->timeout_ms, FAILURE_WAIT_MS);
    if (ask_call(client) == CLI_EXIT_OK) {
        struct bytes text = term_get_binary(
            render_unwrap(buf_bytes(&client->answer)), "failure");

        if (text.size > 0) {
            pair_binary(&map, "failure", text);
        }
    }
}

int sandbox_show_run(const struct options *options)
{
    struct client client;
    struct buf whole;
    const struct buf *answer = &client.answer;
    enum cli_exit code;

    ask_init(&client, options);
    buf_init(&whole, RENDER_SIZE_MAX);
    code = client_check(&client, ask(&client, &sandbox_show_question));
    if (code == CLI_EXIT_OK &&
        has_struct(term_get(render_unwrap(buf_bytes(answer)), "status"))) {
        add_failure(&client, &whole);
        answer = &whole;
        code = client_check_output(options, buf_error(&whole));
    }
    ask_disconnect(&client); /* the reader of the output may take long */
    if (code == CLI_EXIT_OK) {
        code = client_print(options, buf_bytes(answer));
    }
    buf_close(&whole);
    ask_close(&client);
    return (int)code;
}

const struct question sandbox_stop_question = {.module = "quorate",
                                               .function = "stop_sandbox",
                                               .put_call = call_put_words};

const struct question sandbox_sleep_question = {
    .module = "quorate", .function = "sleep", .put_call = call_put_words};

const struct question sandbox_wake_question = {
    .module = "quorate", .function = "wake", .put_call = call_put_words};

const struct question sandbox_pin_question = {
    .module = "quorate", .function = "pin", .put_call = call_put_words};

const struct question sandbox_unpin_question = {
    .module = "quorate", .function = "unpin", .put_call = call_put_words};

static int read_move(struct options *options, struct buf *error)
{
    return question_check(options->local.word_count == 2, error,
                          "give the id of the sandbox, and the worker");
}

/* Shows where the sandbox runs then. */
const struct question sandbox_move_question = {
    .module = "quorate",
    .function = "move_sandbox",
    .read_words = read_move,
    .put_call = call_put_words,
    .timeout = TIMEOUT_WHOLE,
    .name = "sandbox",
};
