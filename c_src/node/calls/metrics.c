/* SPDX-License-Identifier: Apache-2.0 */
#include "node/calls/internal.h"
#include "node/shared/metric_read.h"

METRIC_READ(calls, node->counters.calls)
METRIC_READ(failed_calls, node->counters.failed_calls)
METRIC_READ(in_progress, node->calls->requests.count)
METRIC_READ(bad_calls, node->counters.bad_calls)
METRIC_READ(forwarded, node->counters.forwarded)
METRIC_READ_HISTOGRAM(durations, &node->calls->durations)

const struct metric calls_metrics[] = {
    {"quorate_calls_total", METRIC_COUNTER, METRIC_COUNT,
     "Calls received by this member.", .read = read_calls, .is_main = true},
    {"quorate_calls_failed_total", METRIC_COUNTER, METRIC_COUNT,
     "Calls answered with `timeout`, `no_quorum`, `busy`, `no_space`, "
     "`no_capacity`, `io`, `nomem` or `corrupt`.",
     .read = read_failed_calls},
    {"quorate_calls_in_progress", METRIC_GAUGE, METRIC_COUNT,
     "Calls without an answer yet.", .read = read_in_progress},
    {"quorate_call_duration_seconds", METRIC_HISTOGRAM, METRIC_MICROSECONDS,
     "Time from the arrival of a call to its answer. Calls answered "
     "directly from memory are not included.",
     .read = read_durations, .is_main = true},
    {"quorate_calls_forwarded_total", METRIC_COUNTER, METRIC_COUNT,
     "Calls forwarded to the leader.", .read = read_forwarded},
    {"quorate_calls_badarg_total", METRIC_COUNTER, METRIC_COUNT,
     "Calls refused for a wrong argument or option, such as an unknown "
     "resource, or contradictory placement constraints.",
     .read = read_bad_calls},
    {0},
};
