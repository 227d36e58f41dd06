/* SPDX-License-Identifier: Apache-2.0
 * Chooses a worker from the table, using the sandbox's filters. Proposed
 * placements count as if they were applied. */
#include "api/results.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/term.h"
#include "node/calls/requests.h"
#include "node/scheduling/internal.h"
#include "placement/balance.h"
#include "placement/explain.h"
#include "registry/options.h"
#include "registry/servers.h"

void scheduler_reserve(struct node *node, struct worker *worker,
                       struct resources need)
{
    struct worker_local *local = worker_local(node, worker);

    if (local != NULL) {
        local->reserved.cpu += need.cpu;
        local->reserved.memory += need.memory;
        local->reserved_count++;
        registry_worker_changed(&node->machine.registry, worker);
    }
}

void scheduler_unreserve(struct node *node, struct bytes name,
                         struct resources need)
{
    struct worker_local *local = map_get(&node->worker_locals, name);
    struct worker *worker = registry_worker(&node->machine.registry, name);

    if (local != NULL) {
        local->reserved.cpu = u32_minus(local->reserved.cpu, need.cpu);
        local->reserved.memory = u32_minus(local->reserved.memory, need.memory);
        local->reserved_count = u32_minus(local->reserved_count, 1);
    }
    if (worker != NULL) {
        registry_worker_changed(&node->machine.registry, worker);
    }
}

uint64_t selector_lease_id(const struct worker *worker)
{
    uint64_t sum = members_id_of(worker->name) + worker->lease;

    return worker->lease == 0 ? 0 : 1 + sum % INT64_MAX;
}

int selector_choose(struct node *node, const struct placement_request *request,
                    const struct selector_choice *choice,
                    struct placement_view *ret_view)
{
    struct selection *selection = &node->scheduling->selection;
    struct worker_table *table = &node->scheduling->table;
    int rv = selection_begin(node, request, choice);

    selection->rng = node->rng;
    rv = rv == 0 ? placement_choose(&table->figures, &selection->request,
                                    &node->rng, &selection->chosen)
                 : rv;
    *ret_view = (struct placement_view){.workers = table->workers,
                                        .count = table->figures.count,
                                        .chosen = selection->chosen};
    return rv;
}

/* Returns whether a reachable worker takes no moves only for the moment. */
static bool has_crowded_worker(const struct worker_table *table)
{
    for (size_t i = 0; i < table->figures.count; i++) {
        if (table->rows[i].is_crowded &&
            !worker_is_unreachable(table->workers[i])) {
            return true;
        }
    }
    return false;
}

int selector_choose_move(struct node *node, const struct sandbox *sandbox,
                         uint64_t excluded_lease,
                         struct placement_view *ret_view)
{
    const struct placement_request wanted = {.cpu = sandbox->need.cpu,
                                             .memory = sandbox->need.memory,
                                             .profile = PLACEMENT_SPREAD};
    const struct selector_choice choice = {
        .excluded_lease = excluded_lease,
        .module = missing_code_module(sandbox->spec),
        .options = sandbox->options,
        .sandbox = sandbox,
        .is_move = true};
    int rv = selector_choose(node, &wanted, &choice, ret_view);

    if (rv == 0 && worker_is_unreachable(ret_view->workers[ret_view->chosen]) &&
        has_crowded_worker(&node->scheduling->table)) {
        return ERR_NO_CAPACITY;
    }
    return rv;
}

const struct placement_candidate *selector_explain(struct node *node)
{
    struct worker_table *table = &node->scheduling->table;
    const struct selection *selection = &node->scheduling->selection;

    placement_explain(&table->figures, &selection->request, selection->chosen);
    return table->figures.rows;
}

bool selector_prefer(struct node *node, const struct worker *worker)
{
    size_t row = worker_table_row(&node->scheduling->table, worker);
    enum placement_verdict verdict;

    if (row == SIZE_MAX) {
        return false;
    }
    verdict = selector_explain(node)[row].verdict;
    if (verdict != PLACEMENT_FITS && verdict != PLACEMENT_CHOSEN) {
        return false;
    }
    node->scheduling->selection.chosen = row;
    return true;
}

/* Returns whether nothing but the balance decides where a sandbox starts. A
 * suspect keeps away from its callers, whose nodes it may take down in turn. */
static bool follows_caller(const struct selection *selection,
                           const struct sandbox *sandbox)
{
    return (selection->request.profile == PLACEMENT_SPREAD ||
            selection->request.profile == PLACEMENT_BALANCED) &&
           !sandbox->is_troubled && registry_module_of(sandbox).size > 0 &&
           !options_are_demanding(sandbox->options) &&
           !term_has(sandbox->options, "isolation");
}

