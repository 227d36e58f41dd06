/* SPDX-License-Identifier: Apache-2.0
 * The share of calls and starts that have failed in the last minute. Private to
 * node/monitoring/. */
#ifndef QUORATE_NODE_MONITORING_ERROR_RATES_H
#define QUORATE_NODE_MONITORING_ERROR_RATES_H

#include "command/command.h"

struct node;

enum error_subject {
    ERRORS_OF_CALLS,
    ERRORS_OF_SANDBOX_CALLS, /* as the workers of this member report them */
    ERRORS_OF_STARTS,
    ERROR_SUBJECTS /* count */
};

enum { ERROR_RATES_MARKS = 6 }; /* within `health_window_ms` */

/* Counted since the start of the member. */
struct error_counts {
    uint64_t all;
    uint64_t failed;
};

/* Zeros: nothing has happened. */
struct error_rates {
    struct error_counts starts;
    /* A ring of earlier counts. */
    struct error_counts marks[ERROR_RATES_MARKS][ERROR_SUBJECTS];
    size_t oldest;
    uint64_t due_ms;
};

void error_rates_tick(struct node *node);
void error_rates_event(struct node *node, const struct command_event *event);

#endif
