/* SPDX-License-Identifier: Apache-2.0
 * metrics/text, metrics/metrics: what Prometheus gets, what status gets, and
 * which rows are refused. */
#include "base/buf.h"
#include "lib/test.h"
#include "metrics/heaviest.h"
#include "metrics/metrics.h"

#include <stdio.h>

struct source {
    uint64_t calls;
    uint64_t wait_ms;
    struct bytes peer;
    struct histogram flushes;
    struct heaviest heaviest;
};

static void read_calls(const void *arg, struct metric_values *values)
{
    metric_value(values, ((const struct source *)arg)->calls);
}

static void read_wait(const void *arg, struct metric_values *values)
{
    metric_value(values, ((const struct source *)arg)->wait_ms);
}

static void read_nothing(const void *arg, struct metric_values *values)
{
    (void)arg;
    (void)values;
}

static void read_peers(const void *arg, struct metric_values *values)
{
    const struct source *source = arg;
    const struct bytes up[] = {source->peer, bytes_of_string("up")};
    const struct bytes down[] = {source->peer, bytes_of_string("down")};

    metric_labelled(values, up, 3);
    metric_labelled(values, down, 4);
}

static void read_flushes(const void *arg, struct metric_values *values)
{
    metric_histogram(values, NULL, &((const struct source *)arg)->flushes);
}

/* With the rank as its label, since each new id would be a time series. */
static void read_heaviest(const void *arg, struct metric_values *values)
{
    const struct heaviest *heaviest = &((const struct source *)arg)->heaviest;

    for (size_t i = 0; i < heaviest->count; i++) {
        char rank[4];
        struct bytes label;

        (void)snprintf(rank, sizeof(rank), "%u", (unsigned)(i + 1) % 100);
        label = bytes_of_string(rank);
        metric_labelled(values, &label, heaviest->rows[i].weight);
    }
}

static const struct metric call_rows[] = {
    {"quorate_calls_total", METRIC_COUNTER, METRIC_COUNT, "Calls.\nOf \\ all.",
     .read = read_calls, .status = "calls"},
    {"quorate_unknown_bytes", METRIC_GAUGE, METRIC_BYTES, "Not known.",
     .read = read_nothing},
    {0},
};

static const struct metric wait_rows[] = {
    {"quorate_wait_seconds", METRIC_GAUGE, METRIC_MILLISECONDS, "Waits.",
     .read = read_wait, .status = "links.wait_ms"},
    {"quorate_peers", METRIC_GAUGE, METRIC_COUNT, "Peers.", .read = read_peers,
     .labels = {"peer", "link"}, .status = "links.peers"},
    {0},
};

static void assert_text(metrics_parts parts, const struct source *source,
                        const char *expected)
{
    struct buf text;

    buf_init(&text, 65536);
    metrics_put_text(parts, source, &text);
    assert_ok(buf_error(&text));
    buf_put_u8(&text, 0);
    assert_string_equal((const char *)text.data, expected);
    buf_close(&text);
}

static void each_metric_has_its_help_its_type_and_its_values(void **state)
{
    static metrics_parts parts = {call_rows, wait_rows, NULL};
    const struct source source = {.calls = UINT64_MAX,
                                  .wait_ms = 12050,
                                  .peer = bytes_of_string("q1@host")};

    (void)state;
    assert_text(parts, &source,
                "# HELP quorate_calls_total Calls.\\nOf \\\\ all.\n"
                "# TYPE quorate_calls_total counter\n"
                "quorate_calls_total 18446744073709551615\n"
                "# HELP quorate_wait_seconds Waits.\n"
                "# TYPE quorate_wait_seconds gauge\n"
                "quorate_wait_seconds 12.05\n"
                "# HELP quorate_peers Peers.\n"
                "# TYPE quorate_peers gauge\n"
                "quorate_peers{peer=\"q1@host\",link=\"up\"} 3\n"
                "quorate_peers{peer=\"q1@host\",link=\"down\"} 4\n");
}

