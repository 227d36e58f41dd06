/* SPDX-License-Identifier: Apache-2.0
 * Explains placements. The leader keeps its recent choices as records
 * (placement/record.h), from which each choice can be recomputed. For an
 * unplaced sandbox it explains why placement fails now. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/members.h"
#include "etf/build.h"
#include "etf/term.h"
#include "node/calls/requests.h"
#include "node/scheduling/internal.h"
#include "placement/explain.h"
#include "placement/record.h"

enum {
    SIZE_MAX_ALL = 4 * 1024 * 1024, /* bytes of all records */
    RECORD_SIZE_MAX = 1024 * 1024,
    /* Budget of worker rows recorded per second. With many choices among many
     * workers, only some choices are recorded. */
    ROWS_A_SECOND = 100000,
    SECOND_MS = 1000,
};

struct decision {
    struct list link; /* in decisions.all, the oldest first */
    uint64_t at_ms;
    size_t size; /* of this structure and what follows it */
    size_t worker_count;
    struct bytes id;
    uint64_t *workers;     /* members_id_of() their names */
    uint32_t *round_trips; /* to the node of `close_to`; NULL: it had none */
    struct bytes record;
};

/* --- Keeping them --------------------------------------------------------- */

static void drop(struct decisions *decisions, struct decision *decision)
{
    decisions->size -= decision->size;
    list_remove(&decision->link);
    mem_free(decision);
}

static struct decision *new_decision(const struct node *node, struct bytes id,
                                     struct bytes record)
{
    const struct worker_table *table = &node->scheduling->table;
    size_t count = table->figures.count;
    size_t names_size = count * sizeof(uint64_t);
    const struct selection *selection = &node->scheduling->selection;
    size_t trips_size = selection->close_to != 0 ? count * sizeof(uint32_t) : 0;
    size_t size = sizeof(struct decision) + names_size + trips_size + id.size +
                  record.size;
    struct decision *decision = mem_alloc(size);
    uint8_t *text;

    if (decision == NULL) {
        return NULL;
    }
    decision->at_ms = node->now_ms;
    decision->size = size;
    decision->worker_count = count;
    decision->workers = (uint64_t *)(decision + 1);
    for (size_t i = 0; i < count; i++) {
        decision->workers[i] = table->rows[i].id;
    }
    if (trips_size > 0) {
        decision->round_trips = (uint32_t *)(decision->workers + count);
        for (size_t i = 0; i < count; i++) {
            decision->round_trips[i] =
                selection_round_trip(selection, table->workers[i]);
        }
    }
    text = (uint8_t *)(decision->workers + count) + trips_size;
    decision->id = bytes_copy_to(&text, id);
    decision->record = bytes_copy_to(&text, record);
    return decision;
}

/* Returns the record of the last selection, which the caller frees; or NULL. */
static struct decision *record_selection(struct node *node, struct bytes id)
{
    const struct worker_table *table = &node->scheduling->table;
    const struct placement_workers *figures = &table->figures;
    const struct selection *selection = &node->scheduling->selection;
    struct decision *decision;
    struct buf record;

    for (size_t i = 0; i < figures->count; i++) {
        uint64_t age_ms = worker_load_age(node, table->workers[i]);

        figures->rows[i].age_ms =
            age_ms < UINT32_MAX ? (uint32_t)age_ms : UINT32_MAX;
    }
    buf_init(&record, RECORD_SIZE_MAX);
    placement_record_put(&record, figures, &selection->request, &selection->rng,
                         selection->chosen);
    decision = buf_error(&record) == 0
                   ? new_decision(node, id, buf_bytes(&record))
                   : NULL;
    buf_close(&record);
    return decision;
}

/* Returns whether the budget allows a record with this many workers. */
static bool may_record(struct node *node, size_t count)
{
    struct decisions *decisions = &node->scheduling->decisions;

    if (node->now_ms - decisions->second_ms >= SECOND_MS) {
        decisions->second_ms = node->now_ms;
        decisions->rows = 0;
    }
    decisions->rows += count;
    return decisions->rows <= ROWS_A_SECOND;
}

void decisions_add(struct node *node, struct bytes id)
{
    struct decisions *decisions = &node->scheduling->decisions;
    struct decision *decision =
        may_record(node, node->scheduling->table.figures.count)
            ? record_selection(node, id)
            : NULL;

    if (decision == NULL) {
        return;
    }
    list_append(&decisions->all, &decision->link);
    decisions->size += decision->size;
    while (decisions->size > SIZE_MAX_ALL) {
        drop(decisions, LIST_ENTRY(decisions->all.next, struct decision, link));
    }
}

void decisions_close(struct node *node)
{
    struct decisions *decisions = &node->scheduling->decisions;

    while (!list_is_empty(&decisions->all)) {
        drop(decisions, LIST_ENTRY(decisions->all.next, struct decision, link));
    }
}

/* --- Explaining one ------------------------------------------------------- */

static const struct decision *find(const struct node *node, struct bytes id)
{
    const struct list *all = &node->scheduling->decisions.all;

    for (struct list *item = all->prev; item != all; item = item->prev) {
        const struct decision *decision =
            LIST_ENTRY(item, struct decision, link);

        if (bytes_equal(decision->id, id)) {
            return decision;
        }
    }
    return NULL;
}

