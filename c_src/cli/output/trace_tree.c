/* SPDX-License-Identifier: Apache-2.0
 * Durations are exact, since each was measured on one node. The start of a span
 * on another node than its parent's is an estimate: it is corrected by the
 * measured difference of the clocks, and kept within its parent. */
#include "cli/output/trace_tree.h"

#include "base/err.h"
#include "base/mem.h"
#include "cli/output/cells.h"
#include "cli/output/columns.h"
#include "etf/term.h"
#include "settings/text.h"
#include "settings/timestamp.h"
#include "trace/collection.h"
#include "trace/span.h"

#include "json/json.h"
#include <stdlib.h>

enum {
    TRACES_SHOWN = 10,
    INDENT_MAX = 32,
    CLOCK_SHOWN_US = 1000, /* smaller differences are not worth a line */
};

struct row {
    struct span span;
    struct row *parent; /* in the drawing; NULL: a root */
    int64_t at_us;      /* its start, after that of the trace */
    bool is_placed;
    bool is_last; /* of its parent's children */
};

struct tree {
    struct row *rows; /* sorted by time */
    size_t count;
    struct bytes clocks; /* raw map */
    int64_t origin_us;   /* start of the current trace */
    struct columns columns;
};

static void put_ms(struct buf *text, uint64_t us)
{
    buf_printf(text, "%llu.%02u", (unsigned long long)(us / 1000),
               (unsigned)(us % 1000 / 10));
}

/* Users' text must not control the terminal. */
static void put_text(struct buf *text, struct bytes bytes)
{
    while (bytes.size > 0) {
        uint32_t character;
        size_t size = text_first_character(bytes, &character);
        bool is_safe =
            character != TEXT_NO_CHARACTER && text_is_printable(character);

        buf_put_bytes(text, is_safe ? bytes_of(bytes.data, size)
                                    : bytes_of_string("?"));
        bytes = bytes_of(bytes.data + size, bytes.size - size);
    }
}

/* --- Clocks --------------------------------------------------------------- */

/* Returns how far a clock is ahead; 0 if that is within the uncertainty. */
static int64_t ahead_us(struct bytes clock)
{
    int64_t us = term_i64(term_get(clock, "ahead"));

    return us < INT64_MIN / 4 || us > INT64_MAX / 4 ||
                   (uint64_t)llabs(us) <= term_get_u64(clock, "uncertainty")
               ? 0
               : us;
}

static int64_t corrected_us(const struct tree *tree, const struct span *span)
{
    struct bytes clock;

    return (int64_t)span->start_us -
           (term_find_named(tree->clocks, span->node, &clock) ? ahead_us(clock)
                                                              : 0);
}

static void put_clocks(const struct tree *tree, struct buf *text)
{
    TERM_FOREACH_PAIR (clock, tree->clocks) {
        if (llabs(ahead_us(clock.value)) >= CLOCK_SHOWN_US) {
            buf_printf(text, "clock: ");
            put_text(text, term_atom(clock.key));
            buf_printf(text, " is ");
            put_ms(text, (uint64_t)llabs(ahead_us(clock.value)));
            buf_printf(text, " ms (+/- ");
            put_ms(text, term_get_u64(clock.value, "uncertainty"));
            buf_printf(text, ") %s the member that was asked\n",
                       ahead_us(clock.value) > 0 ? "ahead of" : "behind");
        }
    }
}

/* --- One trace ------------------------------------------------------------ */

static int64_t start_of(const struct tree *tree, const struct row *row)
{
    const struct row *parent = row->parent;
    int64_t after_us;
    int64_t latest_us;

    if (parent == NULL) {
        after_us = corrected_us(tree, &row->span) - tree->origin_us;
        return after_us > 0 ? after_us : 0;
    }
    after_us =
        corrected_us(tree, &row->span) - corrected_us(tree, &parent->span);
    latest_us =
        (int64_t)parent->span.duration_us - (int64_t)row->span.duration_us;
    /* A cast may be handled after its parent has ended. */
    if (!bytes_equal(row->span.node, parent->span.node) && latest_us >= 0 &&
        !bytes_is(parent->span.name, "cast") && after_us > latest_us) {
        after_us = latest_us;
    }
    return parent->at_us + (after_us > 0 ? after_us : 0);
}

