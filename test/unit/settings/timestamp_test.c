/* SPDX-License-Identifier: Apache-2.0
 * Times are printed as by the C library. */
#include "lib/test.h"
#include "settings/timestamp.h"

#include <time.h>

static void each_day_has_its_date(void **state)
{
    (void)state;
    /* From 1899 to 2413, which has every kind of leap year. */
    for (time_t time = -2230000000; time < 14000000000; time += 86399) {
        char expected[32];
        struct tm utc;

        assert_non_null(gmtime_r(&time, &utc));
        assert_true(strftime(expected, sizeof(expected), "%Y-%m-%dT%H:%M:%SZ",
                             &utc) > 0);
        assert_string_equal(timestamp_text(time, TIMESTAMP_S).text, expected);
    }
}

static void forms_and_limits(void **state)
{
    static const struct {
        int64_t time;
        enum timestamp_form form;
        const char *text;
    } cases[] = {
        {0, TIMESTAMP_MS, "1970-01-01T00:00:00.000Z"},
        {1000042, TIMESTAMP_US, "1970-01-01T00:00:01.000042Z"},
        {253402300799, TIMESTAMP_BASIC, "99991231T235959Z"},
        {-62167219200, TIMESTAMP_S, "0000-01-01T00:00:00Z"},
        {253402300800, TIMESTAMP_S, ""},
        {INT64_MIN, TIMESTAMP_US, ""},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_string_equal(timestamp_text(cases[i].time, cases[i].form).text,
                            cases[i].text);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_day_has_its_date),
        cmocka_unit_test(forms_and_limits),
    };

    return cmocka_run_group_tests_name("settings/timestamp", tests, NULL, NULL);
}