void scheduler_prefer_caller(struct node *node, const struct sandbox *sandbox,
                             uint64_t origin, struct placement_view *view)
{
    struct selection *selection = &node->scheduling->selection;
    const struct worker_table *table = &node->scheduling->table;
    size_t row = 0;

    if (!follows_caller(selection, sandbox)) {
        return;
    }
    while (row < view->count && table->rows[row].id != origin) {
        row++;
    }
    /* A starting node may lack what the server needs, such as its database. */
    if (row == view->count || row == view->chosen ||
        table->rows[row].is_starting) {
        return;
    }
    /* An unreachable caller couldn't call the server on another worker. */
    if (worker_is_unreachable(table->workers[row])) {
        view->chosen =
            selector_prefer(node, table->workers[row]) ? row : view->chosen;
        return;
    }
    (void)selector_explain(node);
    if (placement_keeps_balance(&table->figures, &selection->request, row)) {
        selection->chosen = row;
        view->chosen = row;
    }
}

bool selector_takes_move(struct node *node, const struct sandbox *sandbox,
                         const struct worker *worker)
{
    struct placement_view view;

    return selector_choose_move(node, sandbox, 0, &view) == 0 &&
           selector_prefer(node, worker);
}

/* Returns whether a move takes a sandbox away from its `close_to`. One step may
 * be jitter, or the way from that node to its neighbours. */
static bool is_farther(const struct selection *selection,
                       const struct worker *from, const struct worker *to)
{
    return selection->close_to != 0 && from != NULL &&
           closeness_steps(selection_round_trip(selection, to)) + 1 <
               closeness_steps(selection_round_trip(selection, from));
}

bool selector_allows_move(struct node *node, const struct sandbox *sandbox,
                          const struct worker *worker)
{
    return (!options_are_demanding(sandbox->options) && !sandbox->is_chained) ||
           (selector_takes_move(node, sandbox, worker) &&
            !is_farther(&node->scheduling->selection, sandbox->worker, worker));
}

int scheduler_select(struct node *node, const struct placement_request *request,
                     const struct scheduler_sandbox *sandbox,
                     struct placement_view *ret_view)
{
    struct selector_choice choice = {.module =
                                         missing_code_module(sandbox->spec),
                                     .id = sandbox->id,
                                     .options = sandbox->options,
                                     .resources = sandbox->resources,
                                     .origin = sandbox->origin};
    int rv = selector_choose(node, request, &choice, ret_view);

    if (rv == ERR_NO_CAPACITY && choice.module != 0) {
        choice.module = 0; /* it may have been loaded since */
        rv = selector_choose(node, request, &choice, ret_view);
    }
    if (rv == ERR_NO_CAPACITY) {
        choice.may_start = true; /* there is no other worker */
        rv = selector_choose(node, request, &choice, ret_view);
    }
    node->scheduling->no_capacity += rv == ERR_NO_CAPACITY;
    return rv;
}

void scheduler_put_refusals(struct node *node, struct buf *result)
{
    const struct placement_candidate *rows = selector_explain(node);

    results_put_no_capacity(result, rows,
                            node->scheduling->table.figures.count);
}

static void put_selected(struct node *node, const struct placement_view *view,
                         struct buf *result)
{
    struct bytes *names = mem_alloc_array(view->count, sizeof(*names));

    if (names == NULL) {
        results_put_error_code(result, ERR_NOMEM);
        return;
    }
    for (size_t i = 0; i < view->count; i++) {
        names[i] = view->workers[i]->name;
    }
    results_put_selected(result, selector_explain(node), names, view->count,
                         view->chosen);
    mem_free(names);
}

static void put_selection(struct node *node, const struct api_request *api,
                          struct buf *result)
{
    const struct placement_request wanted = {.cpu = api->resources.cpu,
                                             .memory = api->resources.memory,
                                             .profile = api->profile};
    const struct scheduler_sandbox sandbox = {.options = api->options,
                                              .resources = api->raw_resources};
    struct placement_view view;
    int rv = scheduler_select(node, &wanted, &sandbox, &view);

    if (rv == ERR_NO_CAPACITY && api->type == API_SELECT) {
        scheduler_put_refusals(node, result);
    } else if (rv != 0) {
        results_put_error_code(result, rv);
    } else if (api->type == API_SELECT) {
        put_selected(node, &view, result);
    } else {
        results_put_ok_tuple(result, 2);
        results_put_node(result, view.workers[view.chosen]->name);
    }
}

const struct handler selector_handlers[] = {
    {.type = API_SELECT,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .answer = put_selection},
    {.type = API_SELECT_OPTIMAL_NODE,
     .repeat = HANDLER_AGAIN,
     .lead = request_read,
     .answer = put_selection},
    {0},
};
