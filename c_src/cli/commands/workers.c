/* SPDX-License-Identifier: Apache-2.0
 * `quorate workers`: the nodes that run sandboxes. */
#include "cli/commands.h"

static void cell_committed(struct buf *text, struct bytes row, const char *path)
{
    cell_value(text, term_get(row, "committed"), path);
    buf_put_u8(text, '/');
    cell_value(text, term_get(row, "capacity"), path);
}

/* As `quorate worker label` takes them: "rack=7,zone=a". */
static void cell_labels(struct buf *text, struct bytes row, const char *path)
{
    TERM_FOREACH_PAIR (label, cell_get(row, path)) {
        cells_fill(text, label.key, label.index > 0 ? ",{}=" : "{}=");
        cell_plain(text, label.value, "");
    }
    buf_printf(text, "%s", term_count(cell_get(row, path)) == 0 ? "-" : "");
}

/* CPU in thousandths of a core, memory in MiB: committed and capacity. */
static const struct column columns[] = {
    {"NAME", "name", cell_value},
    {"UP", "up", cell_value},
    {"MEMBER", "member", cell_value},
    {"SANDBOXES", "sandboxes", cell_value},
    {"CPU", "cpu", cell_committed},
    {"MEMORY", "memory", cell_committed},
    {"CPU%", "load.cpu", cell_value},
    {"MEM%", "load.memory", cell_value},
    {"SILENT", "silent_ms", cell_silence},
    {"STANDING", "standing", cell_value},
    {"LABELS", "labels", cell_labels},
    {0},
};

const struct question workers_question = {
    .module = "quorate",
    .function = "workers",
    .name = "workers",
    .columns = columns,
};
