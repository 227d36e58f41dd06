/* SPDX-License-Identifier: Apache-2.0
 * capacity/trends, with synthetic series whose end is known. The first test
 * prints its errors; SERIES=1000 makes them more precise. */
#include "base/rng.h"
#include "capacity/trends.h"
#include "lib/test.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { HOUR_S = 3600, FIRST_HOUR = 480000, LIMIT = 1000000, SERIES = 50 };

static struct trends trends;

static uint64_t time_of(double hours)
{
    return (uint64_t)((FIRST_HOUR + hours) * HOUR_S);
}

static void add(double hours, double value)
{
    uint64_t used[CAPACITY_RESOURCES];

    for (size_t i = 0; i < CAPACITY_RESOURCES; i++) {
        used[i] = (uint64_t)value;
    }
    trends_add(&trends, time_of(hours), used);
}

/* Takes the maxima of whole hours at once, as at a start. */
static void load(const double *maxima, size_t count)
{
    struct buf text;

    buf_init(&text, TRENDS_TEXT_SIZE_MAX);
    buf_printf(&text, "quorate capacity 1\n");
    for (size_t hour = 0; hour <= count; hour++) {
        buf_printf(&text, "%zu", FIRST_HOUR + hour);
        for (size_t i = 0; i < CAPACITY_RESOURCES; i++) {
            buf_printf(&text, " %ld", hour < count ? (long)maxima[hour] : 0L);
        }
        buf_put_u8(&text, '\n');
    }
    assert_ok(trends_parse(&trends, buf_bytes(&text)));
    buf_close(&text);
}

static struct health_forecast forecast(enum capacity_resource resource,
                                       double hours, double used)
{
    return trends_forecast(&trends, resource, time_of(hours), (uint64_t)used,
                           LIMIT);
}

/* Nearly normal, with a deviation of 1. */
static double noise(struct rng *rng)
{
    double sum = -6;

    for (int i = 0; i < 12; i++) {
        sum += (double)(rng_next(rng) >> 11) / 0x1p53;
    }
    return sum;
}

/* The use has grown from 20 % to 60 % of the limit, so it is full after as many
 * hours again. The noise is 2 % of the limit, and one hour in 50 on average has
 * a peak of another 20 %. */
static double error_of(enum capacity_resource resource, size_t hours,
                       uint64_t seed)
{
    double maxima[TRENDS_HOURS];
    struct rng rng;

    rng_init(&rng, seed);
    for (size_t i = 0; i < hours; i++) {
        double share = 0.2 + 0.4 * (double)(i + 1) / (double)hours;

        share += 0.02 * noise(&rng);
        share += rng_next(&rng) % 50 == 0 ? 0.2 : 0;
        maxima[i] = LIMIT * share;
    }
    load(maxima, hours);
    return fabs(
        (double)forecast(resource, (double)hours, 0.6 * LIMIT).full_in_s /
            (double)(hours * HOUR_S) -
        1);
}

static int compare(const void *a, const void *b)
{
    return (*(const double *)a > *(const double *)b) -
           (*(const double *)a < *(const double *)b);
}

static void a_noisy_line_is_forecast_within_20_percent(void **state)
{
    static const size_t spans[] = {24, 72, TRENDS_HOURS};
    static const enum capacity_resource resources[] = {CAPACITY_DISK,
                                                       CAPACITY_MEMORY};
    const char *wanted = getenv("SERIES");
    size_t count = wanted == NULL ? SERIES : strtoul(wanted, NULL, 10);
    double *errors = calloc(count, sizeof(double));

    (void)state;
    for (size_t i = 0; i < 6; i++) {
        size_t within = 0;

        for (size_t seed = 0; seed < count; seed++) {
            errors[seed] = error_of(resources[i / 3], spans[i % 3], seed);
            within += errors[seed] < 0.2;
        }
        qsort(errors, count, sizeof(double), compare);
        (void)printf("%s, %zu hours: error %.1f %% (median), %.1f %% (p95); "
                     "%zu of %zu within 20 %%\n",
                     capacity_resource_name(resources[i / 3]), spans[i % 3],
                     100 * errors[count / 2], 100 * errors[count * 95 / 100],
                     within, count);
        assert_true(errors[count * 95 / 100] < 0.2);
    }
    free(errors);
}

