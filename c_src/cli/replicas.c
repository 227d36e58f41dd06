/* SPDX-License-Identifier: Apache-2.0
 * `quorate replicas`: which states have all of their replicas, by member. */
#include "cli/commands.h"
#include "etf/writer.h"
#include "settings/value.h"

static const struct ask_column columns[] = {
    {"NAME", "name", NULL, NULL},
    {"UP", "up", NULL, NULL},
    {"STORES", "stores", NULL, NULL},
    {"STATES", "states", NULL, NULL},
    {"MOVING", "moving", NULL, NULL},
    {"COMPLETE", "complete", NULL, NULL},
    {"WAITING", "waiting", NULL, NULL},
    {"UNREACHABLE", "unreachable", NULL, NULL},
};

const struct question replicas_question = {
    .module = "quorate",
    .function = "replicas",
    .name = "replicas",
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0]),
};

/* `quorate recover states`: node/states/survivors.c. */

static int read_lost(struct options *options, struct buf *error)
{
    int rv = 0;

    for (size_t i = 0; rv == 0 && i < options->local.word_count; i++) {
        rv = value_name(bytes_of_string(options->local.words[i]),
                        options->subject.name, error);
    }
    return rv;
}

static void put_accept(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "quorum_manager");
    etf_put_atom(out, "accept_surviving_replicas");
    etf_put_list(out, 1);
    if (options->local.word_count > 0) {
        etf_put_list(out, (uint32_t)options->local.word_count);
    }
    for (size_t i = 0; i < options->local.word_count; i++) {
        etf_put_atom(out, options->local.words[i]);
    }
    etf_put_nil(out);
    etf_put_nil(out);
}

const struct question recover_states_question = {
    .put_call = put_accept,
    .read_words = read_lost,
    .may_lack_words = true,
    .name = "recover_states",
};
