/* SPDX-License-Identifier: Apache-2.0
 * The checks for these rates wait longer than a minute, so a single burst of
 * errors, as in a failover, is no finding. */
#include "node/monitoring/error_rates.h"

#include "node/monitoring/internal.h"

enum { FAILED_MIN = 5, FAILED_PERCENT_MIN = 5 };

static struct error_counts counts_of(const struct node *node,
                                     enum error_subject subject)
{
    if (subject == ERRORS_OF_CALLS) {
        return (struct error_counts){.all = node->counters.calls,
                                     .failed = node->counters.failed_calls};
    }
    if (subject == ERRORS_OF_SANDBOX_CALLS) {
        return (struct error_counts){.all = node->counters.worker_calls,
                                     .failed =
                                         node->counters.worker_calls_failed};
    }
    return node->monitoring->error_rates.starts;
}

void error_rates_tick(struct node *node)
{
    struct error_rates *rates = &node->monitoring->error_rates;

    if (node->now_ms < rates->due_ms) {
        return;
    }
    rates->due_ms =
        node->now_ms + node->settings->health_window_ms / ERROR_RATES_MARKS;
    for (size_t i = 0; i < ERROR_SUBJECTS; i++) {
        rates->marks[rates->oldest][i] = counts_of(node, (enum error_subject)i);
    }
    rates->oldest = (rates->oldest + 1) % ERROR_RATES_MARKS;
}

void error_rates_event(struct node *node, const struct command_event *event)
{
    struct error_counts *starts = &node->monitoring->error_rates.starts;

    /* Entries that are applied again at the start are old. */
    if (node->is_ready &&
        (event->type == EVENT_STARTED || event->type == EVENT_START_FAILED)) {
        starts->all++;
        starts->failed += event->type == EVENT_START_FAILED ? 1 : 0;
    }
}

static void find_errors(const struct node *node, struct findings *findings,
                        enum error_subject subject, struct bytes about)
{
    const struct error_rates *rates = &node->monitoring->error_rates;
    const struct error_counts *before = &rates->marks[rates->oldest][subject];
    struct error_counts now = counts_of(node, subject);
    uint64_t failed = now.failed - before->failed;
    /* A call that has failed may have begun earlier. */
    uint64_t all =
        now.all - before->all > failed ? now.all - before->all : failed;

    if (failed < FAILED_MIN || failed * 100 < all * FAILED_PERCENT_MIN) {
        return;
    }
    if (findings->window_ms == FINDINGS_WINDOW_MS) {
        findings_add(findings, about, "%llu of %llu in the last minute",
                     (unsigned long long)failed, (unsigned long long)all);
    } else {
        findings_add(findings, about, "%llu of %llu in the last %u s",
                     (unsigned long long)failed, (unsigned long long)all,
                     (unsigned)findings->window_ms / 1000);
    }
}

void check_calls_failing(const struct node *node, struct findings *findings)
{
    find_errors(node, findings, ERRORS_OF_CALLS, node->self->name);
}

void check_sandbox_calls_failing(const struct node *node,
                                 struct findings *findings)
{
    find_errors(node, findings, ERRORS_OF_SANDBOX_CALLS, node->self->name);
}

void check_starts_failing(const struct node *node, struct findings *findings)
{
    find_errors(node, findings, ERRORS_OF_STARTS, bytes_of(NULL, 0));
}
