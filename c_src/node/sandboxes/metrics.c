/* SPDX-License-Identifier: Apache-2.0 */
#include "node/sandboxes/internal.h"
#include "node/shared/metric_read.h"
#include "registry/conflict_copies.h"
#include "registry/records.h"

static struct record_counts count(const struct node *node,
                                  enum record_kind kind)
{
    return records_count(&node->machine.registry, kind);
}

METRIC_READ(sandboxes, count(node, RECORDS_SANDBOXES).all)
METRIC_READ(failed, records_failed_sandboxes(&node->machine.registry))
METRIC_READ(quarantined, node->machine.registry.quarantined_count)
METRIC_READ(sleeping, count(node, RECORDS_SANDBOXES).sleeping)
METRIC_READ(locks, count(node, RECORDS_LOCKS).all)
METRIC_READ(locks_held, node->machine.registry.locks.count)
METRIC_READ(locks_failed, records_failed_locks(&node->machine.registry))
METRIC_READ(locks_evicted, count(node, RECORDS_LOCKS).evicted)
METRIC_READ(copies, node->machine.registry.copy_count)
METRIC_READ(restore_copies,
            registry_count_restore_copies(&node->machine.registry))
METRIC_READ(names, node->machine.registry.names.count)

const struct metric sandboxes_metrics[] = {
    {"quorate_sandboxes", METRIC_GAUGE, METRIC_COUNT,
     "Sandboxes in the cluster.", .read = read_sandboxes, .status = "sandboxes",
     .is_main = true},
    {"quorate_sandboxes_failed", METRIC_GAUGE, METRIC_COUNT,
     "Sandboxes that failed to start too often, or were stopped for a "
     "violation, and are not started again.",
     .read = read_failed, .status = "sandboxes_failed", .is_main = true},
    {"quorate_sandboxes_quarantined", METRIC_GAUGE, METRIC_COUNT,
     "Failed sandboxes that are quarantined because they took nodes down.",
     .read = read_quarantined},
    {"quorate_sandboxes_sleeping", METRIC_GAUGE, METRIC_COUNT,
     "Sleeping sandboxes.", .read = read_sleeping,
     .status = "sandboxes_sleeping"},
    {"quorate_locks", METRIC_GAUGE, METRIC_COUNT,
     "Locks in the cluster, held or not, including ids that were only written "
     "without an epoch.",
     .read = read_locks, .status = "locks"},
    {"quorate_locks_held", METRIC_GAUGE, METRIC_COUNT, "Locks that are held.",
     .read = read_locks_held, .status = "locks_held"},
    {"quorate_locks_failed", METRIC_GAUGE, METRIC_COUNT,
     "Locks that can't be acquired, because their state is lost or is being "
     "restored.",
     .read = read_locks_failed, .status = "locks_failed"},
    {"quorate_locks_evicted", METRIC_GAUGE, METRIC_COUNT,
     "Unlocked locks that are only on disk or in the database.",
     .read = read_locks_evicted, .status = "locks_evicted"},
    {"quorate_conflict_copies", METRIC_GAUGE, METRIC_COUNT,
     "States of sandboxes that ran twice, kept until someone decides.",
     .read = read_copies, .status = "conflict_copies"},
    {"quorate_conflict_copies_of_restores", METRIC_GAUGE, METRIC_COUNT,
     "Conflict copies of restores and reverts, which need no decision.",
     .read = read_restore_copies},
    {"quorate_names", METRIC_GAUGE, METRIC_COUNT, "Registered names.",
     .read = read_names, .status = "names"},
    {0},
};
