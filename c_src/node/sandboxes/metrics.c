/* SPDX-License-Identifier: Apache-2.0 */
#include "node/sandboxes/internal.h"
#include "node/shared/metric_read.h"
#include "registry/conflict_copies.h"
#include "registry/evicted.h"

METRIC_READ(sandboxes, evicted_count_all(&node->machine.registry))
METRIC_READ(failed, sandboxes_count_failed(node))
METRIC_READ(quarantined, node->machine.registry.quarantined_count)
METRIC_READ(sleeping, node->machine.registry.sleeping_count +
                          evicted_count(&node->machine.registry))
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
    {"quorate_conflict_copies", METRIC_GAUGE, METRIC_COUNT,
     "States of sandboxes that ran twice, kept until someone decides.",
     .read = read_copies, .status = "conflict_copies"},
    {"quorate_conflict_copies_of_restores", METRIC_GAUGE, METRIC_COUNT,
     "Conflict copies that only allow undoing the restore of a sandbox.",
     .read = read_restore_copies},
    {"quorate_names", METRIC_GAUGE, METRIC_COUNT, "Registered names.",
     .read = read_names, .status = "names"},
    {0},
};
