/* SPDX-License-Identifier: Apache-2.0
 * Finds out whether all sandboxes would fit on the remaining workers if one
 * worker or one zone were lost.
 *
 * Sandboxes with equal needs and label constraints form a class. For each loss
 * the classes are packed into the free capacity by first fit: those with label
 * constraints first, then the largest. The work is done in short steps, between
 * which the registry may change; the result is then approximate. */
#ifndef QUORATE_CAPACITY_FAILOVER_H
#define QUORATE_CAPACITY_FAILOVER_H

#include "registry/registry.h"

enum {
    FAILOVER_WORKERS_MAX = 16, /* the largest ones are tried */
    FAILOVER_ZONES_MAX = 16,
    FAILOVER_CLASSES_MAX = 4096,
    FAILOVER_LABELS_SIZE = 128,
};

/* What would happen after one loss. */
struct failover_outcome {
    bool is_zone;
    char name[REGISTRY_NODE_SIZE_MAX + 1]; /* of the worker or the zone */
    uint32_t sandboxes;   /* that need a worker then, also the unplaced ones */
    uint32_t no_capacity; /* those of them that don't fit */
    uint32_t no_worker;   /* those that no remaining worker may run */
    /* Those that were checked only in part: they have rules for their group, or
     * there are too many classes. */
    uint32_t unchecked;
};

/* A worker that runs sandboxes whose labels no other open worker satisfies. */
struct failover_sole_worker {
    char name[REGISTRY_NODE_SIZE_MAX + 1];
    uint32_t sandboxes;
    char labels[FAILOVER_LABELS_SIZE]; /* that one of them asks for, as text */
};

/* The worker whose loss is the worst, or else the largest; then each zone. */
struct failover_report {
    struct failover_outcome outcomes[1 + FAILOVER_ZONES_MAX];
    size_t count; /* 0: there is no worker */
    struct failover_sole_worker sole_workers[FAILOVER_WORKERS_MAX];
    size_t sole_worker_count;
};

struct failover;

/* Begins an analysis. `zone_key` is the label that names a worker's zone. The
 * analysis must be freed before the registry or one of its workers is.
 * ERR_NOMEM. */
[[nodiscard]] int failover_new(const struct registry *registry,
                               struct bytes zone_key, uint64_t seed,
                               struct failover **ret_failover);
void failover_free(struct failover *failover); /* NULL is allowed */

/* Does the next step: 2,048 sandboxes, or the same amount of packing.
 * Returns whether it was the last one, and has filled `ret_report`. */
bool failover_step(struct failover *failover,
                   struct failover_report *ret_report);

/* Returns whether new sandboxes are placed on a worker. */
bool failover_accepts(const struct worker *worker);

#endif
