/* SPDX-License-Identifier: Apache-2.0 */
#include "node/violations/violations.h"

#include "base/err.h"
#include "base/mem.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/calls/handlers.h"
#include "node/links/links.h"
#include "node/shared/metric_read.h"
#include "node/violations/violation_table.h"

#include <stdlib.h>

enum {
    KINDS_MAX = 48, /* values of the metric's label, besides `other` */
    ROWS_SIZE_MAX = VIOLATION_ROWS_MAX * 1024,
};

struct kind_count {
    uint8_t name[VIOLATION_KIND_SIZE_MAX];
    size_t size;
    uint64_t count;
};

struct violations {
    struct violation_table table;
    struct kind_count kinds[KINDS_MAX];
    size_t kind_count;
    uint64_t other_kinds;
    uint64_t dropped;
};

/* --- Terms ---------------------------------------------------------------- */

static bool is_kind(struct bytes name)
{
    for (size_t i = 0; i < name.size; i++) {
        uint8_t byte = name.data[i];

        if ((byte < 'a' || byte > 'z') && (byte < '0' || byte > '9') &&
            byte != '_') {
            return false;
        }
    }
    return name.size > 0 && name.size <= VIOLATION_KIND_SIZE_MAX;
}

/* Reads {Id, Kind, Object, Count}; with the arity 7 also Worker, First and
 * Last. */
static int read_report(struct bytes raw, uint32_t arity, struct violation *row)
{
    struct bytes object;
    struct term_pattern tuple =
        AS_TUPLE(AS_BINARY_IN(&row->sandbox, 0, REGISTRY_ID_SIZE_MAX),
                 AS_ATOM(&row->kind), AS_RAW(&object),
                 AS_U64_IN(&row->count, 1, UINT64_MAX),
                 AS_ATOM_IN(&row->worker, 0, REGISTRY_NODE_SIZE_MAX),
                 AS_U64(&row->first_ms), AS_U64(&row->last_ms));

    tuple.max = arity;
    if (term_match(raw, &tuple) != 0 || !is_kind(row->kind)) {
        return ERR_MALFORMED;
    }
    row->has_object =
        TERM_MATCH(object, AS_BINARY_IN(&row->object, 0,
                                        VIOLATION_OBJECT_SIZE_MAX)) == 0;
    return row->has_object || term_is(object, "undefined") ? 0 : ERR_MALFORMED;
}

static void put_binary_if(struct buf *term, bool is_there, struct bytes bytes)
{
    if (is_there) {
        etf_put_binary(term, bytes);
    } else {
        etf_put_atom(term, "undefined");
    }
}

static void put_row(void *arg, const struct violation *row)
{
    struct buf *term = (struct buf *)arg;

    etf_put_tuple(term, 7);
    etf_put_binary(term, row->sandbox);
    etf_put_atom_bytes(term, row->kind);
    put_binary_if(term, row->has_object, row->object);
    etf_put_u64(term, row->count);
    etf_put_atom_bytes(term, row->worker);
    etf_put_u64(term, row->first_ms);
    etf_put_u64(term, row->last_ms);
}

static void put_map(struct buf *term, const struct violation *row)
{
    struct term_map map = term_map_begin(term);

    pair_optional_binary(&map, "sandbox", row->sandbox);
    pair_atom_bytes(&map, "kind", row->kind);
    put_binary_if(pair_key(&map, "object"), row->has_object, row->object);
    pair_u64(&map, "count", row->count);
    pair_optional_atom(&map, "worker", row->worker);
    pair_u64(&map, "first", row->first_ms);
    pair_u64(&map, "last", row->last_ms);
}

/* --- Reports of workers --------------------------------------------------- */

