/* SPDX-License-Identifier: Apache-2.0 */
#include "trace/collection.h"

#include "base/err.h"
#include "base/numbers.h"
#include "etf/build.h"
#include "etf/term.h"
#include "trace/span.h"

#include <stdlib.h>

enum {
    TERMS_SIZE_MAX = 16 * 1024 * 1024,
    NODES_MAX = 8192,
    NODE_SIZE_MAX = 255,
};

struct row {
    struct trace_id trace;
    uint64_t id;
    uint64_t start_us;
    size_t node;     /* index in `nodes`; SIZE_MAX: none */
    int64_t time_us; /* by our clock; set by sort() */
    size_t at;       /* of the term; also the order of arrival */
    size_t size;
    bool is_copy;
};

struct node_row {
    int64_t ahead_us;
    uint64_t uncertainty_us; /* UINT64_MAX: its clock is unknown */
    bool is_missing;
    uint8_t size;
    uint8_t name[NODE_SIZE_MAX];
};

void collection_init(struct span_collection *collection, uint64_t seed)
{
    *collection = (struct span_collection){.seed = seed};
    buf_init(&collection->terms, TERMS_SIZE_MAX + SPAN_TERM_SIZE_MAX);
    buf_init(&collection->rows, COLLECTION_SPANS_MAX * sizeof(struct row));
    buf_init(&collection->nodes, NODES_MAX * sizeof(struct node_row));
}

void collection_close(struct span_collection *collection)
{
    buf_close(&collection->terms);
    buf_close(&collection->rows);
    buf_close(&collection->nodes);
}

static struct row *rows_of(const struct span_collection *collection,
                           size_t *ret_count)
{
    *ret_count = collection->rows.size / sizeof(struct row);
    return (struct row *)(void *)collection->rows.data;
}

static struct node_row *nodes_of(const struct span_collection *collection,
                                 size_t *ret_count)
{
    *ret_count = collection->nodes.size / sizeof(struct node_row);
    return (struct node_row *)(void *)collection->nodes.data;
}

/* --- Nodes ---------------------------------------------------------------- */

static struct bytes name_of(const struct node_row *row)
{
    return bytes_of(row->name, row->size);
}

static struct node_row *find_node(const struct span_collection *collection,
                                  struct bytes name)
{
    size_t count;
    struct node_row *nodes = nodes_of(collection, &count);

    for (size_t i = 0; i < count; i++) {
        if (bytes_equal(name_of(&nodes[i]), name)) {
            return &nodes[i];
        }
    }
    return NULL;
}

static struct node_row *find_or_add_node(struct span_collection *collection,
                                         struct bytes name)
{
    struct node_row *found = find_node(collection, name);
    struct node_row row = {.uncertainty_us = UINT64_MAX,
                           .size = (uint8_t)name.size};

    if (found == NULL && name.size > 0 && name.size <= NODE_SIZE_MAX) {
        memcpy(row.name, name.data, name.size);
        buf_put(&collection->nodes, &row, sizeof(row));
        found = find_node(collection, name);
    }
    collection->is_truncated = collection->is_truncated || found == NULL;
    return found;
}

static size_t node_index(struct span_collection *collection, struct bytes name)
{
    const struct node_row *row = find_or_add_node(collection, name);
    size_t count;

    return row == NULL ? SIZE_MAX
                       : (size_t)(row - nodes_of(collection, &count));
}

void collection_add_clock(struct span_collection *collection, struct bytes node,
                          uint64_t theirs_us, uint64_t asked_us,
                          uint64_t answered_us)
{
    uint64_t half_us = (answered_us - asked_us + 1) / 2;
    struct node_row *row = answered_us < asked_us || theirs_us > INT64_MAX / 2
                               ? NULL
                               : find_or_add_node(collection, node);

    if (row != NULL && half_us < row->uncertainty_us) {
        row->ahead_us = (int64_t)theirs_us - (int64_t)(asked_us + half_us);
        row->uncertainty_us = half_us;
    }
}

void collection_add_missing(struct span_collection *collection,
                            struct bytes node)
{
    struct node_row *row = find_or_add_node(collection, node);

    if (row != NULL) {
        row->is_missing = true;
    }
}

/* A difference within the uncertainty would only disturb the order of nodes
 * whose clocks agree. */
static int64_t ahead_of(const struct span_collection *collection, size_t node)
{
    size_t count;
    const struct node_row *nodes = nodes_of(collection, &count);
    const struct node_row *row = node < count ? &nodes[node] : NULL;

    return row != NULL && (uint64_t)llabs(row->ahead_us) > row->uncertainty_us
               ? row->ahead_us
               : 0;
}

/* --- Spans ---------------------------------------------------------------- */

