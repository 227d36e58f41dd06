/* SPDX-License-Identifier: Apache-2.0
 * `quorate member add`, `remove` and `transfer`. */
#include "cli/commands.h"
#include "cli/output/refusal.h"
#include "settings/value.h"

static int read_member(struct options *options, struct buf *error)
{
    return value_member(bytes_of_string(options->local.words[0]),
                        &options->subject, error);
}

static void put_add(struct member_call *call, const struct options *options)
{
    struct term_map map;

    call_put_node(call, options);
    map = call_options(call, call_shorter_timeout_ms(options));
    pair_string(&map, "address", options->subject.address.text);
}

/* Shows {ok, Voters} or {ok, Leader}. */
static void render_answer(struct buf *text, enum options_output output,
                          struct bytes answer)
{
    static const struct column voters[] = {{"VOTERS", "", cell_plain}, {0}};
    bool is_leader = term_has_type(answer, ETF_ATOM) && !term_is(answer, "ok");

    if (output == OPTIONS_JSON) {
        render_json(text, "member", is_leader ? "leader" : "voters", answer);
    } else if (is_leader) {
        cells_fill(text, answer, "LEADER\n{}\n");
    } else {
        render_whole_table(text, voters, answer);
    }
}

static const struct advice add_advice[] = {
    {"limit", NULL, CLI_EXIT_CONFIG,
     "a cluster has at most 7 voters; see docs/reference/limits.md"},
    {0},
};

const struct question member_add_question = {
    .module = "quorum_manager",
    .function = "add_member",
    .read_words = read_member,
    .put_call = put_add,
    .is_slow = true,
    .render = render_answer,
    .advice = add_advice,
};

const struct question member_remove_question = {
    .module = "quorum_manager",
    .function = "remove_member",
    .read_words = question_read_node,
    .put_call = call_put_node,
    .timeout = TIMEOUT_SHORTER,
    .is_slow = true,
    .render = render_answer,
};

const struct question member_transfer_question = {
    .module = "quorum_manager",
    .function = "transfer_leadership",
    .read_words = question_read_node,
    .put_call = call_put_node,
    .timeout = TIMEOUT_SHORTER,
    .is_slow = true,
    .render = render_answer,
};
