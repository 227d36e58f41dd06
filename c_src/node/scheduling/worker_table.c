/* SPDX-License-Identifier: Apache-2.0 */
#include "node/scheduling/worker_table.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/scheduling/internal.h"

enum {
    PLACES_MAX = 1000000,
    MOVES_IN_MAX = 8, /* to a worker at a time */
};

void worker_table_init(struct node *node)
{
    struct worker_table *table = &node->scheduling->table;

    *table = (struct worker_table){0};
    labels_init(&table->labels, rng_next(&node->rng));
    placement_places_init(&table->claims, PLACES_MAX, rng_next(&node->rng));
    map_init(&table->claimed, PLACES_MAX, rng_next(&node->rng));
}

void worker_table_close(struct node *node)
{
    struct worker_table *table = &node->scheduling->table;

    group_claims_clear(node);
    map_close(&table->claimed);
    placement_places_close(&table->claims);
    labels_close(&table->labels);
    placement_workers_close(&table->figures);
    mem_free(table->workers);
    mem_free(table->rows);
    table->workers = NULL;
    table->rows = NULL;
    table->room = 0;
}

void worker_table_reset(struct node *node)
{
    struct registry *registry = &node->machine.registry;
    struct worker *worker;
    size_t position = 0;

    worker_table_close(node);
    worker_table_init(node);
    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        registry_worker_changed(registry, worker);
    }
}

size_t worker_table_words(const struct worker_table *table)
{
    return (table->room + PLACEMENT_BLOCK - 1) / PLACEMENT_BLOCK;
}

size_t worker_table_row(const struct worker_table *table,
                        const struct worker *worker)
{
    const struct worker_local *local =
        (const struct worker_local *)worker->user_data;

    return local != NULL && local->row < table->figures.count &&
                   table->workers[local->row] == worker
               ? local->row
               : SIZE_MAX;
}

/* Grows the table by a whole block of rows. */
static int grow(struct worker_table *table)
{
    size_t count = table->figures.count;
    size_t room = 2 * table->room + PLACEMENT_BLOCK;
    void *workers = mem_realloc(table->workers, room * sizeof(struct worker *));
    void *rows = mem_realloc(table->rows, room * sizeof(*table->rows));
    int rv;

    table->workers = workers != NULL ? workers : table->workers;
    table->rows = rows != NULL ? rows : table->rows;
    if (workers == NULL || rows == NULL) {
        return ERR_NOMEM;
    }
    rv = placement_places_resize(&table->labels.places, room);
    rv = rv == 0 ? placement_places_resize(&table->claims, room) : rv;
    /* Shrinking keeps the memory. */
    rv = rv == 0 ? placement_workers_resize(&table->figures, room) : rv;
    rv = rv == 0 ? placement_workers_resize(&table->figures, count) : rv;
    if (rv == 0) {
        table->room = room;
    }
    return rv;
}

static int add_row(struct worker_table *table, struct worker *worker,
                   struct worker_local *local)
{
    size_t row = table->figures.count;
    int rv = row < table->room ? 0 : grow(table);

    resources_close(&table->resources);
    rv = rv == 0 ? placement_workers_resize(&table->figures, row + 1) : rv;
    if (rv != 0) {
        return rv;
    }
    local->row = (uint32_t)row;
    table->workers[row] = worker;
    table->rows[row] = (struct worker_row){.id = members_id_of(worker->name)};
    if (worker->labels.size > 0) {
        labels_close(&table->labels);
    }
    return 0;
}

static enum placement_condition condition_of(const struct worker *worker)
{
    switch (worker->standing) {
    case WORKER_OPEN:
        return worker_is_unreachable(worker) ? PLACEMENT_IS_SUSPECT
                                             : PLACEMENT_NORMAL;
    case WORKER_CORDONED:
        return PLACEMENT_IS_CORDONED;
    case WORKER_DRAINING:
        return PLACEMENT_IS_DRAINING;
    }
    ensure_unreachable();
}

/* The readings of an earlier lease are of sandboxes that have ended, and those
 * of a starting worker are of its boot. */
static const struct cpu_history *
cpu_history_of(const struct worker *worker, const struct worker_local *local)
{
    static const struct cpu_history none;

    return local->cpu_lease == worker->lease && worker->serves != SERVES_OWN
               ? &local->cpu_history
               : &none;
}

void selector_describe(struct node *node, struct worker *worker,
                       struct placement_candidate *ret_candidate)
{
    const struct worker_local *local = worker_local(node, worker);

