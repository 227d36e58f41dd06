/* SPDX-License-Identifier: Apache-2.0
 * `quorate replicas`: which states have all of their replicas, by member. */
#include "cli/commands.h"
#include "settings/value.h"

static const struct column columns[] = {
    {"NAME", "name", cell_value},
    {"UP", "up", cell_value},
    {"STORES", "stores", cell_value},
    {"STATES", "states", cell_value},
    {"MOVING", "moving", cell_value},
    {"COMPLETE", "complete", cell_value},
    {"WAITING", "waiting", cell_value},
    {"UNREACHABLE", "unreachable", cell_value},
    {0},
};

const struct question replicas_question = {
    .module = "quorate",
    .function = "replicas",
    .name = "replicas",
    .columns = columns,
};

/* `quorate recover states`: node/states/repair/survivors.c. */

static int read_lost(struct options *options, struct buf *error)
{
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < options->local.word_count; i++) {
        rv = value_name(bytes_of_string(options->local.words[i]),
                        options->subject.name, error);
    }
    return rv;
}

static void put_accept(struct member_call *call, const struct options *options)
{
    struct term_list lost = term_list_begin(call_argument(call));

    for (size_t i = 0; i < options->local.word_count; i++) {
        etf_put_atom(term_list_add(&lost), options->local.words[i]);
    }
    term_list_end(&lost);
}

const struct question recover_states_question = {
    .module = "quorum_manager",
    .function = "accept_surviving_replicas",
    .put_call = put_accept,
    .read_words = read_lost,
    .may_lack_words = true,
    .name = "recover_states",
};
