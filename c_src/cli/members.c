/* SPDX-License-Identifier: Apache-2.0
 * `quorate members`: the members, their roles, and their standing. */
#include "cli/commands.h"

static const struct column columns[] = {
    {"NAME", "name", cell_value},
    {"UP", "up", cell_value},
    {"ROLE", "role", cell_value},
    {"STANDING", "standing", cell_value},
    {"ADDRESS", "address", cell_value},
    {"SILENT", "silent_ms", cell_silence},
    {0},
};

const struct question members_question = {
    .module = "quorate",
    .function = "members",
    .name = "members",
    .columns = columns,
};