static uint64_t *counter_of(struct violations *violations,
                            const struct violation *report)
{
    struct kind_count *kind = violations->kinds;

    if (report->sandbox.size == 0) {
        return &violations->dropped;
    }
    for (size_t i = 0; i < violations->kind_count; i++, kind++) {
        if (bytes_equal(bytes_of(kind->name, kind->size), report->kind)) {
            return &kind->count;
        }
    }
    if (violations->kind_count == KINDS_MAX ||
        bytes_is(report->kind, "other")) {
        return &violations->other_kinds;
    }
    violations->kind_count++;
    kind->size = report->kind.size;
    memcpy(kind->name, report->kind.data, kind->size);
    return &kind->count;
}

void violations_receive_report(struct node *node, struct link *link,
                               struct bytes body)
{
    struct violations *violations = node->violations;
    struct term_iterator rows = term_elements(body);
    const uint64_t now_ms = sys_wall_ms();

    if (body.size > ROWS_SIZE_MAX ||
        link->inbox_peer.name.size > REGISTRY_NODE_SIZE_MAX) {
        rows.error = ERR_LIMIT;
    }
    while (term_next(&rows)) {
        struct violation report = {.worker = link->inbox_peer.name,
                                   .first_ms = now_ms,
                                   .last_ms = now_ms};

        if (read_report(rows.value, 4, &report) != 0) {
            violations->dropped++;
        } else if (violation_table_add(&violations->table, &report) != 0) {
            violations->dropped += report.count;
        } else {
            *counter_of(violations, &report) += report.count;
        }
    }
    node->counters.unknown_messages += rows.error != 0;
}

/* --- Among members -------------------------------------------------------- */

static void tick(struct node *node)
{
    struct violation_table *table = &node->violations->table;
    const struct violation *row;
    struct buf rows;
    struct term_list list = term_list_begin(&rows);

    if (list_is_empty(&table->updates)) {
        return;
    }
    buf_init(&rows, ROWS_SIZE_MAX);
    while ((row = violation_table_take_updates(table)) != NULL) {
        put_row(term_list_add(&list), row);
    }
    term_list_end(&list);
    links_tell_members(node, "violations", &rows);
    buf_close(&rows);
}

static void member_up(struct node *node, struct member *member)
{
    const struct violation_table *table = &node->violations->table;
    struct buf rows;

    if (table->count == 0) {
        return;
    }
    buf_init(&rows, ROWS_SIZE_MAX);
    etf_put_list(&rows, (uint32_t)table->count);
    violation_table_each(table, bytes_of(NULL, 0), put_row, &rows);
    etf_put_nil(&rows);
    links_tell(node, links_member(node, member->id), "violations", &rows);
    buf_close(&rows);
}

static int receive_rows(struct node *node, struct link *link, struct bytes body,
                        struct blob *shared)
{
    struct term_iterator rows = term_elements(body);

    (void)link;
    (void)shared;
    if (body.size > ROWS_SIZE_MAX) {
        return ERR_LIMIT;
    }
    while (term_next(&rows)) {
        struct violation row = {.count = 0};

        rows.error = read_report(rows.value, 7, &row);
        if (rows.error == 0 &&
            violation_table_merge(&node->violations->table, &row) != 0) {
            node->counters.dropped_messages++;
        }
    }
    return rows.error;
}

/* --- Answers -------------------------------------------------------------- */

struct selected {
    const struct violation *row;
    size_t position; /* decides between equal times */
};

struct selection {
    struct selected *all;
    size_t count;
};

static void select_row(void *arg, const struct violation *row)
{
    struct selection *selection = (struct selection *)arg;

    selection->all[selection->count] = (struct selected){row, selection->count};
    selection->count++;
}

static int newest_first(const void *left, const void *right)
{
    const struct selected *a = (const struct selected *)left;
    const struct selected *b = (const struct selected *)right;

    if (a->row->last_ms != b->row->last_ms) {
        return a->row->last_ms > b->row->last_ms ? -1 : 1;
    }
    return (a->position < b->position) - (a->position > b->position);
}