    *ret_candidate = (struct placement_candidate){
        .cpu_capacity = worker->capacity.cpu,
        .memory_capacity = worker->capacity.memory,
        .cpu_committed = worker->committed.cpu + worker->awaited.cpu,
        .memory_committed = worker->committed.memory + worker->awaited.memory,
        .sandboxes = worker->sandbox_count + worker->awaited_count,
        .sandboxes_max = worker->sandboxes_max,
        .is_ready = worker->lease != 0 && worker->serves == SERVES_ALL,
        .condition = condition_of(worker),
    };
    if (local != NULL) {
        ret_candidate->cpu_committed += local->reserved.cpu;
        ret_candidate->memory_committed += local->reserved.memory;
        ret_candidate->sandboxes += local->reserved_count;
        load_describe(&local->load, ret_candidate);
        cpu_history_describe(cpu_history_of(worker, local),
                             &node->scheduling->table.cpu_floor, ret_candidate);
        load_put_age(ret_candidate, worker_load_age(node, worker),
                     LOAD_PERIOD_MS);
    }
}

static void add_cpu_reading(struct node *node, struct worker *worker,
                            struct worker_local *local)
{
    struct placement_candidate row;

    selector_describe(node, worker, &row);
    load_describe(&local->load, &row);
    local->cpu_history = *cpu_history_of(worker, local);
    local->cpu_lease = worker->lease;
    cpu_history_add(&local->cpu_history, row.cpu_load_permille);
    if (planner_is_open(&row)) {
        cpu_floor_add(&node->scheduling->table.cpu_floor, &local->cpu_history);
    }
}

void worker_table_tick(struct node *node)
{
    struct worker_table *table = &node->scheduling->table;
    struct registry *registry = &node->machine.registry;
    struct worker *worker;
    size_t position = 0;

    if (node->now_ms < table->cpu_due_ms) {
        return;
    }
    /* Late ticks must not add up. */
    table->cpu_due_ms =
        (node->now_ms / CPU_HISTORY_TICK_MS + 1) * CPU_HISTORY_TICK_MS;
    table->cpu_floor = (struct cpu_floor){0};
    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        struct worker_local *local = worker_local(node, worker);

        if (local != NULL && worker->lease != 0) {
            add_cpu_reading(node, worker, local);
        }
        registry_worker_changed(registry, worker);
    }
}

static void write_row(struct node *node, struct worker *worker,
                      const struct worker_local *local)
{
    struct worker_table *table = &node->scheduling->table;
    struct worker_row *row = &table->rows[local->row];
    struct placement_candidate figures;

    selector_describe(node, worker, &figures);
    table->starting_count -= row->is_starting;
    table->lacking_count -= row->lacks_code;
    if (row->lease != worker->lease) {
        row->lease = worker->lease;
        row->lease_id = selector_lease_id(worker);
    }
    row->is_starting = worker->lease != 0 && worker->serves == SERVES_OWN;
    row->is_crowded =
        worker->awaited_count + local->reserved_count >= MOVES_IN_MAX;
    row->lacks_code = missing_code_is_known(&local->missing);
    row->full_until_ms = local->full_until_ms;
    if (table->full_until_ms < row->full_until_ms) {
        table->full_until_ms = row->full_until_ms;
    }
    table->starting_count += row->is_starting;
    table->lacking_count += row->lacks_code;
    /* Whether a starting worker is ready depends on the sandbox: demands.c. */
    figures.is_ready |= row->is_starting;
    figures.domain = table->figures.rows[local->row].domain;
    memcpy(figures.custom_free, table->figures.rows[local->row].custom_free,
           sizeof(figures.custom_free));
    placement_workers_set(&table->figures, local->row, &figures);
}

int worker_table_refresh(struct node *node)
{
    struct worker_table *table = &node->scheduling->table;
    struct registry *registry = &node->machine.registry;
    struct worker *worker;

    while ((worker = registry_take_changed(registry)) != NULL) {
        struct worker_local *local = worker_local(node, worker);
        int rv = local == NULL ? ERR_NOMEM : 0;

        if (rv == 0 && worker_table_row(table, worker) == SIZE_MAX) {
            rv = add_row(table, worker, local);
        }
        if (rv != 0) {
            registry_worker_changed(registry, worker);
            return rv;
        }
        write_row(node, worker, local);
    }
    return 0;
}
