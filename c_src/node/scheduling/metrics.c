/* SPDX-License-Identifier: Apache-2.0 */
#include "node/scheduling/internal.h"
#include "node/shared/metric_read.h"

static uint64_t relocations(const struct node *node)
{
    uint64_t count = 0;

    LIST_FOREACH (link, &node->machine.registry.relocations) {
        count++;
    }
    return count;
}

METRIC_READ(leases_ended, node->scheduling->leases_ended)
METRIC_READ(unplaced, node->machine.registry.unplaced_count)
METRIC_READ(start_failures, node->scheduling->start_failures)
METRIC_READ(refusals, node->scheduling->refusals)
METRIC_READ(no_capacity, node->scheduling->no_capacity)
METRIC_READ(clock_jumps, node->scheduling->clock_jumps)

METRIC_READ(moves, node->scheduling->moves)
METRIC_READ(moves_failed, node->scheduling->moves_failed)

METRIC_READ(moving, relocations(node))
METRIC_READ(paused_s, plans_paused_s(node))

static void read_starts(const void *source, struct metric_values *values)
{
    static const char *const kinds[] = {"new", "again"};
    const struct node *node = (const struct node *)source;

    for (size_t i = 0; i < 2; i++) {
        const struct bytes kind = bytes_of_string(kinds[i]);

        metric_histogram(values, &kind, &node->scheduling->starts[i]);
    }
}
METRIC_READ(alarms,
            node->machine.registry.alarms.count +
                evicted_tally_of(&node->machine.registry, TALLY_ALARMS, 0))
METRIC_READ(wakeups, node->scheduling->wakeups)

const struct metric scheduling_metrics[] = {
    {"quorate_leases_ended_total", METRIC_COUNTER, METRIC_COUNT,
     "Expired or returned leases of workers, counted by the leader.",
     .read = read_leases_ended},
    {"quorate_sandboxes_unplaced", METRIC_GAUGE, METRIC_COUNT,
     "Sandboxes waiting for a worker.", .read = read_unplaced, .is_main = true},
    {"quorate_sandbox_start_duration_seconds", METRIC_HISTOGRAM,
     METRIC_MICROSECONDS,
     "Time from the choice of a worker to the start of the sandbox there, "
     "measured by the leader: `new` sandboxes, and `again` for those that "
     "ran before.",
     .read = read_starts, .labels = {"kind"}, .is_main = true},
    {"quorate_sandbox_start_failures_total", METRIC_COUNTER, METRIC_COUNT,
     "Failed starts of sandboxes, counted by the leader.",
     .read = read_start_failures},
    {"quorate_sandbox_starts_refused_total", METRIC_COUNTER, METRIC_COUNT,
     "Starts that a worker refused, since it had no memory, CPU or slot left, "
     "counted by the leader.",
     .read = read_refusals},
    {"quorate_calls_no_capacity_total", METRIC_COUNTER, METRIC_COUNT,
     "Calls for which no worker had the capacity or met the placement "
     "constraints, counted by the leader.",
     .read = read_no_capacity},
    {"quorate_clock_jumps_total", METRIC_COUNTER, METRIC_COUNT,
     "Times that the clock of this host was set by more than a second.",
     .read = read_clock_jumps},
    {"quorate_sandbox_moves_total", METRIC_COUNTER, METRIC_COUNT,
     "Sandboxes that moved to another worker, manually, in a drain or by "
     "rebalancing, counted by the leader.",
     .read = read_moves},
    {"quorate_sandbox_moves_failed_total", METRIC_COUNTER, METRIC_COUNT,
     "Moves that were canceled because the final state could not be saved, "
     "counted by the leader.",
     .read = read_moves_failed},
    {"quorate_sandboxes_moving", METRIC_GAUGE, METRIC_COUNT,
     "Sandboxes that are about to move to another worker.", .read = read_moving,
     .status = "moving"},
    {"quorate_rebalancing_paused_seconds", METRIC_GAUGE, METRIC_COUNT,
     "Time until paused rebalancing resumes; 0: not paused.",
     .read = read_paused_s, .status = "rebalancing_paused_s"},
    {"quorate_sandboxes_sleeping_with_timers", METRIC_GAUGE, METRIC_COUNT,
     "Sleeping sandboxes that a durable timer will wake.", .read = read_alarms},
    {"quorate_timer_wakeups_total", METRIC_COUNTER, METRIC_COUNT,
     "Sleeping sandboxes that were woken for a timer, counted by the leader.",
     .read = read_wakeups},
    {0},
};
