/* SPDX-License-Identifier: Apache-2.0
 * `quorate workers`: the nodes that run sandboxes. */
#include "cli/commands.h"

/* CPU in thousandths of a core, memory in MiB: committed and capacity. */
static const struct ask_column columns[] = {
    {"NAME", "name", NULL, NULL},
    {"UP", "up", NULL, NULL},
    {"MEMBER", "member", NULL, NULL},
    {"SANDBOXES", "sandboxes", NULL, NULL},
    {"CPU", "committed", "cpu", "capacity"},
    {"MEMORY", "committed", "memory", "capacity"},
    {"CPU%", "load", "cpu", NULL},
    {"MEM%", "load", "memory", NULL},
    {"SILENT", "silent_ms", NULL, NULL},
    {"STANDING", "standing", NULL, NULL},
    {"LABELS", "labels", NULL, NULL},
};

const struct question workers_question = {
    .module = "quorate",
    .function = "workers",
    .name = "workers",
    .columns = columns,
    .column_count = sizeof(columns) / sizeof(columns[0]),
};