static void six_hours_are_needed_and_snapshots_do_not_matter(void **state)
{
    struct health_forecast result;

    (void)state;
    trends = (struct trends){.hour = 0};
    for (int minute = 0; minute <= 6 * 60; minute++) {
        assert_int_equal(forecast(CAPACITY_DISK, minute / 60.0, 0).full_in_s,
                         HEALTH_NEVER_FULL);
        add(minute / 60.0, 1000.0 * minute + 5000.0 * (minute % 20));
    }
    result = forecast(CAPACITY_DISK, 6, 360000);
    assert_int_equal(result.hours, 6);
    assert_int_equal(result.growth_per_day, 24 * 60000);
    /* From the last peak, 359,000 + 95,000. */
    assert_in_range(result.full_in_s, 546 * 60 - 1, 546 * 60 + 1);
    assert_true(trends_is_full_soon(CAPACITY_DISK, &result));
    assert_false(trends_is_full_soon(CAPACITY_CPU, &result));
    assert_int_equal(forecast(CAPACITY_DISK, 6, LIMIT).full_in_s, 0);
}

static void a_daily_cycle_is_no_trend_but_its_peak_counts(void **state)
{
    double maxima[TRENDS_HOURS];
    double hours;

    (void)state;
    for (size_t i = 0; i < TRENDS_HOURS; i++) {
        maxima[i] = 400000 + 300000 * sin((double)(i % 24) * M_PI / 12);
    }
    for (size_t count = 48; count < 72; count++) {
        load(maxima, count);
        assert_int_equal(
            forecast(CAPACITY_CPU, (double)count, 0).growth_per_day, 0);
    }
    for (size_t i = 0; i < TRENDS_HOURS; i++) {
        maxima[i] += 500.0 * (double)(i + 1);
    }
    load(maxima, TRENDS_HOURS);
    hours = (double)forecast(CAPACITY_CPU, TRENDS_HOURS, 0).full_in_s / HOUR_S;
    /* The first peak after hour 600 reaches the limit. */
    assert_true(fabs(hours / (606 - TRENDS_HOURS) - 1) < 0.2);
}

static void a_cleanup_ends_the_finding(void **state)
{
    double maxima[TRENDS_HOURS];
    struct health_forecast result;

    (void)state;
    for (size_t i = 0; i < TRENDS_HOURS; i++) {
        maxima[i] = 600000 + 1000.0 * (double)i;
    }
    load(maxima, TRENDS_HOURS);
    result = forecast(CAPACITY_DISK, TRENDS_HOURS, 936000);
    assert_true(trends_is_full_soon(CAPACITY_DISK, &result));
    maxima[TRENDS_HOURS - 2] = maxima[TRENDS_HOURS - 1] = 300000;
    load(maxima, TRENDS_HOURS);
    result = forecast(CAPACITY_DISK, TRENDS_HOURS, 300000);
    assert_int_equal(result.growth_per_day, 24000);
    assert_false(trends_is_full_soon(CAPACITY_DISK, &result));
}

static void gaps_and_jumps_of_the_clock(void **state)
{
    (void)state;
    trends = (struct trends){.hour = 0};
    for (int hour = 0; hour <= 400; hour += 20) {
        add(hour, 1000.0 * hour);
    }
    assert_int_equal(trends.hours, TRENDS_HOURS / 20);
    assert_int_equal(forecast(CAPACITY_DISK, 400, 0).growth_per_day, 24000);
    add(300, 0); /* 80 to 280 are left */
    assert_int_equal(trends.hours, 11);
    add(10000, 0);
    assert_int_equal(trends.hours, 0);
}

static void the_file_is_read_back_or_refused(void **state)
{
    static const char *const wrong[] = {
        "", "quorate capacity 2\n", "quorate capacity 1\n5 1 2 3\n",
        "quorate capacity 1\n5 1 2 3 4 5 6 7\n6 1 2 3 4 5 6 -7\n",
        "quorate capacity 1\n5 1 2 3 4 5 6 18446744073709551615\n"};
    static struct trends copy;
    const double maxima[] = {1, 2, 3, 4, 5, 6, 7};
    struct buf text;

    (void)state;
    load(maxima, 7);
    buf_init(&text, TRENDS_TEXT_SIZE_MAX);
    trends_print(&text, &trends);
    assert_ok(trends_parse(&copy, buf_bytes(&text)));
    assert_int_equal(copy.hours, 7);
    assert_memory_equal(copy.maxima, trends.maxima, sizeof(copy.maxima));
    buf_close(&text);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_err(trends_parse(&copy, bytes_of_string(wrong[i])),
                   ERR_MALFORMED);
        assert_int_equal(copy.hours, 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_noisy_line_is_forecast_within_20_percent),
        cmocka_unit_test(six_hours_are_needed_and_snapshots_do_not_matter),
        cmocka_unit_test(a_daily_cycle_is_no_trend_but_its_peak_counts),
        cmocka_unit_test(a_cleanup_ends_the_finding),
        cmocka_unit_test(gaps_and_jumps_of_the_clock),
        cmocka_unit_test(the_file_is_read_back_or_refused),
    };

    return cmocka_run_group_tests_name("trends", tests, NULL, NULL);
}
