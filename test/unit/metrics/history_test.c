/* SPDX-License-Identifier: Apache-2.0
 * metrics/history: the metrics of the last 15 minutes. */
#include "base/mem.h"
#include "lib/test.h"
#include "metrics/history.h"

struct source {
    uint64_t calls;
    struct histogram flushes;
};

static void read_calls(const void *arg, struct metric_values *values)
{
    metric_value(values, ((const struct source *)arg)->calls);
}

static void read_flushes(const void *arg, struct metric_values *values)
{
    metric_histogram(values, NULL, &((const struct source *)arg)->flushes);
}

static const struct metric rows[] = {
    {"quorate_calls_total", METRIC_COUNTER, METRIC_COUNT, "Calls.",
     .read = read_calls, .is_main = true},
    {"quorate_others_total", METRIC_COUNTER, METRIC_COUNT, "Not kept.",
     .read = read_calls},
    {"quorate_flush_seconds", METRIC_HISTOGRAM, METRIC_MICROSECONDS, "Flushes.",
     .read = read_flushes, .is_main = true},
    {0},
};
static metrics_parts parts = {rows, NULL};

static void a_second_has_one_point(void **state)
{
    struct source source = {.calls = 5};
    struct history history;
    const uint64_t *figures;
    uint64_t time_ms;

    (void)state;
    assert_ok(history_init(&history, parts));
    assert_int_equal(history.column_count, 3);
    assert_string_equal(history.columns[0].metric->name, "quorate_calls_total");
    assert_null(history_point(&history, 0, &time_ms));
    assert_int_equal(history_due_ms(&history), 0);

    histogram_count(&source.flushes, 1500);
    histogram_count(&source.flushes, 500);
    history_take(&history, &source, 10000);
    source.calls = 6;
    history_take(&history, &source, 10999); /* too early */
    source.calls = 7;
    assert_int_equal(history_due_ms(&history), 11000);
    history_take(&history, &source, 11003);

    figures = history_point(&history, 0, &time_ms);
    assert_non_null(figures);
    assert_int_equal(time_ms, 11003);
    assert_int_equal(figures[0], 7);
    figures = history_point(&history, 1, &time_ms);
    assert_non_null(figures);
    assert_int_equal(time_ms, 10000);
    assert_int_equal(figures[0], 5);
    assert_int_equal(figures[1], 2);
    assert_int_equal(figures[2], 2000);
    assert_null(history_point(&history, 2, &time_ms));
    history_close(&history);
}

static void the_oldest_points_go(void **state)
{
    struct source source = {0};
    struct history history;
    uint64_t time_ms;

    (void)state;
    assert_ok(history_init(&history, parts));
    for (uint64_t i = 1; i <= 2 * HISTORY_POINTS + 7; i++) {
        source.calls = i;
        history_take(&history, &source, i * HISTORY_INTERVAL_MS);
    }
    for (size_t age = 0; age < HISTORY_POINTS; age++) {
        const uint64_t *figures = history_point(&history, age, &time_ms);

        assert_non_null(figures);
        assert_int_equal(figures[0], 2 * HISTORY_POINTS + 7 - age);
        assert_int_equal(time_ms, figures[0] * HISTORY_INTERVAL_MS);
    }
    assert_null(history_point(&history, HISTORY_POINTS, &time_ms));
    history_close(&history);
}

static void without_memory_there_is_none(void **state)
{
    struct source source = {0};
    struct history history;
    uint64_t time_ms;

    (void)state;
    for (uint64_t i = 0; i < 2; i++) {
        mem_fail_after(i);
        assert_err(history_init(&history, parts), ERR_NOMEM);
        mem_fail_after(UINT64_MAX);
        history_take(&history, &source, 1000); /* harmless */
        assert_null(history_point(&history, 0, &time_ms));
        history_close(&history);
    }
}

static void the_columns_are_bounded(void **state)
{
    const struct metric *many[HISTORY_COLUMNS_MAX + 1] = {NULL};
    struct history history;

    (void)state;
    /* Three columns each: one list too many for 32. */
    for (size_t i = 0; i < 11; i++) {
        many[i] = rows;
    }
    assert_err(history_init(&history, many), ERR_LIMIT);
    history_close(&history);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_second_has_one_point),
        cmocka_unit_test(the_oldest_points_go),
        cmocka_unit_test(without_memory_there_is_none),
        cmocka_unit_test(the_columns_are_bounded),
    };

    return cmocka_run_group_tests_name("metrics_history", tests, NULL, NULL);
}
