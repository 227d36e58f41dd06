/* SPDX-License-Identifier: Apache-2.0
 * The main metrics of the last 15 minutes, one point per second, for problems
 * that are examined later, and for users without a monitoring system. The
 * columns are the rows with `is_main`. The memory is allocated once: 8 bytes
 * per column and point.
 *
 * Counters are stored as they are; the difference of two points gives the
 * rate. */
#ifndef QUORATE_METRICS_HISTORY_H
#define QUORATE_METRICS_HISTORY_H

#include "metrics/metrics.h"

enum {
    HISTORY_INTERVAL_MS = 1000,
    HISTORY_POINTS = 15 * 60,
    HISTORY_COLUMNS_MAX = 32, /* 225 KiB; a histogram takes two columns */
};

struct history_column {
    const struct metric *metric;
    bool is_sum; /* sum of durations, in microseconds; the previous column has
                    their number */
};

struct history {
    struct history_column columns[HISTORY_COLUMNS_MAX];
    size_t column_count;
    uint64_t *times_ms; /* owned; ring of the points' times */
    uint64_t *figures;  /* owned; column_count values per point */
    size_t next;        /* position of the next point */
    size_t count;       /* number of points */
};

/* ERR_LIMIT: too many rows have `is_main`; ERR_NOMEM. */
[[nodiscard]] int history_init(struct history *history, metrics_parts parts);
void history_close(struct history *history);

/* Returns the time of the next point; 0: now. */
uint64_t history_due_ms(const struct history *history);
/* Adds a point, unless it is too early. */
void history_take(struct history *history, const void *source, uint64_t now_ms);

/* Returns the values of a point, one per column; borrowed until the next point
 * is added. Age 0 is the newest point. NULL: there is no such old point. */
const uint64_t *history_point(const struct history *history, size_t age,
                              uint64_t *ret_time_ms);

#endif
