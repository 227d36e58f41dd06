/* SPDX-License-Identifier: Apache-2.0
 * `quorate trace`: the traces of an id, or the slow and failed requests. */
#include "cli/commands.h"
#include "cli/output/trace_tree.h"
#include "registry/registry.h"
#include "settings/text.h"

#include <stdio.h>

static struct bytes id_of(const struct options *options)
{
    return options->local.word_count == 0
               ? bytes_of(NULL, 0)
               : text_trimmed(bytes_of_string(options->local.words[0]));
}

static int read_words(struct options *options, struct buf *error)
{
    size_t size = id_of(options).size;

    return question_check(
        options->local.word_count == 0 ||
            (size > 0 && size <= REGISTRY_ID_SIZE_MAX),
        error,
        "give a trace id, a sandbox id or an operation id of 1 to 255 bytes");
}

static void put_call(struct member_call *call, const struct options *options)
{
    if (id_of(options).size > 0) {
        call->function = "correlate_traces";
        etf_put_binary(call_argument(call), id_of(options));
    }
}

static enum cli_exit judge(const struct options *options, struct bytes answer)
{
    if (!term_has_type(term_get(answer, "spans"), ETF_NIL)) {
        return CLI_EXIT_OK;
    }
    if (options->local.word_count == 0) {
        (void)fputs("quorate: no slow or failed requests\n", stderr);
        return CLI_EXIT_OK;
    }
    (void)fputs("quorate: no spans have this id; it was not sampled, or newer "
                "spans have replaced them\n",
                stderr);
    return CLI_EXIT_CONFIG;
}

const struct question trace_question = {
    .module = "tracing",
    .function = "slow_and_failed_requests",
    .put_call = put_call,
    .timeout = TIMEOUT_WHOLE,
    .read_words = read_words,
    .may_lack_words = true,
    .name = "trace",
    .describe = trace_tree_put,
    .judge = judge,
};
