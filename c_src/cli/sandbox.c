/* SPDX-License-Identifier: Apache-2.0
 * `quorate sandboxes`, and the commands of `quorate sandbox` that are one call.
 */
#include "cli/commands.h"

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
    .is_paged = true,
    .name = "sandboxes",
    .columns = columns,
};

const struct question sandbox_show_question = {
    .module = "quorate",
    .function = "sandbox",
    .put_call = call_put_words,
    .name = "sandbox",
};

const struct question sandbox_stop_question = {.module = "quorate",
                                               .function = "stop_sandbox",
                                               .put_call = call_put_words};

const struct question sandbox_retry_question = {.module = "quorate",
                                                .function = "retry_sandbox",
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