static void put_branches(struct buf *text, const struct row *row)
{
    const struct row *path[INDENT_MAX];
    size_t depth = 0;

    for (; row->parent != NULL && depth < INDENT_MAX; row = row->parent) {
        path[depth++] = row;
    }
    for (; depth > 1; depth--) {
        buf_printf(text, "%s", path[depth - 1]->is_last ? "   " : "|  ");
    }
    if (depth == 1) {
        buf_printf(text, "%s", path[0]->is_last ? "`- " : "|- ");
    }
}

static void put_key(struct buf *text, size_t begin, struct bytes key)
{
    buf_printf(text, "%s", text->size > begin ? " " : "");
    buf_put_bytes(text, key);
    buf_put_u8(text, '=');
}

static void put_pair(struct buf *text, size_t begin, const char *key,
                     struct bytes value)
{
    if (value.size > 0) {
        put_key(text, begin, bytes_of_string(key));
        buf_put_bytes(text, value);
    }
}

static void put_details(struct buf *text, const struct row *row)
{
    const struct span *span = &row->span;
    size_t begin = text->size;

    put_pair(text, begin, "error", span->error);
    if (row->parent == NULL ||
        !bytes_equal(span->sandbox, row->parent->span.sandbox)) {
        put_pair(text, begin, "sandbox", span->sandbox);
    }
    for (size_t i = 0; i < span->attribute_count; i++) {
        const struct span_attribute *attribute = &span->attributes[i];

        put_key(text, begin, attribute->key);
        if (attribute->is_number) {
            buf_printf(text, "%llu", (unsigned long long)attribute->number);
        } else {
            buf_put_bytes(text, attribute->text);
        }
    }
    if (span->kind == SPAN_EVENT) {
        put_pair(text, begin, "operation", span->operation);
        put_key(text, begin, bytes_of_string("metadata"));
        (void)(json_put_term(text, span->metadata) == 0);
    }
}

static void put_row(struct tree *tree, struct row *row)
{
    struct columns *columns = &tree->columns;

    row->is_placed = true;
    row->at_us = start_of(tree, row);
    put_branches(&columns->text, row);
    buf_put_bytes(&columns->text, row->span.name);
    columns_end_cell(columns);
    buf_put_bytes(&columns->text, row->span.node);
    columns_end_cell(columns);
    put_ms(&columns->text, (uint64_t)row->at_us);
    columns_end_cell(columns);
    if (row->span.kind == SPAN_EVENT) {
        buf_printf(&columns->text, "event");
    } else {
        put_ms(&columns->text, row->span.duration_us);
    }
    columns_end_cell(columns);
    put_details(&columns->text, row);
    columns_end_cell(columns);
}

/* Returns the first child from `from` on that isn't drawn yet, or NULL. */
static struct row *next_child(const struct tree *tree, const struct row *parent,
                              struct row *from)
{
    for (; from < tree->rows + tree->count; from++) {
        if (!from->is_placed && from->span.parent == parent->span.id &&
            trace_id_equal(from->span.trace, parent->span.trace)) {
            return from;
        }
    }
    return NULL;
}

static void put_subtree(struct tree *tree, struct row *root)
{
    struct row *row = root;

    put_row(tree, root);
    while (row != NULL) {
        struct row *child = next_child(tree, row, tree->rows);

        if (child == NULL) {
            row = row->parent;
            continue;
        }
        child->parent = row;
        child->is_last = next_child(tree, row, child + 1) == NULL;
        put_row(tree, child);
        row = child;
    }
}

static bool has_parent(const struct tree *tree, const struct span *span)
{
    for (size_t i = 0; span->parent != 0 && i < tree->count; i++) {
        if (tree->rows[i].span.id == span->parent &&
            trace_id_equal(tree->rows[i].span.trace, span->trace)) {
            return true;
        }
    }
    return false;
}

static void put_title(struct buf *text, const struct span *first)
{
    const struct trace_text id = trace_id_text(first->trace);
    const struct timestamp time =
        timestamp_text((int64_t)(first->start_us / 1000), TIMESTAMP_MS);

    buf_printf(text, "trace %s  %.10s %.12s UTC\n", id.text, time.text,
               time.text + strlen("2026-03-01T"));
}

static void put_links(struct buf *text, const struct span *span)
{
    for (size_t i = 0; i < span->link_count; i++) {
        const struct trace_text id = trace_id_text(span->links[i].trace);

        buf_printf(text, "link: ");
        put_text(text, span->links[i].relation);
        buf_printf(text, " %s\n", id.text);
    }
}

