/* SPDX-License-Identifier: Apache-2.0
 * `quorate explain`: why a sandbox got its worker, and its isolation policy. */
#include "cli/commands.h"

static const struct column columns[] = {
    {"WORKER", "node", cell_value},
    {"VERDICT", "verdict", cell_value},
    {"SCORE", "score", cell_value},
    {"CPU%", "cpu", cell_value},
    {"MEM%", "memory", cell_value},
    {"SANDBOXES", "sandboxes", cell_value},
    {"PREFERENCE", "preference", cell_value},
    {"LOAD_AGE_MS", "load_age_ms", cell_value},
    /* Only for a sandbox with `close_to`. */
    {"CLOSENESS", "closeness", cell_value},
    {"ROUND_TRIP_US", "round_trip_us", cell_value},
    {0},
};

enum { FIRST_CLOSENESS_COLUMN = 8 };

static bool has_round_trip(struct bytes candidates)
{
    TERM_FOREACH (row, candidates) {
        if (!term_is(term_get(row, "round_trip_us"), "undefined")) {
            return true;
        }
    }
    return false;
}

/* People get the table of workers, programs the whole map. */
static void describe(struct buf *text, struct bytes decision)
{
    struct bytes candidates = term_get(decision, "candidates");
    struct term_iterator first = term_elements(candidates);
    bool has_close_to = term_next(&first) && term_has(first.value, "closeness");
    struct column shown[sizeof(columns) / sizeof(columns[0])];

    memcpy(shown, columns, sizeof(columns));
    if (!has_close_to) {
        shown[FIRST_CLOSENESS_COLUMN].title = NULL;
    }
    render_table(text, shown, candidates);
    if (has_close_to && !has_round_trip(candidates)) {
        buf_printf(text,
                   "\nclose_to had no effect: no worker had measured that "
                   "node. Name an Erlang node\nthat is connected to the "
                   "workers; members and C nodes aren't measured.\n");
    }
    if (term_has(decision, "isolation")) {
        buf_printf(text, "\nisolation policy:\n");
        render_pairs(text, term_get(decision, "isolation"));
    }
}

const struct question explain_question = {
    .module = "node_selector",
    .function = "explain",
    .put_call = call_put_words,
    .name = "decision",
    .describe = describe,
};
