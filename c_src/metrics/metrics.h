/* SPDX-License-Identifier: Apache-2.0
 * The metrics of a member. Each part has a table of rows in its own file, and
 * one list has all tables:
 *
 *   rows of a part ─┐                       ┌─▶ text for Prometheus
 *   rows of a part ─┼─▶ list of parts ──────┼─▶ quorate:status()
 *   rows of a part ─┘   (metrics_check())   └─▶ the last 15 minutes (history.h)
 *
 * A new metric needs a row, and a function that reads its value. Values are
 * only read when they are requested. */
#ifndef QUORATE_METRICS_METRICS_H
#define QUORATE_METRICS_METRICS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "metrics/histogram.h"

#include <stddef.h>
#include <stdint.h>

enum {
    METRIC_LABELS_MAX = 3,
    METRICS_STATUS_MAX = 64, /* numbers in one map of quorate:status() */
};

enum metric_kind {
    METRIC_COUNTER, /* grows from the start on */
    METRIC_GAUGE,
    METRIC_HISTOGRAM,
};

/* The unit of `read`. The text for Prometheus always has seconds, bytes and
 * ratios. */
enum metric_unit {
    METRIC_COUNT,
    METRIC_BYTES,
    METRIC_SECONDS,
    METRIC_MILLISECONDS,
    METRIC_MICROSECONDS,
    METRIC_PERMILLE,
};

struct metric_values;

/* Passes the metric's values to the functions below. A metric without a value
 * is left out. `source` is that of metrics_put_text(). */
typedef void metric_read_fn(const void *source, struct metric_values *values);

struct metric {
    const char *name; /* quorate_THING_UNIT, counters with _total; NULL: end of
                         the table */
    enum metric_kind kind;
    enum metric_unit unit;
    const char *help;
    metric_read_fn *read;
    /* The following fields are optional. Labels must not be ids of users, since
     * Prometheus stores a time series for each value of a label. */
    const char *labels[METRIC_LABELS_MAX]; /* their names */
    const char *status; /* key in quorate:status(), or in a map of it:
                           "links.up"; in the unit of `read` */
    bool is_main;       /* kept for 15 minutes, as the sum over all labels */
};

/* --- Functions for `read` ------------------------------------------------- */

void metric_value(struct metric_values *values, uint64_t value);
/* `labels`: one text for each label of the row, in that order. Invalid UTF-8 is
 * replaced. */
void metric_labelled(struct metric_values *values, const struct bytes *labels,
                     uint64_t value);
/* `labels`: NULL if the row has none. */
void metric_histogram(struct metric_values *values, const struct bytes *labels,
                      const struct histogram *histogram);

/* --- Output --------------------------------------------------------------- */

/* Tables of rows, NULL-terminated. */
typedef const struct metric *const metrics_parts[];

/* Checks all rows. Must be called once, at the start. ERR_BADARG, with a line
 * in `error`. */
[[nodiscard]] int metrics_check(metrics_parts parts, struct buf *error);

/* Writes all metrics in the text format of Prometheus, version 0.0.4. */
#define METRICS_CONTENT_TYPE "text/plain; version=0.0.4; charset=utf-8"
void metrics_put_text(metrics_parts parts, const void *source,
                      struct buf *text);

/* Returns the sum over all values of a row. For a histogram: the number of
 * values, and the sum of durations in `ret_sum_us`, which may be NULL. */
uint64_t metric_sum(const struct metric *metric, const void *source,
                    uint64_t *ret_sum_us);

/* Returns the numbers of quorate:status() in the order of the rows. `map`: ""
 * for the top level, or the name of a map in it, such as "links". */
struct metrics_number {
    const char *key; /* without the map's name */
    uint64_t value;
};
size_t metrics_status(metrics_parts parts, const void *source, const char *map,
                      struct metrics_number ret_numbers[METRICS_STATUS_MAX]);

/* Returns whether a metric is in that map of quorate:status(). */
bool metric_is_in_status(const struct metric *metric, const char *map);

#endif