static void put_trace(struct tree *tree, const struct row *first,
                      struct buf *text)
{
    static const char *const titles[] = {"SPAN", "NODE", "START_MS", "TOOK_MS",
                                         "DETAILS"};
    const size_t title_count = sizeof(titles) / sizeof(titles[0]);
    struct trace_id trace = first->span.trace;
    bool has_origin = false;

    put_title(text, &first->span);
    columns_init(&tree->columns, title_count);
    tree->columns.line_width = 0; /* a cut tree or id would be useless */
    for (size_t i = 0; i < title_count; i++) {
        columns_put(&tree->columns, titles[i]);
    }
    /* The second pass draws spans whose parents form a cycle. */
    for (size_t i = 0; i < 2 * tree->count; i++) {
        struct row *row = &tree->rows[i % tree->count];

        if (!row->is_placed && trace_id_equal(row->span.trace, trace) &&
            (i >= tree->count || !has_parent(tree, &row->span))) {
            tree->origin_us =
                has_origin ? tree->origin_us : corrected_us(tree, &row->span);
            has_origin = true;
            put_subtree(tree, row);
        }
    }
    columns_print(&tree->columns, text);
    columns_close(&tree->columns);
    for (size_t i = 0; i < tree->count; i++) {
        if (trace_id_equal(tree->rows[i].span.trace, trace)) {
            put_links(text, &tree->rows[i].span);
        }
    }
}

/* --- All traces ----------------------------------------------------------- */

/* Returns the first row of a trace, given its last row; else NULL. */
static const struct row *first_for_last(const struct tree *tree, size_t index)
{
    struct trace_id trace = tree->rows[index].span.trace;
    const struct row *first = tree->rows;

    for (size_t i = index + 1; i < tree->count; i++) {
        if (trace_id_equal(tree->rows[i].span.trace, trace)) {
            return NULL;
        }
    }
    while (!trace_id_equal(first->span.trace, trace)) {
        first++;
    }
    return first;
}

/* Calls must not hide the ownerships of a sandbox, so each kind has a limit of
 * its own. */
static void put_traces(struct tree *tree, struct buf *text)
{
    const struct row *shown[2 * TRACES_SHOWN];
    size_t counts[2] = {0};
    size_t count = 0;
    size_t left_out = 0;

    for (size_t i = tree->count; i > 0; i--) {
        const struct row *row = first_for_last(tree, i - 1);
        size_t *same_kind;

        if (row == NULL) {
            continue;
        }
        same_kind = &counts[bytes_is(row->span.name, "ownership")];
        if (*same_kind < TRACES_SHOWN) {
            *same_kind += 1;
            shown[count++] = row;
        } else {
            left_out++;
        }
    }
    if (left_out > 0) {
        buf_printf(text, "%zu older traces are left out; -o json has them\n\n",
                   left_out);
    }
    for (; count > 0; count--) {
        put_trace(tree, shown[count - 1], text);
        buf_printf(text, "%s", count > 1 ? "\n" : "");
    }
}

static int read_rows(struct tree *tree, struct bytes spans)
{
    struct term_iterator list = term_elements(spans);

    if (term_count(spans) > COLLECTION_SPANS_MAX) {
        return ERR_MALFORMED;
    }
    tree->rows = mem_alloc_array(term_count(spans), sizeof(*tree->rows));
    if (tree->rows == NULL) {
        return ERR_NOMEM;
    }
    while (term_next(&list)) {
        list.error =
            span_read_term(list.value, 1, &tree->rows[tree->count++].span);
    }
    return list.error;
}

void trace_tree_put(struct buf *text, struct bytes answer)
{
    struct tree tree = {.clocks = term_get(answer, "clocks")};
    int rv = read_rows(&tree, term_get(answer, "spans"));

    if (rv == 0) {
        put_traces(&tree, text);
        put_clocks(&tree, text);
    }
    TERM_FOREACH (node, term_get(answer, "missing")) {
        buf_printf(text, "missing: ");
        put_text(text, term_atom(node));
        buf_printf(text, " did not answer\n");
    }
    if (term_get_bool(answer, "truncated")) {
        buf_printf(text, "truncated: only the newest spans were collected\n");
    }
    mem_free(tree.rows);
    cells_fail(text, rv);
}
