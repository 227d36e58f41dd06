/* SPDX-License-Identifier: Apache-2.0
 * `quorate members`: the members, their roles, and their standing. */
#include "cli/commands.h"

static void cell_absence(struct buf *text, struct bytes row, const char *path)
{
    if (term_get_bool(row, "left")) {
        buf_printf(text, "left");
    } else {
        cell_silence(text, row, path);
    }
}

static const struct column columns[] = {
    {"NAME", "name", cell_value},
    {"UP", "up", cell_value},
    {"ROLE", "role", cell_value},
    {"STANDING", "standing", cell_value},
    {"ADDRESS", "address", cell_value},
    {"SILENT", "silent_ms", cell_absence},
    {"ZONE", "zone", cell_value},
    {"HOST", "host", cell_value},
    {0},
};

enum { COLUMNS = sizeof(columns) / sizeof(columns[0]), LOCATION_COLUMNS = 2 };

static bool has_locations(struct bytes members)
{
    struct bytes first_host = bytes_of(NULL, 0);

    TERM_FOREACH (member, members) {
        struct bytes host = term_get_binary(member, "host");

        first_host = first_host.size == 0 ? host : first_host;
        if (term_get_binary(member, "zone").size > 0 ||
            (host.size > 0 && !bytes_equal(host, first_host))) {
            return true;
        }
    }
    return false;
}

/* On one machine without zones the last columns would say nothing. */
static void describe(struct buf *text, struct bytes members)
{
    struct column shown[COLUMNS];

    memcpy(shown, columns, sizeof(shown));
    if (!has_locations(members)) {
        shown[COLUMNS - 1 - LOCATION_COLUMNS] = (struct column){0};
    }
    render_table(text, shown, members);
}

const struct question members_question = {
    .module = "quorate",
    .function = "members",
    .name = "members",
    .columns = columns,
    .describe = describe,
};
