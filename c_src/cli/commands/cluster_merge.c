/* SPDX-License-Identifier: Apache-2.0
 * `quorate cluster merge`: shows the clusters that connected nodes belong to,
 * and lets this one merge into another one. The nodes do it then. */
#include "cli/commands.h"

#include <string.h>

static int read_words(struct options *options, struct buf *error)
{
    const char *what = options->local.words[0];
    bool has_cluster = options->local.word_count > 1;

    return question_check(strcmp(what, has_cluster ? "apply" : "plan") == 0,
                          error,
                          "give `plan`, or `apply` and the cluster that `plan` "
                          "shows under `apart`");
}

static void put_call(struct member_call *call, const struct options *options)
{
    if (options->local.word_count > 1) {
        call->function = "agree";
        etf_put_string_binary(call_argument(call), options->local.words[1]);
    }
}

/* The answer to `apply` is `ok`, also for a cluster that was not met yet. */
static void render_answer(struct buf *text, enum options_output output,
                          struct bytes answer)
{
    static const struct question plan = {.name = "cluster_merge"};

    if (!term_is(answer, "ok")) {
        cells_fail(text, render(text, &plan, output, answer));
    } else if (output != OPTIONS_JSON) {
        buf_printf(text, "This cluster merges into the target cluster once "
                         "their nodes are connected.\n"
                         "`quorate cluster merge plan` then shows the target "
                         "as `cluster`.\n");
    }
}

const struct question cluster_merge_question = {
    .module = "cluster_merger",
    .function = "plan",
    .put_call = put_call,
    .read_words = read_words,
    .render = render_answer,
};
