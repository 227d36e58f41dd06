/* SPDX-License-Identifier: Apache-2.0
 * Passes over all entries on the leader, and loads the evicted sandboxes that
 * some work needs in the registry, such as a deployment or a repair of
 * replicas. It slows down while many sandboxes are loaded, to limit the memory.
 *
 * The caller supplies the filter `wants`, and calls eviction_sweep() at each
 * tick. `after` is the cursor, empty between passes; `pending` counts the scan
 * of a page and its loads. `passes` counts only passes that left nothing
 * out. */
#include "node/eviction/internal.h"

enum {
    PAGE_ITEMS = 1024,
    PAUSE_MS = 500,
    LOADED_MAX = 20000, /* sleeping sandboxes above `sleeping_max` */
    CROWDED_MS = 2000,  /* between pages, with more than that */
};

static void end_step(const struct node *node, struct eviction_sweep *sweep,
                     int rv)
{
    if (rv != 0) {
        sweep->has_failed = true;
    }
    if (--sweep->pending == 0 && sweep->after_size == 0) {
        if (!sweep->has_failed) {
            sweep->passes++;
        }
        sweep->has_failed = false;
        sweep->due_ms = u64_max(sweep->due_ms, node->now_ms + PAUSE_MS);
    }
}

static void loaded(struct node *node, void *arg, int rv,
                   const struct entry *entry)
{
    (void)entry;
    end_step(node, arg, rv);
}

/* Too many loaded sleepers slow a sweep down, but never stop it: they may be
 * waiting for something else, and then it would never end. */
static bool is_crowded(const struct node *node)
{
    return node->settings->evict && node->machine.registry.sleeping_count >
                                        node_sleeping_max(node) + LOADED_MAX;
}

/* A load changes its bucket, so the comparison of an unchecked bucket would
 * begin again. A sandbox of a lost bucket can't be evicted again, so it is only
 * loaded while there is memory to spare. */
static bool must_wait(const struct node *node, const struct entry *entry)
{
    const struct bucket *all =
        node->machine.registry.evicted->buckets[entry->store];
    enum bucket_condition condition =
        all[evicted_bucket_of(entry->id)].condition;

    return condition == BUCKET_UNCHECKED ||
           (condition == BUCKET_LOST && is_crowded(node));
}

static void scanned(struct node *node, void *arg, int rv,
                    const struct eviction_page *page)
{
    struct eviction_sweep *sweep = arg;

    if (rv != 0) {
        sweep->pending--;
        sweep->due_ms = node->now_ms + PAUSE_MS;
        return;
    }
    for (size_t i = 0; rv == 0 && i < page->count; i++) {
        if (!sweep->wants(node, &page->entries[i])) {
            continue;
        }
        if (must_wait(node, &page->entries[i])) {
            sweep->has_failed = true;
        } else {
            rv = (sweep->examine != NULL ? sweep->examine : loads_begin)(
                node, &page->entries[i], loaded, sweep);
            if (rv == 0) {
                sweep->pending++;
            }
        }
    }
    if (sweep->pending > 1 && is_crowded(node)) {
        uint64_t excess =
            node->machine.registry.sleeping_count - node_sleeping_max(node);

        sweep->due_ms = node->now_ms + CROWDED_MS * excess / LOADED_MAX;
    }
    sweep->after_size = (uint8_t)page->last.size;
    if (page->last.size > 0) {
        memcpy(sweep->after, page->last.data, page->last.size);
    }
    end_step(node, sweep, rv);
}

void eviction_sweep(struct node *node, struct eviction_sweep *sweep)
{
    const struct eviction_query query = {
        .after = bytes_of(sweep->after, sweep->after_size),
        .limit = PAGE_ITEMS,
        .skips = {sweep->skips[ENTRIES_MEMBERS],
                  sweep->skips[ENTRIES_DATABASE]},
        .accepts_loss = true};

    if (sweep->pending == 0 && node->now_ms >= sweep->due_ms &&
        eviction_leads(node) && eviction_has_room(node) &&
        !eviction_is_nearly_full(node) &&
        !node->machine.registry.is_incomplete &&
        eviction_scan(node, &query, scanned, sweep) == 0) {
        sweep->pending = 1;
    }
}
