/* SPDX-License-Identifier: Apache-2.0
 * What all work on evicted sandboxes asks first: the epoch of the log, whether
 * this member leads, whether the registry has capacity for further loads, and
 * which store takes a job. */
#include "node/eviction/internal.h"

enum {
    BACKLOG_MAX = 20000, /* sleeping sandboxes above `sleeping_max` */
    STALLED_MS = 10000,  /* without an eviction: waiting doesn't help */
    UNPLACED_MAX = 10000,
    RESERVED = REGISTRY_SANDBOXES_MAX / 10,
};

/* Returns the epoch of the last log entry that is wholly applied. It dates a
 * read of entries: a command carries it as `checked`, so that the log can
 * refuse an outdated read. */
uint64_t eviction_epoch(const struct node *node)
{
    uint64_t applying = consensus_applying(node);

    return command_epoch(&node->machine, applying != 0
                                             ? applying - 1
                                             : node->machine.applied_index);
}

bool eviction_leads(const struct node *node)
{
    return !node->is_stopping && !node->eviction->is_closed &&
           consensus_is_leader(node) && consensus_is_caught_up(node);
}

/* Returns whether work that adds many sleeping sandboxes, such as an import,
 * should wait for evictions to catch up. */
bool eviction_is_behind(const struct node *node)
{
    return node->settings->evict &&
           node->machine.registry.sleeping_count >
               node_sleeping_max(node) + BACKLOG_MAX &&
           node->now_ms < node->eviction->evictor.evicted_ms + STALLED_MS;
}

/* Returns whether the registry and the workers can take more sandboxes. */
bool eviction_has_room(const struct node *node)
{
    const struct registry *registry = &node->machine.registry;

    return registry->sandboxes.count < REGISTRY_SANDBOXES_MAX &&
           registry->unplaced_count < UNPLACED_MAX;
}

/* The last tenth of the registry is reserved for calls and due timers. */
bool eviction_is_nearly_full(const struct node *node)
{
    return node->machine.registry.sandboxes.count >=
           REGISTRY_SANDBOXES_MAX - RESERVED;
}

/* Returns whether any sandbox may be evicted now. `unsound` counts a store's
 * unchecked and lost buckets, whose counts prove nothing. Nor do the counts of
 * an incomplete registry. */
bool eviction_has_any(const struct node *node, enum record_kind kind)
{
    const struct registry *registry = &node->machine.registry;
    const struct evicted *evicted = registry->evicted;

    return evicted != NULL &&
           (records_count(registry, kind).evicted > 0 ||
            registry->is_incomplete || evicted->unsound[ENTRIES_MEMBERS] > 0 ||
            evicted->unsound[ENTRIES_DATABASE] > 0);
}

/* The stores belong to higher parts, which offer them by `entry_store`. */
const struct entry_store_ops *eviction_store(const struct node *node,
                                             enum entry_store store)
{
    for (size_t i = 0; node->parts[i] != NULL; i++) {
        const struct entry_store_ops *ops = node->parts[i]->entry_store;

        if (ops != NULL && ops->store == store) {
            return ops;
        }
    }
    return NULL;
}

int eviction_start(struct node *node, enum entry_store store,
                   struct entry_job *job)
{
    const struct entry_store_ops *ops = eviction_store(node, store);

    if (node->is_stopping || node->eviction->is_closed) {
        return ERR_NO_QUORUM;
    }
    return ops == NULL ? ERR_UNSUPPORTED : ops->start(node, job);
}
