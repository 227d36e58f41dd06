/* SPDX-License-Identifier: Apache-2.0
 * Eviction as a part of a member (node/shared/parts.h): its ticks, events and
 * metrics. It also returns the memory that evictions have freed to the system.
 */
#include "node/eviction/internal.h"
#include "node/shared/metric_read.h"
#include "registry/releases.h"

#include <malloc.h>

enum {
    TRIM_STEP = 50000, /* a drop by this many sandboxes returns memory */
    TRIMS = 10,        /* attempts after each drop */
    TRIM_PAUSE_MS = 2000,
};

static void on_event(struct node *node, const struct command_event *event)
{
    if (event->type == EVENT_EVICTED) {
        node->eviction->evictions++;
        node->eviction->evictor.evicted_ms = node->now_ms;
        alarm_scans_evicted(node, event->key);
    }
    if (event->type == EVENT_EVICTED || event->type == EVENT_BURIED) {
        reads_event(node, event);
    }
    if (event->type == EVENT_LOADED) {
        node->eviction->loaded++;
    }
}

/* Shrinks the hash tables and trims the heap once the registry is well below
 * its peak, since glibc otherwise keeps the pages of freed records. That is
 * repeated, because the next snapshot frees the log. It waits while a command
 * is partly applied or a deployment is active: both may be iterating over a
 * table. */
static void return_memory(struct node *node)
{
    struct registry *registry = &node->machine.registry;
    struct eviction *eviction = node->eviction;
    size_t count = registry->sandboxes.count;

    if (count > eviction->peak) {
        eviction->peak = count;
    } else if (eviction->peak - count >= TRIM_STEP &&
               eviction_has_any(node, RECORDS_ALL)) {
        eviction->peak = count;
        eviction->trims_left = TRIMS;
    }
    if (eviction->trims_left == 0 || node->now_ms < eviction->trim_ms ||
        consensus_applying(node) != 0 || releases_have_active(registry)) {
        return;
    }
    eviction->trims_left--;
    eviction->trim_ms = node->now_ms + TRIM_PAUSE_MS;
    map_shrink(&registry->sandboxes);
    map_shrink(&registry->alarms);
#ifdef __GLIBC__
    (void)malloc_trim(0);
#endif
}

static void tick(struct node *node)
{
    return_memory(node);
    loads_continue(node);
    evictor_tick(node);
    alarm_scans_tick(node);
}

static void open_eviction(struct node *node)
{
    struct eviction *eviction = node->eviction;

    list_init(&eviction->finds);
    list_init(&eviction->scans);
    list_init(&eviction->answered);
    list_init(&eviction->loads);
    evictor_open(node);
    for (size_t i = 0; i < ENTRY_STORES; i++) {
        buf_init(&eviction->alarms[i].ask.job.items, ITEMS_SIZE_MAX);
    }
}

/* The stores are closed by now. */
static void close_eviction(struct node *node)
{
    node->eviction->is_closed = true;
    reads_close(node);
    loads_continue(node);
    evictor_close(node);
    leftovers_close(node);
    for (size_t i = 0; i < ENTRY_STORES; i++) {
        buf_close(&node->eviction->alarms[i].ask.job.items);
    }
}

METRIC_READ(evicted,
            records_count(&node->machine.registry, RECORDS_SANDBOXES).evicted)
METRIC_READ(evictions, node->eviction->evictions)
METRIC_READ(loaded, node->eviction->loaded)

static const struct metric eviction_metrics[] = {
    {"quorate_sandboxes_evicted", METRIC_GAUGE, METRIC_COUNT,
     "Sleeping sandboxes that are only on disk or in the database.",
     .read = read_evicted, .status = "sandboxes_evicted"},
    {"quorate_sandbox_evictions_total", METRIC_COUNTER, METRIC_COUNT,
     "Sleeping sandboxes and unlocked locks that were evicted from the "
     "members' memory.",
     .read = read_evictions},
    {"quorate_sandbox_loads_total", METRIC_COUNTER, METRIC_COUNT,
     "Evicted sandboxes and locks that were loaded again.",
     .read = read_loaded},
    {0},
};

const struct part eviction_part = {.name = "eviction",
                                   .size = sizeof(struct eviction),
                                   .place = offsetof(struct node, eviction),
                                   .metrics = eviction_metrics,
                                   .open = open_eviction,
                                   .close = close_eviction,
                                   .tick = tick,
                                   .event = on_event,
                                   .applied = loads_continue,
                                   .state_restored = reads_restart};
