/* SPDX-License-Identifier: Apache-2.0
 * The questions of `quorate config`: how their answers and refusals are shown.
 */
#include "base/err.h"
#include "cli/commands.h"
#include "cli/output/columns.h"
#include "cli/output/refusal.h"
#include "settings/text.h"
#include "settings/timestamp.h"

/* --- Tables --------------------------------------------------------------- */

static void cell_time(struct buf *text, struct bytes row, const char *path)
{
    const struct timestamp time =
        timestamp_text(term_i64(cell_get(row, path)) / 1000, TIMESTAMP_S);

    buf_printf(text, "%.10s %s", time.text, time.text + strlen("2026-03-01T"));
}

static void cell_unless_hidden(struct buf *text, struct bytes row,
                               const char *path)
{
    if (!term_has(row, path) && term_get_bool(row, "hidden")) {
        buf_printf(text, "(hidden)");
    } else {
        cell_json(text, row, path);
    }
}

static const struct column list_columns[] = {
    {"KEY", "key", cell_plain},
    {"LABEL", "label", cell_plain},
    {"REVISION", "revision", cell_plain},
    {"VALUE", "value", cell_unless_hidden},
    {0},
};

static const struct column history_columns[] = {
    {"REVISION", "revision", cell_plain},
    {"TIME (UTC)", "time_ms", cell_time},
    {"ACTION", "action", cell_plain},
    {"KEYS", "keys", cell_names},
    {0},
};

static const struct column diff_columns[] = {
    {"KEY", "key", cell_plain},
    {"LABEL", "label", cell_plain},
    {"OLD", "old", cell_unless_hidden},
    {"NEW", "new", cell_unless_hidden},
    {0},
};

static const struct column worker_columns[] = {
    {"WORKER", "worker", cell_plain},
    {"STATUS", "status", cell_plain},
    {"REVISION", "revision", cell_plain},
    {0},
};

static const struct column reason_columns[] = {
    {"WORKER", "worker", cell_plain},
    {"MODULE", "module", cell_plain},
    {"REASON", "reason", cell_json},
    {0},
};

/* --- Answers -------------------------------------------------------------- */

static bool is_one_line(struct bytes text)
{
    while (text.size > 0) {
        uint32_t character;
        size_t size = text_first_character(text, &character);

        if (character == TEXT_NO_CHARACTER || !text_is_printable(character)) {
            return false;
        }
        text = bytes_of(text.data + size, text.size - size);
    }
    return true;
}

/* A text has no quotes here, so that scripts can use it. */
static void put_value(struct buf *text, struct bytes raw)
{
    bool is_text = term_has_type(raw, ETF_BINARY) ||
                   (term_atom(raw).size > 0 && !term_is(raw, "undefined"));

    if (raw.size == 0) {
        buf_printf(text, "(not set)");
    } else if (is_text && is_one_line(term_text(raw))) {
        buf_put_bytes(text, term_text(raw));
    } else {
        cell_json(text, raw, "");
    }
}

static void describe_value(struct buf *text, struct bytes answer)
{
    put_value(text, term_get(answer, "value"));
    buf_put_u8(text, '\n');
}

/* Shows {ok, Value, Revision} as the map of `watch`. */
static void render_value(struct buf *text, enum options_output output,
                         struct bytes answer)
{
    struct term_map map;
    struct buf term;

    buf_init(&term, RENDER_SIZE_MAX);
    map = term_map_begin(&term);
    pair_raw(&map, "revision", term_at(answer, 2));
    pair_raw(&map, "value", term_at(answer, 1));
    cells_fail(text,
               term_at(answer, 2).size == 0 ? ERR_MALFORMED : buf_error(&term));
    cells_fail(text,
               render(text, &config_watch_question, output, buf_bytes(&term)));
    buf_close(&term);
}

static void put_reasons(struct buf *text, struct bytes reasons)
{
    if (term_count(reasons) > 0) {
        buf_put_u8(text, '\n');
        render_table(text, reason_columns, reasons);
    }
}

static void describe_outcome(struct buf *text, struct bytes answer)
{
    static const char *const lists[] = {"applied", "refused", "silent"};
    struct columns columns;

    columns_init(&columns, 2);
    columns_put(&columns, "revision");
    cells_fill(&columns.text, answer,
               term_get_bool(answer, "changed") ? "{#revision}"
                                                : "{#revision} (unchanged)");
    columns_end_cell(&columns);
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        columns_put(&columns, lists[i]);
        cell_names(&columns.text, answer, lists[i]);
        columns_end_cell(&columns);
    }
    columns_print(&columns, text);
    columns_close(&columns);
    put_reasons(text, term_get(answer, "reasons"));
    if (term_get_bool(answer, "before_takeover")) {
        buf_printf(text, "\nwarning: this node has not taken over yet, so any "
                         "value in PostgreSQL will win; repeat this once "
                         "`quorate probe ready` passes\n");
    }
}