/* Returns its name; empty: it is not known any more. */
static struct bytes name_of(const struct node *node, uint64_t id)
{
    const struct map *workers = &node->machine.registry.workers;
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        if (members_id_of(worker->name) == id) {
            return worker->name;
        }
    }
    return bytes_of(NULL, 0);
}

/* Converts thousandths to points or percent. */
static void put_points(struct term_map *map, const char *key, int64_t milli)
{
    pair_double(map, key, (double)milli / PLACEMENT_POINT);
}

/* Returns the closeness score, in thousandths. */
static int32_t put_closeness(struct term_map *map, uint32_t round_trip_us)
{
    int32_t milli = (int32_t)closeness_steps(round_trip_us) *
                    CLOSENESS_STEP_POINTS * PLACEMENT_POINT;

    put_points(map, "closeness", milli);
    pair_u64_if(map, "round_trip_us", round_trip_us != CLOSENESS_UNKNOWN,
                round_trip_us);
    return milli;
}

static void put_row(struct buf *result, const struct node *node,
                    const struct decision *decision,
                    const struct placement_decision *opened, size_t i)
{
    const struct placement_candidate *row = &opened->workers.rows[i];
    struct placement_terms terms =
        placement_terms_of(&opened->workers, &opened->request, i);
    struct term_map map = term_map_begin(result);

    if (decision->round_trips != NULL) {
        terms.preference -= put_closeness(&map, decision->round_trips[i]);
    }
    pair_optional_atom(&map, "node", name_of(node, decision->workers[i]));
    pair_atom(&map, "verdict",
              i == opened->chosen ? placement_verdict_name(PLACEMENT_CHOSEN)
                                  : placement_verdict_name(row->verdict));
    put_points(&map, "score", row->score_milli);
    put_points(&map, "cpu", terms.cpu);
    put_points(&map, "memory", terms.memory);
    pair_u64(&map, "sandboxes", row->sandboxes);
    put_points(&map, "preference", terms.preference);
    pair_u64(&map, "load_age_ms", row->age_ms);
    pair_bool(&map, "stale", row->condition == PLACEMENT_IS_SUSPECT);
}

/* Begins an answer. Returns whether the sandbox has a policy. */
static bool put_head(struct term_map *map, const struct node *node,
                     struct bytes id)
{
    const struct sandbox *sandbox =
        registry_sandbox(&node->machine.registry, id);
    struct bytes policy;
    bool is_isolated =
        sandbox != NULL && term_find(sandbox->options, "isolation", &policy);

    pair_binary(map, "id", id);
    if (is_isolated) {
        pair_raw(map, "isolation", policy);
    }
    return is_isolated;
}

/* The policy of a sandbox is known for longer than its placement. */
static void explain_policy(struct node *node, struct request *request)
{
    struct term_map map = term_map_begin(term_tagged(result_begin(node), "ok"));

    if (!put_head(&map, node, request->api.id)) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    etf_put_nil(pair_key(&map, "candidates"));
    request_finish(node, request);
}

static void put_decision(struct buf *result, const struct node *node,
                         const struct decision *decision,
                         const struct placement_decision *opened)
{
    struct term_map map = term_map_begin(term_tagged(result, "ok"));

    (void)put_head(&map, node, decision->id);
    pair_optional_atom(&map, "node",
                       opened->chosen == SIZE_MAX
                           ? bytes_of(NULL, 0)
                           : name_of(node, decision->workers[opened->chosen]));
    pair_u64(&map, "age_ms", node->now_ms - decision->at_ms);
    pair_u64(&map, "cpu", opened->request.cpu);
    pair_u64(&map, "memory", opened->request.memory);
    etf_put_list(pair_key(&map, "candidates"),
                 (uint32_t)decision->worker_count);
    for (size_t i = 0; i < decision->worker_count; i++) {
        put_row(result, node, decision, opened, i);
    }
    etf_put_nil(result);
}

/* Returns the failed choice for a sandbox that waits for a worker, which the
 * caller frees. NULL: it doesn't wait, or is about to get one. */
static struct decision *why_it_waits(struct node *node, struct bytes id)
{
    struct sandbox *sandbox = registry_sandbox(&node->machine.registry, id);
    const struct sandbox_local *local =
        sandbox != NULL && sandbox->status == SANDBOX_UNPLACED
            ? sandbox_local(sandbox)
            : NULL;
    struct placement_view view;

    return local != NULL && !scheduler_is_proposed(node, local) &&
                   scheduler_choose(node, sandbox, local, &view) ==
                       ERR_NO_CAPACITY
               ? record_selection(node, id)
               : NULL;
}

static void explain(struct node *node, struct request *request)
{
    struct decision *failed = why_it_waits(node, request->api.id);
    const struct decision *decision =
        failed != NULL ? failed : find(node, request->api.id);
    struct placement_decision opened;
    int rv = decision == NULL
                 ? ERR_NOT_FOUND
                 : placement_decision_open(&opened, decision->record);

    if (rv == 0) {
        placement_explain(&opened.workers, &opened.request, SIZE_MAX);
        put_decision(result_begin(node), node, decision, &opened);
        placement_decision_close(&opened);
        request_finish(node, request);
    } else if (decision == NULL) {
        explain_policy(node, request);
    } else {
        request_fail(node, request, rv);
    }
    mem_free(failed);
}

const struct handler decisions_handlers[] = {
    {.type = API_EXPLAIN, .repeat = HANDLER_AGAIN, .lead = explain},
    {0},
};
