/* SPDX-License-Identifier: Apache-2.0 */
#include "node/scheduling/hot_workers.h"

#include "base/mem.h"
#include "base/numbers.h"
#include "etf/match.h"
#include "node/scheduling/internal.h"
#include "registry/releases.h"
#include "registry/relocations.h"

enum {
    SAMPLED_MAX = 4000, /* sandboxes of all hot workers together */
    SAMPLE_SANDBOXES_MIN = 16,
    ASK_SOON_MS = 2000, /* a worker that has recently become hot */
    RECENTLY_MS = 20000,
    ASK_HOT_MS = 10000,
    ASK_COOL_MS = 60000, /* only for its size */
};

#define AS_AMOUNT(to) AS_U64_IN(to, 0, UINT64_C(1) << 40)

static void drop_sample(struct worker_heat *record)
{
    mem_free((void *)(uintptr_t)record->sample.sandboxes.data);
    record->sample = (struct usage_sample){0};
}

static void free_record(struct worker_heat *record)
{
    if (record != NULL) {
        drop_sample(record);
        mem_free(record);
    }
}

void hot_workers_open(struct node *node)
{
    map_init(&node->scheduling->hot_workers.all, REGISTRY_WORKERS_MAX,
             rng_next(&node->rng));
}

void hot_workers_close(struct node *node)
{
    struct map *all = &node->scheduling->hot_workers.all;
    struct worker_heat *record;
    size_t position = 0;

    while ((record = map_next(all, &position)) != NULL) {
        free_record(record);
    }
    map_close(all);
}

struct worker_heat *hot_workers_find(const struct node *node,
                                     const struct worker *worker)
{
    struct worker_heat *record =
        map_get(&node->scheduling->hot_workers.all, worker->name);

    return record != NULL && record->lease == worker->lease ? record : NULL;
}

static struct worker_heat *find_or_add(struct node *node,
                                       const struct worker *worker)
{
    struct map *all = &node->scheduling->hot_workers.all;
    struct worker_heat *record = hot_workers_find(node, worker);

    if (record != NULL || worker->lease == 0) {
        return record;
    }
    free_record(map_remove(all, worker->name));
    record = mem_alloc(sizeof(*record) + worker->name.size);
    if (record == NULL) {
        return NULL;
    }
    memcpy(record + 1, worker->name.data, worker->name.size);
    record->name = bytes_of(record + 1, worker->name.size);
    record->lease = worker->lease;
    if (map_put(all, record->name, record) != 0) {
        mem_free(record);
        return NULL;
    }
    return record;
}

/* --- Loads ---------------------------------------------------------------- */

/* Also finds the coolest worker. */
static void add_reports(struct node *node)
{
    uint32_t *coolest = node->scheduling->hot_workers.coolest;
    struct worker *worker;
    size_t position = 0;

    coolest[HEAT_CPU] = PLACEMENT_SCORE_MAX;
    coolest[HEAT_MEMORY] = PLACEMENT_SCORE_MAX;
    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        struct worker_heat *record = find_or_add(node, worker);
        const struct worker_local *local = worker_local(node, worker);
        struct placement_candidate row;

        if (record == NULL || local == NULL) {
            continue;
        }
        heat_add(&record->heat, &local->load);
        selector_describe(node, worker, &row);
        if (planner_is_open(&row) && heat_is_known(&record->heat) &&
            heat_sum(record->heat.load) < heat_sum(coolest)) {
            memcpy(coolest, record->heat.load, sizeof(record->heat.load));
        }
    }
}

void hot_workers_tick(struct node *node)
{
    struct hot_workers *hot = &node->scheduling->hot_workers;
    const struct worker_heat *ended = NULL;
    struct worker_heat *record;
    size_t position = 0;

    if (node->now_ms < hot->due_ms) {
        return;
    }
    hot->due_ms = node->now_ms + HEAT_TICK_MS;
    add_reports(node);
    hot->hot_count = 0;
    while ((record = map_next(&hot->all, &position)) != NULL) {
        const struct worker *worker =
            registry_worker(&node->machine.registry, record->name);

        if (worker == NULL || worker->lease != record->lease) {
            ended = record;
        } else {
            heat_compare(&record->heat, heat_sum(hot->coolest), node->now_ms);
            hot->hot_count += record->heat.hot_ms != 0;
        }
    }
    if (ended != NULL) {
        free_record(map_remove(&hot->all, ended->name));
    }
}

/* Returns whether a move evens out counts, as after a join. The log doesn't
 * give its reason, but the planner would not reverse such a move anyway. */
static bool evens_counts(const struct registry *registry,
                         const struct relocation *move)
{
    const struct sandbox *sandbox = move->sandbox;
    uint32_t staying = sandbox->worker->sandbox_count;

    LIST_FOREACH (link, &registry->relocations) {
        staying -= LIST_ENTRY(link, struct relocation, link)->sandbox->worker ==
                   sandbox->worker;
    }
    return sandbox->need.cpu == 0 && sandbox->need.memory == 0 &&
           staying >= move->target->sandbox_count + move->target->awaited_count;
}

/* Returns whether the move counts as shedding. Sets `ret_load` if the
 * rebalancer moves the sandbox away from a hot worker. */
static bool note_move(struct node *node, const struct sandbox *sandbox,
                      struct heat_percents *ret_load)
{
    const struct registry *registry = &node->machine.registry;
    const struct relocation *move = registry_relocation(registry, sandbox);
    struct worker_heat *from;
    struct worker_heat *to;