static void describe_status(struct buf *text, struct bytes answer)
{
    cells_fill(text, answer,
               "revision {#revision}, {#keys} values, {#size} bytes\n\n");
    render_table(text, worker_columns, term_get(answer, "workers"));
    put_reasons(text, term_get(answer, "reasons"));
}

/* Warns if the answer names a worker that lacks the revision. */
static enum cli_exit judge(const struct options *options, struct bytes answer)
{
    size_t lacking = term_count(term_get(answer, "refused")) +
                     term_count(term_get(answer, "silent"));

    (void)options;
    TERM_FOREACH (worker, term_get(answer, "workers")) {
        lacking += !term_is(term_get(worker, "status"), "applied");
    }
    return lacking > 0 ? CLI_EXIT_WARNING : CLI_EXIT_OK;
}

/* --- Errors --------------------------------------------------------------- */

static const struct advice errors[] = {
    {"not_found", "*", CLI_EXIT_DATAERR, "this key is not set"},
    {"refused", "*", CLI_EXIT_DATAERR,
     "nothing was changed, because a validation refused the values; correct "
     "them, or give --force"},
    {"stale_revision", "*", CLI_EXIT_TEMPFAIL,
     "nothing was changed, because the revision is not the expected one, but"},
    {"unknown_revision", "*", CLI_EXIT_DATAERR,
     "`quorate config history` doesn't have the revision"},
    {"store_unavailable", "*", CLI_EXIT_TEMPFAIL,
     "the member can't use PostgreSQL; see `quorate store status`. A change is "
     "in effect, but a takeover would undo it, so repeat it later"},
    {"too_large", "*", CLI_EXIT_DATAERR,
     "nothing was changed; the limits are 64 KiB for a value, and 512 KiB and "
     "4,096 keys in all, and are exceeded by"},
    {"duplicate_key", "*", CLI_EXIT_DATAERR, "a key is given twice:"},
    {"invalid_setting", "*", CLI_EXIT_DATAERR, "nothing was changed:"},
    {"sync_failed", "*", CLI_EXIT_WARNING,
     "see `quorate config status`; the revision is not applied on"},
    {"timeout", "*", CLI_EXIT_TEMPFAIL,
     "no answer in time; `quorate config history` shows whether a change was "
     "made"},
    {"busy", "*", CLI_EXIT_TEMPFAIL,
     "nothing was changed, because the cluster is overloaded, is merging, or "
     "is stopped for a final backup"},
    {0},
};

/* The detail of the error follows the text. */
static void put_advice(struct buf *text, const struct advice *advice,
                       struct bytes detail)
{
    buf_printf(text, "%s", advice->text);
    if (strcmp(advice->reason, "refused") == 0 && term_count(detail) > 0) {
        put_reasons(text, detail);
        buf_truncate(text, text->size - (text->size > 0)); /* the line end */
    } else if (detail.size > 0) {
        buf_put_u8(text, ' ');
        put_value(text, detail);
    }
}

/* --- Questions ------------------------------------------------------------ */

#define CALLS(called)                                              \
    .module = "config_sync", .function = (called), .judge = judge, \
    .advice = errors, .put_advice = put_advice

const struct question config_get_question = {CALLS("get"),
                                             .render = render_value};
const struct question config_watch_question = {
    CALLS("watch"), .name = "config_value", .describe = describe_value};
const struct question config_list_question = {
    CALLS("list"), .name = "config", .rows = "keys", .columns = list_columns};
const struct question config_set_question = {
    CALLS("set"), .name = "config_change", .is_slow = true,
    .describe = describe_outcome, .may_lack_words = true};
const struct question config_delete_question = {
    CALLS("delete"), .name = "config_change", .is_slow = true,
    .describe = describe_outcome};
const struct question config_revert_question = {
    CALLS("revert"), .name = "config_change", .is_slow = true,
    .describe = describe_outcome};
const struct question config_history_question = {
    CALLS("history"), .name = "config_history", .may_lack_words = true,
    .columns = history_columns};
const struct question config_diff_question = {
    CALLS("diff"), .name = "config_diff", .columns = diff_columns};
const struct question config_status_question = {
    CALLS("status"), .name = "config_status", .describe = describe_status};
const struct question config_sync_question = {
    CALLS("sync_configuration_across_cluster"), .name = "config_sync",
    .is_slow = true, .describe = describe_outcome};
