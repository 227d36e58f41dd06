/* SPDX-License-Identifier: Apache-2.0
 * The time of drains and pauses, beside a clock that is set. */
#include "lib/test.h"
#include "placement/calendar.h"

static const uint64_t noon_ms = 1800000000000;
static const int64_t hour_ms = 3600000;

static void follows_the_clock_while_nothing_depends_on_it(void **state)
{
    struct calendar calendar = {0};

    (void)state;
    assert_int_equal(calendar_read(&calendar, noon_ms, 5000, true), 0);
    assert_int_equal(calendar_now_s(&calendar, 7000), noon_ms / 1000 + 2);
    assert_int_equal(calendar_read(&calendar, noon_ms + 3000, 7000, false), 0);
    assert_int_equal(calendar_now_s(&calendar, 7000), noon_ms / 1000 + 3);
    assert_int_equal(calendar_read(&calendar, 0, 7000, false),
                     -(int64_t)(noon_ms + 3000));
    assert_int_equal(calendar_now_s(&calendar, 7000), 0);
    assert_int_equal(calendar_now_s(&calendar, 0), 0);
}

static void a_jump_is_told_once_and_ends_nothing(void **state)
{
    (void)state;
    for (int64_t jump_ms = -hour_ms; jump_ms <= hour_ms;
         jump_ms += 2 * hour_ms) {
        uint64_t set_ms = (uint64_t)((int64_t)noon_ms + jump_ms);
        struct calendar calendar = {0};

        (void)calendar_read(&calendar, noon_ms, 0, false);
        assert_int_equal(calendar_read(&calendar, set_ms, 0, true), jump_ms);
        assert_int_equal(calendar_read(&calendar, set_ms + 9000, 9000, true),
                         0);
        assert_int_equal(calendar_now_s(&calendar, 9000), noon_ms / 1000 + 9);
        assert_int_equal(calendar_read(&calendar, set_ms + 9000, 9000, false),
                         0);
        assert_int_equal(calendar_now_s(&calendar, 9000), set_ms / 1000 + 9);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(follows_the_clock_while_nothing_depends_on_it),
        cmocka_unit_test(a_jump_is_told_once_and_ends_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
