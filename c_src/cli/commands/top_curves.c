/* SPDX-License-Identifier: Apache-2.0
 * Current metrics of a member, and graphs of the last 15 minutes. */
#include "cli/commands/top.h"
#include "etf/term.h"
#include "metrics/history.h"

#include <math.h>
#include <stdio.h>

enum {
    TITLE_WIDTH = 22,
    VALUE_WIDTH = 10,
    CURVE_MAX = 120, /* characters */
    NAME_SIZE_MAX = 96,
};

enum how {
    HOW_LEVEL, /* the value itself */
    HOW_RATE,  /* growth per second */
    HOW_MEAN   /* average duration of a histogram */
};

static const struct line {
    const char *title;
    const char *metric;
    enum how how;
    double scale;
} lines[] = {
    {"calls/s", "quorate_calls_total", HOW_RATE, 1},
    {"  each takes, ms", "quorate_call_duration_seconds", HOW_MEAN, 1000},
    {"commits/s", "quorate_log_commit_index", HOW_RATE, 1},
    {"  as leader, ms", "quorate_log_commit_duration_seconds", HOW_MEAN, 1000},
    {"disk: log, ms", "quorate_log_flush_duration_seconds", HOW_MEAN, 1000},
    {"disk: states, ms", "quorate_states_flush_duration_seconds", HOW_MEAN,
     1000},
    {"processor, %", "quorate_cpu_seconds_total", HOW_RATE, 100},
    {"memory, MiB", "quorate_memory_bytes", HOW_LEVEL, 1.0 / (1024 * 1024)},
};

enum { LINES = sizeof(lines) / sizeof(lines[0]) };

/* Columns of the history. A histogram has two: the sum and the count. */
struct series {
    double figures[HISTORY_POINTS][2];
    double ages_s[HISTORY_POINTS]; /* the newest first */
    size_t count;
};

/* Returns the column of a metric; UINT32_MAX: there is none. */
static uint32_t find_column(struct bytes history, const char *metric,
                            const char *suffix)
{
    struct term_iterator names = term_elements(term_get(history, "names"));
    char name[NAME_SIZE_MAX];

    (void)snprintf(name, sizeof(name), "%s%s", metric, suffix);
    while (term_next(&names)) {
        if (bytes_is(term_binary(names.value), name)) {
            return names.index;
        }
    }
    return UINT32_MAX;
}

/* A point is {AgeMs, [Figure]}. */
static double figure_of(struct bytes point, uint32_t column)
{
    struct term_iterator figures = term_elements(term_at(point, 1));

    while (term_next(&figures)) {
        if (figures.index == column) {
            return term_double(figures.value);
        }
    }
    return 0;
}

static void read_series(struct bytes history, const struct line *line,
                        struct series *series)
{
    bool is_mean = line->how == HOW_MEAN;
    uint32_t sum = find_column(history, line->metric, is_mean ? "_sum" : "");
    uint32_t count = is_mean ? find_column(history, line->metric, "_count") : 0;

    series->count = 0;
    TERM_FOREACH (point, term_get(history, "points")) {
        if (sum == UINT32_MAX || count == UINT32_MAX ||
            series->count == HISTORY_POINTS) {
            break;
        }
        series->figures[series->count][0] = figure_of(point, sum);
        series->figures[series->count][1] = figure_of(point, count);
        series->ages_s[series->count++] = term_double(term_at(point, 0)) / 1000;
    }
}

/* Returns the value for the time between two points; NAN: unknown. */
static double value_between(const struct series *series,
                            const struct line *line, size_t newer, size_t older)
{
    double grown;
    double times;

    if (older >= series->count) {
        older = series->count == 0 ? 0 : series->count - 1;
    }
    if (older <= newer) {
        return NAN;
    }
    if (line->how == HOW_LEVEL) {
        return series->figures[newer][0] * line->scale;
    }
    grown = series->figures[newer][0] - series->figures[older][0];
    times = line->how == HOW_RATE
                ? series->ages_s[older] - series->ages_s[newer]
                : series->figures[newer][1] - series->figures[older][1];
    return times > 0 ? grown / times * line->scale : NAN;
}

static void put_value(struct buf *text, double value)
{
    if (isnan(value)) {
        buf_printf(text, "%*s", (int)VALUE_WIDTH, "-");
    } else {
        buf_printf(text, "%*.*f", (int)VALUE_WIDTH, value < 99.95 ? 1 : 0,
                   value);
    }
}

/* Draws the oldest point on the left, scaled to the greatest value. */
static void put_curve(struct buf *text, const struct series *series,
                      const struct line *line, size_t width, bool is_unicode)
{
    static const char *const blocks[] = {"▁", "▂", "▃", "▄",
                                         "▅", "▆", "▇", "█"};
    static const char *const marks[] = {"_", ".", ":", "-", "=", "+", "*", "#"};
    double values[CURVE_MAX];
    double greatest = 0;

    for (size_t i = 0; i < width; i++) {
        size_t newer = (width - 1 - i) * HISTORY_POINTS / width;
        size_t older = (width - i) * HISTORY_POINTS / width;

        values[i] = value_between(series, line, newer, older);
        greatest = fmax(greatest, values[i]);
    }
    for (size_t i = 0; i < width; i++) {
        size_t height =
            isnan(values[i]) || values[i] < 0 || greatest <= 0
                ? 0
                : (size_t)fmin(7, floor(values[i] / greatest * 7.999));

        buf_printf(text, "%s",
                   isnan(values[i]) ? " "
                   : is_unicode     ? blocks[height]
                                    : marks[height]);
    }
}

void top_put_curves(const struct top_page *page, struct buf *text)
{
    struct series series = {0};
    size_t used = TITLE_WIDTH + VALUE_WIDTH + 2;
    size_t width = page->width > used ? page->width - used : 0;

    width = size_min(width, CURVE_MAX);
    buf_printf(text, "%*s  last 15 minutes\n", TITLE_WIDTH + VALUE_WIDTH,
               "now");
    for (size_t i = 0; i < LINES; i++) {
        read_series(page->answers[TOP_HISTORY], &lines[i], &series);
        buf_printf(text, "%-*s", (int)TITLE_WIDTH, lines[i].title);
        put_value(text, value_between(&series, &lines[i], 0, 1));
        buf_printf(text, "  ");
        put_curve(text, &series, &lines[i], width, page->is_unicode);
        buf_put_u8(text, '\n');
    }
}
