/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/capacity.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "node/monitoring/internal.h"
#include "node/states/states.h"

#include <stdio.h>

enum {
    MEASURE_MS = 10000,
    SAVE_MS = 15 * 60 * 1000,
    /* After an analysis. With a step in each tick of 50 ms, large clusters are
     * analyzed during a twentieth of the time. */
    PAUSE_MS = 5000,
    PAUSE_PER_STEP_MS = 1000,
    PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + sizeof("/capacity"),
};

/* Shared with another thread, which writes only `rv`. */
struct capacity_save {
    struct node *node; /* NULL: the member has ended */
    struct buf text;
    int rv;
    char path[PATH_SIZE_MAX];
};

/* --- Measurements --------------------------------------------------------- */

struct usage {
    uint64_t used;
    uint64_t limit; /* 0: none */
};

static struct usage usage_of_worker(const struct worker *worker,
                                    enum capacity_resource resource)
{
    if (resource == CAPACITY_CPU) {
        return (struct usage){worker->committed.cpu, worker->capacity.cpu};
    }
    if (resource == CAPACITY_MEMORY) {
        return (struct usage){worker->committed.memory,
                              worker->capacity.memory};
    }
    return (struct usage){worker->sandbox_count, worker->sandboxes_max};
}

/* A worker that accepts nothing new counts as full. */
static struct usage usage_of_workers(const struct registry *registry,
                                     enum capacity_resource resource)
{
    struct usage sum = {
        .used = resource == CAPACITY_SLOTS ? registry->unplaced_count : 0};
    const struct worker *worker;
    size_t position = 0;
    bool has_open = false;
    bool is_limited = true;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        struct usage usage = usage_of_worker(worker, resource);
        bool is_open = failover_accepts(worker);

        sum.used += usage.used;
        sum.limit += is_open ? usage.limit : usage.used;
        has_open = has_open || is_open;
        is_limited = is_limited && (!is_open || usage.limit != 0);
    }
    sum.limit = has_open && is_limited ? sum.limit : 0;
    return sum;
}

static struct usage usage_of(const struct node *node,
                             enum capacity_resource resource)
{
    const struct registry *registry = &node->machine.registry;
    const struct disk_space *disk = &node->monitoring->disk;

    switch (resource) {
    case CAPACITY_DISK:
        return (struct usage){disk->size_bytes -
                                  size_min(disk->free_bytes, disk->size_bytes),
                              disk->size_bytes};
    case CAPACITY_STATES:
        return (struct usage){states_file(node).used_size,
                              states_file(node).size_max};
    case CAPACITY_SANDBOXES:
        return (struct usage){registry->sandboxes.count,
                              REGISTRY_SANDBOXES_MAX};
    case CAPACITY_NAMES:
        return (struct usage){registry->names.count, REGISTRY_NAMES_MAX};
    case CAPACITY_CPU:
    case CAPACITY_MEMORY:
    case CAPACITY_SLOTS:
    case CAPACITY_RESOURCES:
        break;
    }
    return usage_of_workers(registry, resource);
}

struct health_forecast capacity_forecast(const struct node *node,
                                         enum capacity_resource resource)
{
    struct usage usage = usage_of(node, resource);

    return trends_forecast(&node->monitoring->capacity.trends, resource,
                           sys_wall_s(), usage.used, usage.limit);
}

static void measure(struct node *node)
{
    uint64_t used[CAPACITY_RESOURCES];

    for (size_t i = 0; i < CAPACITY_RESOURCES; i++) {
        used[i] = usage_of(node, (enum capacity_resource)i).used;
    }
    /* Growth that will be evicted doesn't fill the registry. */
    used[CAPACITY_SANDBOXES] =
        u64_minus(used[CAPACITY_SANDBOXES],
                  u64_min(capacity_evictable(node), node_sleeping_max(node)));
    trends_add(&node->monitoring->capacity.trends, sys_wall_s(), used);
}

/* --- The file ------------------------------------------------------------- */

static void put_path(const struct node *node, char path[PATH_SIZE_MAX])
{
    (void)snprintf(path, PATH_SIZE_MAX, "%s/capacity",
                   node->settings->data_dir);
}

