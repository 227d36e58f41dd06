/* SPDX-License-Identifier: Apache-2.0
 * `quorate sandbox move`: moves a sandbox to another worker, and shows where it
 * runs then. */
#include "base/err.h"
#include "cli/commands.h"
#include "cli/render.h"
#include "etf/reader.h"
#include "etf/writer.h"

static int read_words(struct options *options, struct buf *error)
{
    if (options->local.word_count == 2) {
        return 0;
    }
    buf_printf(error, "give the id of the sandbox, and the worker");
    return ERR_BADARG;
}

static void put_call(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, "move_sandbox");
    etf_put_list(out, 3);
    etf_put_string_binary(out, options->local.words[0]);
    etf_put_string_binary(out, options->local.words[1]);
    etf_put_map(out, 1);
    etf_put_atom(out, "timeout");
    etf_put_u64(out, options->timeout_ms);
    etf_put_nil(out);
}

int sandbox_render(struct buf *text, enum options_output output,
                   struct bytes answer)
{
    static const struct question shown = {.name = "sandbox"};
    struct etf_reader reader = etf_reader_of(answer);
    struct bytes sandbox;

    if (etf_read_tuple_of(&reader, 2) != 0 || !etf_take_atom(&reader, "ok") ||
        etf_read_raw(&reader, &sandbox) != 0) {
        return ERR_MALFORMED;
    }
    return render(text, &shown, output, sandbox);
}

const struct question sandbox_move_question = {
    .put_call = put_call,
    .read_words = read_words,
    .render = sandbox_render,
};
