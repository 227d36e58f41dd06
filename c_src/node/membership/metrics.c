/* SPDX-License-Identifier: Apache-2.0 */
#include "node/membership/internal.h"
#include "node/shared/metric_read.h"

METRIC_READ(members, members_expected(&node->members))
METRIC_READ(members_up, members_up(&node->members))
METRIC_READ(members_outdated, membership_count_outdated(node))
METRIC_READ(cluster_version, node->machine.version)

const struct metric membership_metrics[] = {
    {"quorate_members", METRIC_GAUGE, METRIC_COUNT,
     "Members of the cluster, this one included.", .read = read_members,
     .status = "members"},
    {"quorate_members_up", METRIC_GAUGE, METRIC_COUNT,
     "Members reachable from this one, itself included.",
     .read = read_members_up, .status = "members_up", .is_main = true},
    {"quorate_members_outdated", METRIC_GAUGE, METRIC_COUNT,
     "Members excluded because their disk lost acknowledged data or holds "
     "an old copy.",
     .read = read_members_outdated, .status = "members_outdated"},
    {"quorate_cluster_version", METRIC_GAUGE, METRIC_COUNT,
     "Version of the cluster: the formats and features in use.",
     .read = read_cluster_version, .status = "cluster_version"},
    {0},
};