void capacity_start(struct node *node)
{
    struct capacity *capacity = &node->monitoring->capacity;
    char path[PATH_SIZE_MAX];
    struct buf text;
    int rv;

    capacity->save_due_ms = node->now_ms + SAVE_MS;
    put_path(node, path);
    buf_init(&text, TRENDS_TEXT_SIZE_MAX);
    rv = sys_read_file(path, TRENDS_TEXT_SIZE_MAX, &text);
    rv = rv != 0 ? rv : trends_parse(&capacity->trends, buf_bytes(&text));
    if (rv != 0 && rv != ERR_NOT_FOUND) {
        log_line(LOG_WARN, "capacity_history_lost", "file=%s why=\"%s\"", path,
                 err_text(rv));
    }
    buf_close(&text);
}

static void write_file(void *arg)
{
    struct capacity_save *save = (struct capacity_save *)arg;

    save->rv = sys_write_file(save->path, buf_bytes(&save->text));
}

static void on_written(void *arg)
{
    struct capacity_save *save = (struct capacity_save *)arg;

    if (save->node != NULL) {
        struct capacity *capacity = &save->node->monitoring->capacity;

        if (save->rv != 0 && !capacity->has_save_failed) {
            log_line(LOG_WARN, "capacity_history_not_saved",
                     "file=%s why=\"%s\"", save->path, err_text(save->rv));
        }
        capacity->has_save_failed = save->rv != 0;
        capacity->save = NULL;
    }
    buf_close(&save->text);
    mem_free(save);
}

static void begin_save(struct node *node)
{
    struct capacity *capacity = &node->monitoring->capacity;
    struct capacity_save *save = mem_alloc(sizeof(*save));

    if (save == NULL) {
        return;
    }
    capacity->save = save;
    save->node = node;
    put_path(node, save->path);
    buf_init(&save->text, TRENDS_TEXT_SIZE_MAX);
    trends_print(&save->text, &capacity->trends);
    if (buf_error(&save->text) != 0 ||
        loop_work(node->loop, write_file, on_written, save) != 0) {
        save->rv = ERR_NOMEM;
        on_written(save);
    }
}

/* --- The analysis of failovers -------------------------------------------- */

void capacity_restart(struct node *node)
{
    struct capacity *capacity = &node->monitoring->capacity;

    failover_free(capacity->analysis);
    capacity->analysis = NULL;
    capacity->is_current = false;
}

void capacity_event(struct node *node, const struct command_event *event)
{
    if (event->type == EVENT_WORKER_REMOVED) {
        capacity_restart(node);
    } else if (event->name == NULL && event->type != EVENT_LEASE_RENEWED) {
        node->monitoring->capacity.is_current = false;
    }
}

static void analyze(struct node *node)
{
    struct capacity *capacity = &node->monitoring->capacity;

    if (capacity->analysis == NULL) {
        if (failover_new(&node->machine.registry,
                         bytes_of_string(node->settings->zone_label),
                         rng_next(&node->rng), &capacity->analysis) != 0) {
            return; /* the next tick tries again */
        }
        capacity->step_count = 0;
        capacity->is_current = true;
    }
    capacity->step_count++;
    if (failover_step(capacity->analysis, &capacity->report)) {
        failover_free(capacity->analysis);
        capacity->analysis = NULL;
        capacity->report_ms = node->now_ms;
        capacity->analysis_due_ms =
            node->now_ms + PAUSE_MS +
            (uint64_t)capacity->step_count * PAUSE_PER_STEP_MS;
    }
}

void capacity_refresh(struct node *node)
{
    const struct capacity *capacity = &node->monitoring->capacity;

    if (!capacity->is_current && capacity->analysis == NULL &&
        capacity->step_count <= 1) {
        analyze(node);
    }
}

void capacity_tick(struct node *node)
{
    struct capacity *capacity = &node->monitoring->capacity;

    capacity_count_obstacles(node);
    /* While the log is applied at the start, the registry is an old one. */
    if (node->is_ready && node->now_ms >= capacity->measure_due_ms &&
        node->monitoring->disk.size_bytes != 0) {
        capacity->measure_due_ms = node->now_ms + MEASURE_MS;
        measure(node);
    }
    if (node->now_ms >= capacity->save_due_ms && capacity->save == NULL) {
        capacity->save_due_ms = node->now_ms + SAVE_MS;
        begin_save(node);
    }
    if (capacity->analysis == NULL && capacity->is_current) {
        capacity->report_ms = node->now_ms;
    } else if (capacity->analysis != NULL ||
               node->now_ms >= capacity->analysis_due_ms) {
        analyze(node);
    }
}

void capacity_close(struct node *node)
{
    struct capacity *capacity = &node->monitoring->capacity;

    capacity_restart(node);
    if (capacity->save != NULL) {
        capacity->save->node = NULL;
        capacity->save = NULL;
    }
}
