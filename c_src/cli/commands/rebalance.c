/* SPDX-License-Identifier: Apache-2.0
 * `quorate rebalance`: shows which sandboxes would move for rebalancing, moves
 * them, or pauses all such moves. */
#include "api/request.h"
#include "base/err.h"
#include "cli/commands.h"
#include "settings/text.h"
#include "settings/value.h"

static const struct column columns[] = {
    {"ID", "id", cell_value},
    {"FROM", "from", cell_value},
    {"TO", "to", cell_value},
    {"KEEPS STATE", "keeps_state", cell_value},
    {"REASON", "reason", cell_value},
    {0},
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

static void put_call(struct member_call *call, const struct options *options)
{
    size_t chosen = call_of(options);
    struct buf no_text;
    uint64_t period_ms;

    call->function = calls[chosen].function;
    buf_init(&no_text, 0);
    if (calls[chosen].has_period &&
        read_period(options, &period_ms, &no_text) == 0) {
        etf_put_u64(call_argument(call), period_ms);
    }
}

/* People get the table of moves, programs the whole plan; the other calls print
 * nothing. */
const struct question rebalance_question = {
    .module = "load_rebalancer",
    .put_call = put_call,
    .read_words = read_words,
    .name = "plan",
    .rows = "moves",
    .columns = columns,
};