static void what_a_label_says_cannot_end_it(void **state)
{
    static const struct {
        const char *name;
        size_t size;
        const char *expected;
    } cases[] = {
        {"a\"} 1\n\\", 7, "a\\\"} 1\\n\\\\"},
        {"\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80", 9,
         "\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80"},
        {"a\0b\x1b", 4,
         "a\xef\xbf\xbd"
         "b\xef\xbf\xbd"},
        {"\xe9t\xc3", 3, "\xef\xbf\xbdt\xef\xbf\xbd"},
    };
    static metrics_parts parts = {&wait_rows[1], NULL};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct source source = {.peer = bytes_of(cases[i].name, cases[i].size)};
        char expected[512];

        assert_true(snprintf(expected, sizeof(expected),
                             "# HELP quorate_peers Peers.\n"
                             "# TYPE quorate_peers gauge\n"
                             "quorate_peers{peer=\"%s\",link=\"up\"} 3\n"
                             "quorate_peers{peer=\"%s\",link=\"down\"} 4\n",
                             cases[i].expected, cases[i].expected) > 0);
        assert_text(parts, &source, expected);
    }
}

static void buckets_are_those_of_etcd_and_add_up(void **state)
{
    static const struct metric rows[] = {
        {"quorate_flush_seconds", METRIC_HISTOGRAM, METRIC_MICROSECONDS,
         "Flushes.", .read = read_flushes},
        {0},
    };
    static metrics_parts parts = {rows, NULL};
    struct source source = {0};

    (void)state;
    histogram_count(&source.flushes, 0);
    histogram_count(&source.flushes, 1000);
    histogram_count(&source.flushes, 1001);
    histogram_count(&source.flushes, 8192000);
    histogram_count(&source.flushes, 8192001);
    assert_text(parts, &source,
                "# HELP quorate_flush_seconds Flushes.\n"
                "# TYPE quorate_flush_seconds histogram\n"
                "quorate_flush_seconds_bucket{le=\"0.001\"} 2\n"
                "quorate_flush_seconds_bucket{le=\"0.002\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"0.004\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"0.008\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"0.016\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"0.032\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"0.064\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"0.128\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"0.256\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"0.512\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"1.024\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"2.048\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"4.096\"} 3\n"
                "quorate_flush_seconds_bucket{le=\"8.192\"} 4\n"
                "quorate_flush_seconds_bucket{le=\"+Inf\"} 5\n"
                "quorate_flush_seconds_sum 16.386002\n"
                "quorate_flush_seconds_count 5\n");
}

/* Each time falls into the first bucket that has capacity for it. */
static void every_bound_belongs_to_the_bucket_below_it(void **state)
{
    static const enum histogram_scale scales[] = {HISTOGRAM_DISK,
                                                  HISTOGRAM_NETWORK};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        size_t last = histogram_buckets(scales[i]);

        for (size_t bucket = 0; bucket < last; bucket++) {
            struct histogram histogram = {.scale = scales[i]};
            uint64_t bound_us = histogram_bound_us(scales[i], bucket);

            histogram_count(&histogram, bound_us);
            assert_int_equal(histogram.counts[bucket], 1);
            histogram_count(&histogram, bound_us + 1);
            assert_int_equal(histogram.counts[bucket + 1], 1);
            histogram_count(&histogram, UINT64_MAX);
            assert_int_equal(histogram.counts[last],
                             bucket + 1 == last ? 2 : 1);
        }
    }
}

static void the_heaviest_have_a_rank_and_no_name(void **state)
{
    static const struct metric rows[] = {
        {"quorate_heaviest_bytes", METRIC_GAUGE, METRIC_BYTES, "Heaviest.",
         .read = read_heaviest, .labels = {"rank"}},
        {0},
    };
    static metrics_parts parts = {rows, NULL};
    struct source source = {0};

    (void)state;
    heaviest_add(&source.heaviest, bytes_of_string("light"), 5);
    heaviest_add(&source.heaviest, bytes_of_string("heavy"), 500);
    heaviest_add(&source.heaviest, bytes_of_string("nothing"), 0);
    assert_text(parts, &source,
                "# HELP quorate_heaviest_bytes Heaviest.\n"
                "# TYPE quorate_heaviest_bytes gauge\n"
                "quorate_heaviest_bytes{rank=\"1\"} 500\n"
                "quorate_heaviest_bytes{rank=\"2\"} 5\n");
}

