/* SPDX-License-Identifier: Apache-2.0
 * Checks the rows, and reads the numbers for status. */
#include "metrics/metrics.h"

#include "base/ensure.h"
#include "base/err.h"
#include "metrics/values.h"

#include <string.h>

uint64_t metric_sum(const struct metric *metric, const void *source,
                    uint64_t *ret_sum_us)
{
    struct metric_values values = {.metric = metric};

    metric->read(source, &values);
    if (ret_sum_us != NULL) {
        *ret_sum_us = values.sum_us;
    }
    return values.sum;
}

/* --- Status --------------------------------------------------------------- */

static size_t prefix_size(const char *map)
{
    return map[0] == '\0' ? 0 : strlen(map) + 1;
}

bool metric_is_in_status(const struct metric *metric, const char *map)
{
    const char *dot =
        metric->status == NULL ? NULL : strchr(metric->status, '.');
    size_t size = prefix_size(map);

    if (metric->status == NULL || size == 0 || dot == NULL) {
        return metric->status != NULL && size == 0 && dot == NULL;
    }
    return (size_t)(dot - metric->status) == size - 1 &&
           strncmp(metric->status, map, size - 1) == 0;
}

size_t metrics_status(metrics_parts parts, const void *source, const char *map,
                      struct metrics_number ret_numbers[METRICS_STATUS_MAX])
{
    size_t count = 0;

    for (size_t i = 0; parts[i] != NULL; i++) {
        for (const struct metric *row = parts[i]; row->name != NULL; row++) {
            if (metric_is_in_status(row, map)) {
                ensure(count < METRICS_STATUS_MAX); /* see metrics_check() */
                ret_numbers[count++] = (struct metrics_number){
                    .key = row->status + prefix_size(map),
                    .value = metric_sum(row, source, NULL)};
            }
        }
    }
    return count;
}

/* --- Checks --------------------------------------------------------------- */

static bool is_name(const char *text)
{
    size_t size = strlen(text);

    return size > 0 && text[0] >= 'a' && text[0] <= 'z' &&
           strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789_") == size;
}

static bool ends_with(const char *text, const char *end)
{
    size_t size = strlen(text);
    size_t end_size = strlen(end);

    return size >= end_size && strcmp(text + size - end_size, end) == 0;
}

static const char *suffix_of(enum metric_unit unit)
{
    switch (unit) {
    case METRIC_COUNT:
        return "";
    case METRIC_BYTES:
        return "_bytes";
    case METRIC_SECONDS:
    case METRIC_MILLISECONDS:
    case METRIC_MICROSECONDS:
        return "_seconds";
    case METRIC_PERMILLE:
        return "_ratio";
    }
    ensure_unreachable();
}

static bool has_right_suffix(const struct metric *row)
{
    static const char total[] = "_total";
    const char *unit = suffix_of(row->unit);
    size_t size = strlen(row->name);
    bool is_total = ends_with(row->name, total);
    size_t end = is_total ? size - (sizeof(total) - 1) : size;

    return is_total == (row->kind == METRIC_COUNTER) && end >= strlen(unit) &&
           strncmp(row->name + end - strlen(unit), unit, strlen(unit)) == 0;
}

static const char *fault_of(const struct metric *row)
{
    if (!is_name(row->name) || strncmp(row->name, "quorate_", 8) != 0) {
        return "its name is not quorate_ and small letters";
    }
    if (!has_right_suffix(row)) {
        return "its name does not end with its unit, and for a counter _total";
    }
    if (row->kind == METRIC_HISTOGRAM && row->unit != METRIC_MICROSECONDS) {
        return "a histogram is in microseconds";
    }
    if (row->help == NULL || row->help[0] == '\0' || row->read == NULL) {
        return "it has no help or is not read";
    }
    for (size_t i = 0; i < METRIC_LABELS_MAX && row->labels[i] != NULL; i++) {
        /* Histograms use `le` for their buckets. */
        if (!is_name(row->labels[i]) || strcmp(row->labels[i], "le") == 0) {
            return "a label is not of small letters, or is `le`";
        }
    }
    return NULL;
}

/* Returns an error text if an earlier row has the same name, or the same key in
 * status. */
static const char *repeats(metrics_parts parts, size_t part,
                           const struct metric *until)
{
    for (size_t i = 0; parts[i] != NULL; i++) {
        for (const struct metric *row = parts[i]; row->name != NULL; row++) {
            if (i == part && row == until) {
                return NULL;
            }
            if (strcmp(row->name, until->name) == 0) {
                return "it is there twice";
            }
            if (row->status != NULL && until->status != NULL &&
                strcmp(row->status, until->status) == 0) {
                return "its key in status is there twice";
            }
        }
    }
    return NULL;
}

int metrics_check(metrics_parts parts, struct buf *error)
{
    size_t in_status = 0;

    for (size_t i = 0; parts[i] != NULL; i++) {
        for (const struct metric *row = parts[i]; row->name != NULL; row++) {
            const char *fault = fault_of(row);

            fault = fault == NULL ? repeats(parts, i, row) : fault;
            in_status += row->status != NULL;
            if (fault == NULL && in_status > METRICS_STATUS_MAX) {
                fault = "status has too many numbers";
            }
            if (fault != NULL) {
                buf_printf(error, "the metric %s: %s", row->name, fault);
                return ERR_BADARG;
            }
        }
    }
    return 0;
}
