/* SPDX-License-Identifier: Apache-2.0
 * The question of `quorate names`. */
#include "cli/client/question.h"
#include "cli/commands.h"
#include "cli/output/cells.h"

/* A name is any term. JSON shows all of it, and tells "clock" from clock. */
static void cell_name(struct buf *text, struct bytes row, const char *path)
{
    struct etf_reader reader = etf_reader_of(cell_get(row, path));
    struct bytes atom;

    if (etf_read_atom(&reader, &atom) == 0) {
        buf_put_bytes(text, atom);
    } else {
        cell_json(text, row, path);
    }
}

static void cell_node_of(struct buf *text, struct bytes row, const char *path)
{
    struct etf_reader reader = etf_reader_of(cell_get(row, path));
    struct etf_pid pid;

    if (etf_read_pid(&reader, &pid) == 0) {
        buf_put_bytes(text, pid.node);
    } else {
        buf_put_u8(text, '-');
    }
}

static const struct column columns[] = {
    {"NAME", "name", cell_name},
    {"NODE", "pid", cell_node_of},
    {"EPOCH", "epoch", cell_value},
    {0},
};

const struct question names_question = {.module = "consistency_manager",
                                        .function = "names",
                                        .name = "names",
                                        .columns = columns};
