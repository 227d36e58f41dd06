/* SPDX-License-Identifier: Apache-2.0 */
#include "node/shared/metric_read.h"
#include "node/workers/agents.h"
#include "node/workers/internal.h"

static uint64_t count_workers(const struct node *node, bool is_refused)
{
    const struct map *workers = &node->machine.registry.workers;
    const struct worker *worker;
    size_t position = 0;
    uint64_t count = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        count +=
            is_refused ? workers_is_refused(node, worker) : worker->lease != 0;
    }
    return count;
}

static uint64_t count_servers(const struct node *node, const char *key)
{
    struct reported_problem problem;
    size_t position = 0;
    uint64_t count = 0;

    while (problems_next(node, key, &position, &problem)) {
        count += problem.count;
    }
    return count;
}

METRIC_READ(work_failing, count_servers(node, "work_failing"))
METRIC_READ(work_held, count_servers(node, "work_held"))
METRIC_READ(projections_lagging, count_servers(node, "projections_lagging"))
METRIC_READ(workers, count_workers(node, false))
METRIC_READ(workers_refused, count_workers(node, true))
METRIC_READ(workers_hung, node->counters.workers_hung)
METRIC_READ(workers_killed, node->counters.workers_killed)
METRIC_READ(moves_forbidden, node->counters.moves_forbidden)
METRIC_READ(loads_wrong, node->workers->loads_wrong)
METRIC_READ(loads_jumped, node->workers->loads_jumped)
METRIC_READ(loads_old, node->workers->loads_old)
METRIC_READ(provisional, workers_count_provisional(node))
METRIC_READ(reverted, node->workers->reverted)

METRIC_READ(worker_calls, node->counters.worker_calls)
METRIC_READ(worker_calls_failed, node->counters.worker_calls_failed)

const struct metric workers_metrics[] = {
    {"quorate_worker_calls_total", METRIC_COUNTER, METRIC_COUNT,
     "Calls by id, to servers, and to trees by name or pid, made by the "
     "workers of this member.",
     .read = read_worker_calls},
    {"quorate_worker_calls_failed_total", METRIC_COUNTER, METRIC_COUNT,
     "Those of these calls that returned an error other than not_found or "
     "badarg.",
     .read = read_worker_calls_failed},
    {"quorate_sandbox_moves_forbidden_total", METRIC_COUNTER, METRIC_COUNT,
     "Moves on this member's workers that an `allow_move` callback vetoed, or "
     "canceled by crashing or timing out.",
     .read = read_moves_forbidden, .status = "moves_forbidden"},
    {"quorate_workers", METRIC_GAUGE, METRIC_COUNT, "Workers with a lease.",
     .read = read_workers, .status = "workers", .is_main = true},
    {"quorate_workers_refused", METRIC_GAUGE, METRIC_COUNT,
     "Workers without a lease because another running node has the same "
     "name.",
     .read = read_workers_refused, .status = "workers_refused"},
    {"quorate_workers_hung_total", METRIC_COUNTER, METRIC_COUNT,
     "Workers of this member that did not stop their sandboxes when their "
     "lease expired.",
     .read = read_workers_hung, .status = "workers_hung"},
    {"quorate_workers_killed_total", METRIC_COUNTER, METRIC_COUNT,
     "Hung workers killed by this member.", .read = read_workers_killed,
     .status = "workers_killed"},
    {"quorate_load_reports_wrong_total", METRIC_COUNTER, METRIC_COUNT,
     "Load reports of this member's workers that were ignored, because a value "
     "was missing or not between 0 and 100.",
     .read = read_loads_wrong},
    {"quorate_load_reports_jumped_total", METRIC_COUNTER, METRIC_COUNT,
     "Load reports of this member's workers that were ignored as outliers (50 "
     "points from the reports before and after).",
     .read = read_loads_jumped},
    {"quorate_workers_without_load", METRIC_GAUGE, METRIC_COUNT,
     "Workers with a lease that have not reported their load for 15 s. They "
     "only get sandboxes that fit nowhere else.",
     .read = read_loads_old},
    {"quorate_servers_work_failing", METRIC_GAUGE, METRIC_COUNT,
     "Servers on this member's workers whose jobs or messages keep failing.",
     .read = read_work_failing},
    {"quorate_servers_work_held", METRIC_GAUGE, METRIC_COUNT,
     "Servers on this member's workers that hold jobs or messages of an "
     "earlier state.",
     .read = read_work_held},
    {"quorate_servers_projections_lagging", METRIC_GAUGE, METRIC_COUNT,
     "Servers on this member's workers whose projections fail or lag.",
     .read = read_projections_lagging},
    {"quorate_sandboxes_provisional", METRIC_GAUGE, METRIC_COUNT,
     "Sandboxes started without a majority, on this side of a partition.",
     .read = read_provisional, .status = "provisional"},
    {"quorate_state_reverts_total", METRIC_COUNTER, METRIC_COUNT,
     "Sandboxes that were reverted to an earlier state, counted by the leader.",
     .read = read_reverted},
    {0},
};
