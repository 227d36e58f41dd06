/* SPDX-License-Identifier: Apache-2.0
 * `quorate rebalance`: shows which sandboxes would move for rebalancing, moves
 * them, or pauses all such moves. */
#include "api/request.h"
#include "base/err.h"
#include "cli/commands.h"
#include "cli/fields.h"
#include "cli/render.h"
#include "etf/reader.h"
#include "etf/writer.h"
#include "settings/text.h"
#include "settings/value.h"

static const struct ask_column columns[] = {
    {"ID", "id", NULL, NULL},
    {"FROM", "from", NULL, NULL},
    {"TO", "to", NULL, NULL},
    {"KEEPS STATE", "keeps_state", NULL, NULL},
};

static const struct question moves = {
    .name = "moves",
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0]),
};

/* The words, and what they call. */
static const struct {
    const char *word;
    const char *function;
    bool has_period;
} calls[] = {{"plan", "plan", false},
             {"run", "rebalance_cluster", false},
             {"pause", "pause", true},
             {"resume", "resume", false}};

enum { CALLS = sizeof(calls) / sizeof(calls[0]) };

static size_t call_of(const struct options *options)
{
    size_t i = 0;

    while (i < CALLS &&
           !text_is(text_trimmed(bytes_of_string(options->local.words[0])),
                    calls[i].word)) {
        i++;
    }
    return i;
}

static int read_period(const struct options *options, uint64_t *ret_ms,
                       struct buf *error)
{
    return value_duration(
        text_trimmed(bytes_of_string(options->local.words[1])), VALUE_MS, 1,
        API_PERIOD_MS_MAX, ret_ms, error);
}

static int read_words(struct options *options, struct buf *error)
{
    size_t call = call_of(options);
    uint64_t period_ms;

    if (call == CALLS ||
        options->local.word_count != (calls[call].has_period ? 2U : 1U)) {
        buf_printf(error, "give `plan`, `run`, `resume`, or `pause` and a "
                          "duration such as 10m");
        return ERR_BADARG;
    }
    return calls[call].has_period ? read_period(options, &period_ms, error) : 0;
}

static void put_call(struct buf *out, const struct options *options)
{
    size_t call = call_of(options);
    struct buf no_text;
    uint64_t period_ms;

    etf_put_tuple(out, 3);
    etf_put_atom(out, "load_rebalancer");
    etf_put_atom(out, calls[call].function);
    buf_init(&no_text, 0);
    if (calls[call].has_period &&
        read_period(options, &period_ms, &no_text) == 0) {
        etf_put_list(out, 1);
        etf_put_u64(out, period_ms);
    }
    etf_put_nil(out);
}

/* People get the table of moves, programs the whole plan; the other calls print
 * nothing. */
static int render_answer(struct buf *text, enum options_output output,
                         struct bytes answer)
{
    static const struct question whole = {.name = "plan"};
    struct etf_reader reader = etf_reader_of(answer);
    struct bytes plan;
    struct bytes rows;

    if (etf_take_atom(&reader, "ok")) {
        return 0;
    }
    if (etf_read_tuple_of(&reader, 2) != 0 || !etf_take_atom(&reader, "ok") ||
        etf_read_raw(&reader, &plan) != 0 ||
        fields_find(plan, "moves", &rows) != 0) {
        return ERR_MALFORMED;
    }
    return output == OPTIONS_TABLE ? render(text, &moves, output, rows)
                                   : render(text, &whole, output, plan);
}

const struct question rebalance_question = {
    .put_call = put_call,
    .read_words = read_words,
    .render = render_answer,
};
