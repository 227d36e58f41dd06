/* SPDX-License-Identifier: Apache-2.0
 * `quorate sandbox retry`: restarts a failed sandbox. */
#include "cli/commands.h"
#include "cli/render.h"
#include "etf/writer.h"

static void put_call(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorate");
    etf_put_atom(out, "retry_sandbox");
    etf_put_list(out, 1);
    etf_put_string_binary(out, options->local.words[0]);
    etf_put_nil(out);
}

const struct question sandbox_retry_question = {
    .put_call = put_call,
    .render = render_nothing,
};
