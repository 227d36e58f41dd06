/* SPDX-License-Identifier: Apache-2.0
 * The call quorate:history(): the main metrics of the last 15 minutes. */
#include "metrics/history.h"

#include "base/ensure.h"
#include "etf/build.h"
#include "node/monitoring/internal.h"

enum { NAME_SIZE_MAX = 128 };

/* Converts a value to the unit in the metric's name, as for Prometheus. */
static void put_figure(struct buf *result, const struct history_column *column,
                       uint64_t figure)
{
    if (column->metric->kind == METRIC_HISTOGRAM) {
        if (column->is_sum) {
            etf_put_double(result, (double)figure / 1e6);
        } else {
            etf_put_u64(result, figure);
        }
        return;
    }
    switch (column->metric->unit) {
    case METRIC_COUNT:
    case METRIC_BYTES:
    case METRIC_SECONDS:
        etf_put_u64(result, figure);
        return;
    case METRIC_MILLISECONDS:
    case METRIC_PERMILLE:
        etf_put_double(result, (double)figure / 1e3);
        return;
    case METRIC_MICROSECONDS:
        etf_put_double(result, (double)figure / 1e6);
        return;
    }
    ensure_unreachable();
}

static void put_names(struct buf *result, const struct history *history)
{
    struct buf name;

    buf_init(&name, NAME_SIZE_MAX);
    etf_put_list(result, (uint32_t)history->column_count);
    for (size_t i = 0; i < history->column_count; i++) {
        const struct history_column *column = &history->columns[i];
        const char *end = column->metric->kind != METRIC_HISTOGRAM ? ""
                          : column->is_sum                         ? "_sum"
                                                                   : "_count";

        buf_clear(&name);
        buf_printf(&name, "%s%s", column->metric->name, end);
        etf_put_binary(result, buf_bytes(&name));
    }
    etf_put_nil(result);
    buf_close(&name);
}

/* #{names => [Name], points => [{AgeMs, [Figure]}]}, the newest point first. */
static void put_history(struct node *node, const struct api_request *api,
                        struct buf *result)
{
    const struct history *history = &node->monitoring->history;
    size_t count = size_min(history->count, api->limit);
    struct term_map map = term_map_begin(result);

    put_names(pair_key(&map, "names"), history);
    etf_put_list(pair_key(&map, "points"), (uint32_t)count);
    for (size_t age = 0; age < count; age++) {
        uint64_t time_ms = 0;
        const uint64_t *figures = history_point(history, age, &time_ms);

        TERM_PUT_TUPLE(result, OF_U64(node->now_ms - time_ms), OF_NEXT);
        etf_put_list(result, (uint32_t)history->column_count);
        for (size_t i = 0; i < history->column_count; i++) {
            put_figure(result, &history->columns[i], figures[i]);
        }
        etf_put_nil(result);
    }
    etf_put_nil(result);
}

const struct handler history_handlers[] = {
    {.type = API_HISTORY, .answer = put_history},
    {0},
};