int collection_add(struct span_collection *collection, struct bytes raw)
{
    struct span span;
    struct row row;
    int rv;

    if (collection->terms.size > TERMS_SIZE_MAX ||
        buf_error(&collection->rows) != 0) {
        collection->is_truncated = true;
        return 0;
    }
    rv = span_read_term(raw, collection->seed, &span);
    if (rv != 0) {
        return rv;
    }
    row = (struct row){.trace = span.trace,
                       .id = span.id,
                       .start_us = span.start_us,
                       .node = node_index(collection, span.node),
                       .at = collection->terms.size,
                       .is_copy = span.is_copy};
    span_put_term(&collection->terms, &span);
    row.size = collection->terms.size - row.at;
    if (buf_error(&collection->terms) == 0) {
        buf_put(&collection->rows, &row, sizeof(row));
    }
    if (buf_error(&collection->terms) != 0 ||
        buf_error(&collection->rows) != 0) {
        collection->is_truncated = true;
    }
    return 0;
}

int collection_add_list(struct span_collection *collection, struct bytes raw)
{
    struct term_iterator spans = term_elements(raw);

    while (term_next(&spans)) {
        spans.error = collection_add(collection, spans.value);
    }
    return spans.error == 0 ? 0 : ERR_MALFORMED;
}

static bool is_same(const struct row *a, const struct row *b)
{
    return a->id == b->id && trace_id_equal(a->trace, b->trace);
}

/* Of equal spans, the leader's comes first. */
static int by_identity(const void *one, const void *other)
{
    const struct row *a = (const struct row *)one;
    const struct row *b = (const struct row *)other;
    int order = u64_compare(a->id, b->id);

    order = order != 0 ? order : u64_compare(a->trace.low, b->trace.low);
    order = order != 0 ? order : u64_compare(a->trace.high, b->trace.high);
    order = order != 0 ? order : u64_compare(a->is_copy, b->is_copy);
    return order != 0 ? order : u64_compare(a->at, b->at);
}

static int by_time(const void *one, const void *other)
{
    const struct row *a = (const struct row *)one;
    const struct row *b = (const struct row *)other;

    if (a->time_us != b->time_us) {
        return a->time_us < b->time_us ? -1 : 1;
    }
    return u64_compare(a->at, b->at);
}

static const struct row *sort(struct span_collection *collection,
                              size_t *ret_count)
{
    size_t count;
    struct row *rows = rows_of(collection, &count);
    size_t kept = 0;

    if (count > 0) {
        qsort(rows, count, sizeof(*rows), by_identity);
        for (size_t i = 0; i < count; i++) {
            rows[i].time_us =
                (int64_t)rows[i].start_us - ahead_of(collection, rows[i].node);
            if (kept == 0 || !is_same(&rows[kept - 1], &rows[i])) {
                rows[kept++] = rows[i];
            }
        }
        qsort(rows, kept, sizeof(*rows), by_time);
        buf_truncate(&collection->rows, kept * sizeof(*rows));
    }
    *ret_count = kept;
    return rows;
}

size_t collection_traces(struct span_collection *collection,
                         struct trace_id *ret_traces, size_t count_max)
{
    size_t left;
    const struct row *rows = sort(collection, &left);
    size_t count = 0;

    for (; left > 0; left--) {
        size_t i = 0;

        while (i < count &&
               !trace_id_equal(ret_traces[i], rows[left - 1].trace)) {
            i++;
        }
        if (i == count_max) {
            collection->is_truncated = true;
            break;
        }
        if (i == count) {
            ret_traces[count++] = rows[left - 1].trace;
        }
    }
    return count;
}

void collection_put_spans(struct span_collection *collection, struct buf *term)
{
    size_t count;
    const struct row *rows = sort(collection, &count);

    etf_put_list(term, (uint32_t)count);
    for (size_t i = 0; i < count; i++) {
        etf_put_raw(
            term, bytes_of(collection->terms.data + rows[i].at, rows[i].size));
    }
    etf_put_nil(term);
}

static void put_missing(const struct node_row *nodes, size_t count,
                        struct buf *term)
{
    struct term_list list = term_list_begin(term);

    for (size_t i = 0; i < count; i++) {
        if (nodes[i].is_missing) {
            etf_put_atom_bytes(term_list_add(&list), name_of(&nodes[i]));
        }
    }
    term_list_end(&list);
}

static void put_clocks(const struct node_row *nodes, size_t count,
                       struct buf *term)
{
    struct term_map map = term_map_begin(term);
    struct term_map inner;

    for (size_t i = 0; i < count; i++) {
        if (nodes[i].uncertainty_us != UINT64_MAX) {
            etf_put_atom_bytes(pair_begin(&map), name_of(&nodes[i]));
            inner = term_map_begin(term);
            pair_i64(&inner, "ahead", nodes[i].ahead_us);
            pair_u64(&inner, "uncertainty", nodes[i].uncertainty_us);
        }
    }
}

void collection_put(struct span_collection *collection, struct buf *term)
{
    size_t count;
    const struct node_row *nodes = nodes_of(collection, &count);
    struct term_map map = term_map_begin(term);

    collection_put_spans(collection, pair_key(&map, "spans"));
    put_missing(nodes, count, pair_key(&map, "missing"));
    put_clocks(nodes, count, pair_key(&map, "clocks"));
    pair_bool(&map, "truncated", collection->is_truncated);
}