    if (move == NULL || move->is_requested || move->target == NULL) {
        return false;
    }
    from = hot_workers_find(node, sandbox->worker);
    to = hot_workers_find(node, move->target);
    if (from == NULL || to == NULL) {
        return false;
    }
    from->moved_ms = node->now_ms;
    to->moved_ms = node->now_ms;
    if (sandbox->worker->standing == WORKER_DRAINING ||
        releases_have_active(registry)) {
        from->shed_count = 0; /* it gets its share again afterwards */
        return false;
    }
    if (from->heat.hot_ms == 0) {
        return false;
    }
    *ret_load = heat_percents(&from->heat);
    if (evens_counts(registry, move)) {
        return false;
    }
    from->shed_count++;
    return true;
}

void hot_workers_event(struct node *node, const struct command_event *event)
{
    struct sandbox *sandbox = event->sandbox;
    struct sandbox_local *local;

    if (event->type == EVENT_YIELDING) {
        struct heat_percents load = {0};
        bool is_shed = note_move(node, sandbox, &load);

        local = heat_percents_are_set(load) ? sandbox_local(sandbox)
                                            : sandbox->user_data;
        if (local != NULL) {
            local->is_shed = is_shed;
            local->hot_load = load;
        }
    } else if (event->type == EVENT_STAYING) {
        struct worker_heat *from = hot_workers_find(node, sandbox->worker);

        local = sandbox->user_data;
        if (from != NULL && local != NULL && local->is_shed) {
            from->shed_count = u32_minus(from->shed_count, 1);
        }
    }
    if ((event->type == EVENT_STAYING || event->type == EVENT_CLAIMED) &&
        sandbox->user_data != NULL) {
        local = sandbox->user_data;
        local->hot_load = (struct heat_percents){0};
    }
}

void hot_workers_describe(struct node *node, struct worker *worker,
                          struct placement_candidate *ret_row)
{
    const struct worker_heat *record = hot_workers_find(node, worker);

    selector_describe(node, worker, ret_row);
    if (record != NULL) {
        heat_describe(&record->heat, ret_row);
        ret_row->has_shed = record->shed_count > 0;
    }
}

/* --- Samples -------------------------------------------------------------- */

uint32_t hot_workers_sample_size(const struct node *node)
{
    uint64_t each =
        SAMPLED_MAX / u64_max(1, node->scheduling->hot_workers.hot_count);

    return (uint32_t)u64_min(SAMPLE_SANDBOXES_MAX,
                             u64_max(SAMPLE_SANDBOXES_MIN, each));
}

static bool is_sample_due(const struct worker_heat *record, uint64_t now_ms)
{
    uint64_t hot_ms = record->heat.hot_ms;
    uint64_t age_ms = now_ms - record->asked_ms;

    if (hot_ms == 0) {
        return record->asked_ms == 0 || age_ms >= ASK_COOL_MS;
    }
    return record->asked_ms < hot_ms ||
           age_ms >= (now_ms - hot_ms < RECENTLY_MS ? ASK_SOON_MS : ASK_HOT_MS);
}

bool hot_workers_exist(const struct node *node)
{
    return node->scheduling->hot_workers.hot_count > 0;
}

bool hot_workers_ask(struct node *node, const struct worker *worker,
                     uint32_t *ret_count)
{
    struct worker_heat *record = hot_workers_find(node, worker);

    if (record == NULL || record->is_awaited ||
        !is_sample_due(record, node->now_ms)) {
        return false;
    }
    record->is_awaited = true;
    record->asked_ms = node->now_ms;
    *ret_count = record->heat.hot_ms == 0 ? 0 : hot_workers_sample_size(node);
    return true;
}

void hot_workers_answered(struct node *node, struct bytes name,
                          struct bytes answer)
{
    struct worker_heat *record =
        map_get(&node->scheduling->hot_workers.all, name);
    struct usage_sample sample = {0};
    struct bytes rows = {0};
    uint64_t age_ms = 0;
    const struct term_key keys[] = {
        {"cpu", AS_AMOUNT(&sample.total[HEAT_CPU])},
        {"memory", AS_AMOUNT(&sample.total[HEAT_MEMORY])},
        {"cpu_host", AS_U64(&sample.host[HEAT_CPU])},
        {"memory_host", AS_U64(&sample.host[HEAT_MEMORY])},
        {"freed", AS_AMOUNT(&sample.freed)},
        {"age_ms", AS_U64(&age_ms)},
        {"sandboxes", AS_RAW(&rows)},
    };

    if (record == NULL || !record->is_awaited) {
        return;
    }
    record->is_awaited = false;
    drop_sample(record);
    if (answer.size > 0 && TERM_MATCH(answer, AS_MAP(keys)) == 0) {
        const void *copy =
            rows.size == 0 ? NULL : mem_copy(rows.data, rows.size);

        sample.sandboxes = bytes_of(copy, copy == NULL ? 0 : rows.size);
        record->sample = sample;
    }
    record->sample.asked_ms = record->asked_ms;
    record->sample.from_ms = u64_minus(node->now_ms, age_ms);
}

struct sandbox *hot_workers_next_sandbox(const struct node *node,
                                         const struct worker *worker,
                                         struct term_iterator *rows,
                                         uint64_t ret_usage[HEAT_RESOURCES])
{
    struct bytes id;
    uint64_t cpu = 0;
    uint64_t memory = 0;

    while (term_next(rows) && rows->index < SAMPLE_SANDBOXES_MAX &&
           TERM_MATCH_TUPLE(rows->value, AS_BINARY(&id), AS_AMOUNT(&cpu),
                            AS_AMOUNT(&memory)) == 0) {
        struct sandbox *sandbox = registry_sandbox(&node->machine.registry, id);

        if (sandbox != NULL && sandbox->worker == worker) {
            ret_usage[HEAT_CPU] = cpu;
            ret_usage[HEAT_MEMORY] = memory;
            return sandbox;
        }
    }
    return NULL;
}
