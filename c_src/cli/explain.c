/* SPDX-License-Identifier: Apache-2.0
 * `quorate explain`: why a sandbox got its worker, and its isolation policy. */
#include "base/err.h"
#include "cli/commands.h"
#include "cli/render.h"
#include "etf/reader.h"
#include "etf/writer.h"

static const struct ask_column columns[] = {
    {"WORKER", "node", NULL, NULL},
    {"VERDICT", "verdict", NULL, NULL},
    {"SCORE", "score", NULL, NULL},
    {"CPU%", "cpu", NULL, NULL},
    {"MEM%", "memory", NULL, NULL},
    {"SANDBOXES", "sandboxes", NULL, NULL},
    {"PREFERENCE", "preference", NULL, NULL},
    {"LOAD_AGE_MS", "load_age_ms", NULL, NULL},
    /* Only for a sandbox with `close_to`. */
    {"CLOSENESS", "closeness", NULL, NULL},
    {"ROUND_TRIP_US", "round_trip_us", NULL, NULL},
};

enum { CLOSENESS_COLUMNS = 2 };

static int read_words(struct options *options, struct buf *error)
{
    if (options->local.word_count == 1) {
        return 0;
    }
    buf_printf(error, "give the id of the sandbox");
    return ERR_BADARG;
}

static void put_call(struct buf *out, const struct options *options)
{
    etf_put_tuple(out, 3);
    etf_put_atom(out, "node_selector");
    etf_put_atom(out, "explain");
    etf_put_list(out, 1);
    etf_put_string_binary(out, options->local.words[0]);
    etf_put_nil(out);
}

/* Returns the value of a key in a map of atoms. */
static int find(struct bytes map, const char *wanted, struct bytes *ret_value)
{
    struct etf_reader reader = etf_reader_of(map);
    struct bytes key;
    uint32_t pairs;
    int rv = etf_read_map(&reader, &pairs);

    while (rv == 0 && pairs-- > 0) {
        rv = etf_read_atom(&reader, &key);
        rv = rv == 0 ? etf_read_raw(&reader, ret_value) : rv;
        if (rv == 0 && bytes_is(key, wanted)) {
            return 0;
        }
    }
    return rv == 0 ? ERR_MALFORMED : rv;
}

static int render_candidates(struct buf *text, struct bytes rows)
{
    struct question candidates = {
        .name = "candidates",
        .columns = columns,
        .column_count = sizeof(columns) / sizeof(columns[0]),
    };
    struct etf_reader reader = etf_reader_of(rows);
    struct etf_list list;
    struct bytes first;
    bool has_first = false;

    if (etf_list_begin(&reader, &list) != 0 ||
        etf_list_next(&list, &has_first) != 0 || !has_first ||
        etf_read_raw(&list.element, &first) != 0 ||
        find(first, "closeness", &first) != 0) {
        candidates.column_count -= CLOSENESS_COLUMNS;
    }
    return render(text, &candidates, OPTIONS_TABLE, rows);
}

/* People get the table of workers, programs the whole map. */
static int render_decision(struct buf *text, enum options_output output,
                           struct bytes answer)
{
    static const struct question whole = {.name = "decision"};
    struct etf_reader reader = etf_reader_of(answer);
    struct bytes decision;
    struct bytes rows;
    struct bytes policy;
    int rv;

    if (etf_read_tuple_of(&reader, 2) != 0 || !etf_take_atom(&reader, "ok") ||
        etf_read_raw(&reader, &decision) != 0 ||
        find(decision, "candidates", &rows) != 0) {
        return ERR_MALFORMED;
    }
    if (output != OPTIONS_TABLE) {
        return render(text, &whole, output, decision);
    }
    rv = render_candidates(text, rows);
    if (rv == 0 && find(decision, "isolation", &policy) == 0) {
        buf_printf(text, "\nisolation policy:\n");
        rv = render(text, &whole, output, policy);
    }
    return rv;
}

const struct question explain_question = {
    .put_call = put_call,
    .read_words = read_words,
    .render = render_decision,
};