static void of_many_the_heaviest_are_kept_in_order(void **state)
{
    struct heaviest heaviest = {0};
    char id[300];

    (void)state;
    memset(id, 'x', sizeof(id));
    for (uint64_t i = 0; i < 1000; i++) {
        /* 7 has no common divisor with 1000: each weight comes once. */
        uint64_t weight = i * 7 % 1000 + 1;

        heaviest_add(&heaviest, bytes_of(id, weight % 300), weight);
    }
    assert_int_equal(heaviest.count, HEAVIEST_MAX);
    for (size_t i = 0; i < HEAVIEST_MAX; i++) {
        size_t size = (1000 - i) % 300;

        assert_int_equal(heaviest.rows[i].weight, 1000 - i);
        assert_bytes(heavy_id(&heaviest.rows[i]), id,
                     size < HEAVIEST_ID_SIZE_MAX ? size : HEAVIEST_ID_SIZE_MAX);
    }
}

static void status_gets_its_numbers_from_the_same_rows(void **state)
{
    static metrics_parts parts = {call_rows, wait_rows, NULL};
    const struct source source = {.calls = 7, .wait_ms = 12050};
    struct metrics_number numbers[METRICS_STATUS_MAX];

    (void)state;
    assert_int_equal(metrics_status(parts, &source, "", numbers), 1);
    assert_string_equal(numbers[0].key, "calls");
    assert_int_equal(numbers[0].value, 7);
    assert_int_equal(metrics_status(parts, &source, "links", numbers), 2);
    assert_string_equal(numbers[0].key, "wait_ms");
    assert_int_equal(numbers[0].value, 12050);
    assert_string_equal(numbers[1].key, "peers");
    assert_int_equal(numbers[1].value, 3 + 4);
    assert_int_equal(metrics_status(parts, &source, "link", numbers), 0);
}

static void wrong_rows_are_refused(void **state)
{
    static const struct metric wrong[] = {
        {"calls_total", METRIC_COUNTER, METRIC_COUNT, "h", .read = read_calls},
        {"quorate_Calls_total", METRIC_COUNTER, METRIC_COUNT, "h",
         .read = read_calls},
        {"quorate_calls", METRIC_COUNTER, METRIC_COUNT, "h",
         .read = read_calls},
        {"quorate_calls_total", METRIC_GAUGE, METRIC_COUNT, "h",
         .read = read_calls},
        {"quorate_calls", METRIC_GAUGE, METRIC_BYTES, "h", .read = read_calls},
        {"quorate_calls_ms", METRIC_GAUGE, METRIC_MILLISECONDS, "h",
         .read = read_calls},
        {"quorate_calls_bytes", METRIC_HISTOGRAM, METRIC_BYTES, "h",
         .read = read_calls},
        {"quorate_calls", METRIC_GAUGE, METRIC_COUNT, "", .read = read_calls},
        {"quorate_calls", METRIC_GAUGE, METRIC_COUNT, "h", .read = NULL},
        {"quorate_calls", METRIC_GAUGE, METRIC_COUNT, "h", .read = read_calls,
         .labels = {"le"}},
    };
    static metrics_parts good = {call_rows, wait_rows, NULL};
    static metrics_parts twice = {call_rows, call_rows, NULL};
    struct buf error;

    (void)state;
    buf_init(&error, 1024);
    assert_ok(metrics_check(good, &error));
    assert_int_equal(error.size, 0);
    assert_err(metrics_check(twice, &error), ERR_BADARG);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        const struct metric rows[] = {wrong[i], {0}};
        const struct metric *const parts[] = {rows, NULL};

        buf_clear(&error);
        assert_err(metrics_check(parts, &error), ERR_BADARG);
        assert_true(error.size > 0);
    }
    buf_close(&error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_metric_has_its_help_its_type_and_its_values),
        cmocka_unit_test(what_a_label_says_cannot_end_it),
        cmocka_unit_test(buckets_are_those_of_etcd_and_add_up),
        cmocka_unit_test(every_bound_belongs_to_the_bucket_below_it),
        cmocka_unit_test(the_heaviest_have_a_rank_and_no_name),
        cmocka_unit_test(of_many_the_heaviest_are_kept_in_order),
        cmocka_unit_test(status_gets_its_numbers_from_the_same_rows),
        cmocka_unit_test(wrong_rows_are_refused),
    };

    return cmocka_run_group_tests_name("metrics_text", tests, NULL, NULL);
}