void violations_put(const struct node *node, struct bytes id, size_t limit,
                    struct buf *term)
{
    const struct violation_table *table = &node->violations->table;
    struct selection selection = {
        .all = mem_alloc_array(table->count, sizeof(struct selected))};
    size_t count;

    if (selection.all == NULL) {
        term->error = ERR_NOMEM;
        return;
    }
    violation_table_each(table, id, select_row, &selection);
    qsort(selection.all, selection.count, sizeof(struct selected),
          newest_first);
    count = size_min(selection.count, limit);
    etf_put_list(term, (uint32_t)count);
    for (size_t i = 0; i < count; i++) {
        put_map(term, selection.all[i].row);
    }
    etf_put_nil(term);
    mem_free(selection.all);
}

struct over_budget {
    const struct registry *registry;
    uint64_t since_ms;
    const struct sandbox *last;
    size_t count;
};

/* The rows of a sandbox follow each other. */
static void note_over_budget(void *arg, const struct violation *row)
{
    struct over_budget *over = (struct over_budget *)arg;
    const struct sandbox *sandbox;

    if (row->last_ms < over->since_ms || !violation_is_of_budget(row)) {
        return;
    }
    sandbox = registry_sandbox(over->registry, row->sandbox);
    if (sandbox != NULL && sandbox != over->last) {
        over->last = sandbox;
        over->count++;
    }
}

size_t violations_over_budget(const struct node *node, uint64_t since_ms,
                              const struct sandbox **ret_example)
{
    struct over_budget over = {.registry = &node->machine.registry,
                               .since_ms = since_ms};

    violation_table_each(&node->violations->table, bytes_of(NULL, 0),
                         note_over_budget, &over);
    *ret_example = over.last;
    return over.count;
}

static void put_violations(struct node *node, const struct api_request *api,
                           struct buf *result)
{
    violations_put(node, api->id, VIOLATION_ROWS_MAX, result);
}

/* --- The part ------------------------------------------------------------- */

static void read_kinds(const void *source, struct metric_values *values)
{
    const struct violations *violations =
        ((const struct node *)source)->violations;
    const struct bytes other = bytes_of_string("other");

    for (size_t i = 0; i < violations->kind_count; i++) {
        const struct kind_count *kind = &violations->kinds[i];
        const struct bytes name = bytes_of(kind->name, kind->size);

        metric_labelled(values, &name, kind->count);
    }
    metric_labelled(values, &other, violations->other_kinds);
}

METRIC_READ(dropped, node->violations->dropped)

static const struct metric metrics[] = {
    {"quorate_violations_total", METRIC_COUNTER, METRIC_COUNT,
     "Denials and exceeded budgets that the workers of this member have "
     "reported.",
     .read = read_kinds, .labels = {"kind"}},
    {"quorate_violations_dropped_total", METRIC_COUNTER, METRIC_COUNT,
     "Further violations on those workers, whose sandbox and kind were lost in "
     "a flood.",
     .read = read_dropped},
    {0},
};

static const struct handler handlers[] = {
    {.type = API_VIOLATIONS, .answer = put_violations},
    {.type = API_SANDBOX_VIOLATIONS, .answer = put_violations},
    {0},
};

static const struct member_message messages[] = {
    {.kind = "violations", .receive = receive_rows},
    {.kind = NULL},
};

static void open_violations(struct node *node)
{
    violation_table_init(&node->violations->table, rng_next(&node->rng));
}

static void close_violations(struct node *node)
{
    violation_table_close(&node->violations->table);
}

const struct part violations_part = {.name = "violations",
                                     .size = sizeof(struct violations),
                                     .place = offsetof(struct node, violations),
                                     .handlers = PART_HANDLERS(handlers),
                                     .messages = messages,
                                     .metrics = metrics,
                                     .open = open_violations,
                                     .close = close_violations,
                                     .tick = tick,
                                     .member_up = member_up};
