/* SPDX-License-Identifier: Apache-2.0
 * `quorate trace`: the traces of an id, or the slow and failed requests. */
#include "base/err.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "cli/render.h"
#include "cli/trace_tree.h"
#include "etf/reader.h"
#include "etf/writer.h"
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

    if (options->local.word_count == 0 ||
        (size > 0 && size <= REGISTRY_ID_SIZE_MAX)) {
        return 0;
    }
    buf_printf(error, "give a trace id, a sandbox id or an operation id of 1 "
                      "to 255 bytes");
    return ERR_BADARG;
}

static void put_call(struct buf *out, const struct options *options)
{
    struct bytes id = id_of(options);

    etf_put_tuple(out, 3);
    etf_put_atom(out, "tracing");
    etf_put_atom(out,
                 id.size > 0 ? "correlate_traces" : "slow_and_failed_requests");
    etf_put_list(out, 1U + (id.size > 0));
    if (id.size > 0) {
        etf_put_binary(out, id);
    }
    etf_put_map(out, 1);
    etf_put_atom(out, "timeout");
    etf_put_u64(out, options->timeout_ms);
    etf_put_nil(out);
}

static int open_answer(struct bytes answer, struct bytes *ret_map)
{
    struct etf_reader reader = etf_reader_of(answer);

    return etf_read_tuple_of(&reader, 2) == 0 && etf_take_atom(&reader, "ok") &&
                   etf_read_raw(&reader, ret_map) == 0
               ? 0
               : ERR_MALFORMED;
}

static int render_traces(struct buf *text, enum options_output output,
                         struct bytes answer)
{
    static const struct question whole = {.name = "trace",
                                          .describe = trace_tree_put};
    struct bytes map;
    int rv = open_answer(answer, &map);

    return rv != 0 ? rv : render(text, &whole, output, map);
}

static enum cli_exit judge(const struct options *options, struct bytes answer)
{
    enum etf_type type = ETF_LIST;
    struct bytes map;
    struct bytes spans;

    if (open_answer(answer, &map) != 0 ||
        fields_find(map, "spans", &spans) != 0 ||
        etf_type_of(spans, &type) != 0 || type != ETF_NIL) {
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
    .put_call = put_call,
    .read_words = read_words,
    .may_lack_words = true,
    .render = render_traces,
    .judge = judge,
};
