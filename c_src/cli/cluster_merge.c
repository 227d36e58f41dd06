/* SPDX-License-Identifier: Apache-2.0
 * `quorate cluster merge`: shows the clusters that connected nodes belong to,
 * and lets this one merge into another one. The nodes do it then. */
#include "base/err.h"
#include "cli/commands.h"
#include "cli/render.h"
#include "etf/reader.h"
#include "etf/writer.h"

#include <string.h>

static bool is_apply(const struct options *options)
{
    return strcmp(options->local.words[0], "apply") == 0;
}

static int read_words(struct options *options, struct buf *error)
{
    const char *what = options->local.words[0];
    bool has_cluster = options->local.word_count > 1;

    if (strcmp(what, has_cluster ? "apply" : "plan") == 0) {
        return 0;
    }
    buf_printf(error, "give `plan`, or `apply` and the cluster that `plan` "
                      "shows under `apart`");
    return ERR_BADARG;
}

static void put_call(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "cluster_merger");
    etf_put_atom(out, is_apply(options) ? "agree" : "plan");
    if (is_apply(options)) {
        etf_put_list(out, 1);
        etf_put_string_binary(out, options->local.words[1]);
    }
    etf_put_nil(out);
}

/* The answer to `apply` is `ok`, also for a cluster that was not met yet. */
static int render_answer(struct buf *text, enum options_output output,
                         struct bytes answer)
{
    static const struct question plan = {.name = "cluster_merge"};
    struct etf_reader reader = etf_reader_of(answer);

    if (!etf_take_atom(&reader, "ok")) {
        return render(text, &plan, output, answer);
    }
    if (output != OPTIONS_JSON) {
        buf_printf(text, "This cluster merges into the target cluster once "
                         "their nodes are connected.\n"
                         "`quorate cluster merge plan` then shows the target "
                         "as `cluster`.\n");
    }
    return buf_error(text);
}

const struct question cluster_merge_question = {
    .put_call = put_call,
    .read_words = read_words,
    .render = render_answer,
};
