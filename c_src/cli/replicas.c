/* SPDX-License-Identifier: Apache-2.0
 * `quorate replicas`: which states have all of their replicas, by member. */
#include "cli/commands.h"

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
const struct question recover_states_question = {
    .module = "quorum_manager",
    .function = "accept_surviving_replicas",
    .name = "recover_states",
};
