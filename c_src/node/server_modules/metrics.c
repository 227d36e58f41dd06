/* SPDX-License-Identifier: Apache-2.0
 * Counters are those of this member's workers, so that their sum is the
 * cluster's. Gauges are those of the cluster. */
#include "node/server_modules/internal.h"

#define MODULE_READ(metric, field)                                             \
    static void read_##metric(const void *source,                              \
                              struct metric_values *values)                    \
    {                                                                          \
        const struct server_modules *own =                                     \
            ((const struct node *)source)->server_modules;                     \
                                                                               \
        for (size_t i = 0; i < own->count; i++) {                              \
            metric_labelled(values, &own->rows[i]->name, own->rows[i]->field); \
        }                                                                      \
    }

MODULE_READ(awake, servers.awake)
MODULE_READ(asleep, servers.asleep)
MODULE_READ(timers, gauges.timers_failing)
MODULE_READ(work, gauges.waiting_work)
MODULE_READ(calls, own.calls)
MODULE_READ(errors, own.errors)
MODULE_READ(exceptions, own.exceptions)
MODULE_READ(cut_jobs, cut_jobs)
MODULE_READ(failed_jobs, failed_jobs)

#define LIMIT_READ(field)                                            \
    static void read_limit_##field(const void *source,               \
                                   struct metric_values *values)     \
    {                                                                \
        const struct server_modules *own =                           \
            ((const struct node *)source)->server_modules;           \
                                                                     \
        for (size_t i = 0; i < own->limit_count; i++) {              \
            const struct job_limit *row = &own->limits[i];           \
            struct bytes name = bytes_of(row->name, row->name_size); \
                                                                     \
            metric_labelled(values, &name, row->field);              \
        }                                                            \
    }

LIMIT_READ(running)
LIMIT_READ(waiting)
LIMIT_READ(longest_wait_ms)

static void read_durations(const void *source, struct metric_values *values)
{
    const struct server_modules *own =
        ((const struct node *)source)->server_modules;

    for (size_t i = 0; i < own->count; i++) {
        const struct module_row *row = own->rows[i];
        struct histogram histogram = {.scale = HISTOGRAM_NETWORK};

        histogram_raise(&histogram.sum_us, row->own.sum_us);
        for (size_t j = 0; j < HISTOGRAM_BUCKETS_MAX; j++) {
            histogram_raise(&histogram.counts[j], row->own.buckets[j]);
        }
        metric_histogram(values, &row->name, &histogram);
    }
}

const struct metric server_modules_metrics[] = {
    {"quorate_servers_awake", METRIC_GAUGE, METRIC_COUNT,
     "Servers in the cluster that don't sleep. Modules beyond the first 100 "
     "share the label `(other)`, as in the next eight.",
     .read = read_awake, .labels = {"module"}},
    {"quorate_servers_asleep", METRIC_GAUGE, METRIC_COUNT,
     "Servers in the cluster that sleep.", .read = read_asleep,
     .labels = {"module"}},
    {"quorate_server_timers_failing", METRIC_GAUGE, METRIC_COUNT,
     "Servers in the cluster with a timer that has failed three times in a "
     "row.",
     .read = read_timers, .labels = {"module"}},
    {"quorate_server_waiting_work", METRIC_GAUGE, METRIC_COUNT,
     "Unfinished jobs, messages and projections in the cluster.",
     .read = read_work, .labels = {"module"}},
    {"quorate_server_calls_total", METRIC_COUNTER, METRIC_COUNT,
     "Calls to servers, made by the workers of this member.",
     .read = read_calls, .labels = {"module"}},
    {"quorate_server_call_errors_total", METRIC_COUNTER, METRIC_COUNT,
     "Those of these calls that raised, timed out or were refused.",
     .read = read_errors, .labels = {"module"}},
    {"quorate_server_call_duration_seconds", METRIC_HISTOGRAM,
     METRIC_MICROSECONDS,
     "Duration of these calls for their callers; estimated from a sample if "
     "there are many.",
     .read = read_durations, .labels = {"module"}},
    {"quorate_server_exceptions_total", METRIC_COUNTER, METRIC_COUNT,
     "Exceptions in callbacks, tasks and jobs on the workers of this member.",
     .read = read_exceptions, .labels = {"module"}},
    {"quorate_server_cut_jobs_total", METRIC_COUNTER, METRIC_COUNT,
     "Jobs that a stop or a move has cut short, and that began again on the "
     "workers of this member.",
     .read = read_cut_jobs, .labels = {"module"}},
    {"quorate_server_failed_jobs_total", METRIC_COUNTER, METRIC_COUNT,
     "Jobs that have given up on the workers of this member.",
     .read = read_failed_jobs, .labels = {"module"}},
    {"quorate_limit_running_jobs", METRIC_GAUGE, METRIC_COUNT,
     "Jobs in the cluster that run under a limit; for at most 100 limits.",
     .read = read_limit_running, .labels = {"limit"}},
    {"quorate_limit_waiting_jobs", METRIC_GAUGE, METRIC_COUNT,
     "Jobs in the cluster that wait for a limit.", .read = read_limit_waiting,
     .labels = {"limit"}},
    {"quorate_limit_longest_wait_seconds", METRIC_GAUGE, METRIC_MILLISECONDS,
     "How long the oldest of these jobs has waited.",
     .read = read_limit_longest_wait_ms, .labels = {"limit"}},
    {0},
};
