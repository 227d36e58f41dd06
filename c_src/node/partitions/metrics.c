/* SPDX-License-Identifier: Apache-2.0 */
#include "node/partitions/internal.h"
#include "node/shared/metric_read.h"

METRIC_READ(subscribers, node->partitions->subscriber_count)
METRIC_READ(partition, node->partitions->picture.verdict != PARTITION_NONE)

/* Has a value for each other member, so there are only a few. */
static void read_round_trips(const void *source, struct metric_values *values)
{
    const struct node *node = (const struct node *)source;
    const struct member *member;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        const struct reach_peer *peer =
            reach_peer(&node->partitions->reach, member->id);
        uint32_t last_us;
        uint32_t median_us;

        if (peer != NULL && member->is_up && member != node->self &&
            reach_rtt(peer, &last_us, &median_us)) {
            metric_labelled(values, &member->name, median_us);
        }
    }
}
METRIC_READ(tolerance, partitions_failure_tolerance(node))

const struct metric partitions_metrics[] = {
    {"quorate_partition", METRIC_GAUGE, METRIC_COUNT,
     "1 if an expected member or worker is unreachable.",
     .read = read_partition, .is_main = true},
    {"quorate_member_round_trip_seconds", METRIC_GAUGE, METRIC_MICROSECONDS,
     "Median of the last 16 round-trip times to another member, including "
     "processing.",
     .read = read_round_trips, .labels = {"member"}},
    {"quorate_partition_subscribers", METRIC_GAUGE, METRIC_COUNT,
     "Processes subscribed to partition events at this member.",
     .read = read_subscribers},
    {"quorate_failure_tolerance", METRIC_GAUGE, METRIC_COUNT,
     "Number of further voters that can fail without the loss of the "
     "majority.",
     .read = read_tolerance, .status = "failure_tolerance"},
    {0},
};
