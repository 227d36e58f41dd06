/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "metrics/call_window.h"

static void a_steady_rate_looks_steady(void **state)
{
    struct call_window window = {0};
    uint64_t now_ms = 0;

    (void)state;
    while (now_ms < 700000) {
        now_ms += 1300;
        call_window_add(&window, &(struct call_counts){.calls = 1300}, 1300,
                        now_ms);
    }
    for (size_t age = 1; age <= CALL_SLOTS; age++) {
        assert_int_equal(call_window_slot(&window, age, now_ms)->calls, 5000);
    }
    assert_int_equal((int)(call_window_rate(&window, now_ms) + 0.5), 1000);
    assert_int_equal(call_window_minute(&window, now_ms + 70000).calls, 0);
    assert_int_equal(
        call_window_minute(&window, now_ms + CALL_RING * CALL_SLOT_MS).calls,
        0);
}

static void p99_is_interpolated(void **state)
{
    struct call_counts counts = {0};

    (void)state;
    assert_int_equal(call_counts_p99_us(&counts), 0);
    counts.buckets[0] = 980;
    counts.buckets[4] = 20;
    assert_in_range(call_counts_p99_us(&counts), 1199, 1200);
    counts.buckets[HISTOGRAM_BUCKETS_MAX - 1] = 100;
    assert_int_equal(call_counts_p99_us(&counts), 3276800);
}

static bool keeps_raising(uint64_t slots, uint64_t calls, uint64_t raised,
                          uint64_t later_ms)
{
    const struct call_counts counts = {
        .calls = calls, .errors = raised, .raised = raised};
    struct call_window window = {0};

    for (uint64_t i = 1; i <= slots; i++) {
        call_window_add(&window, &counts, 1000, i * CALL_SLOT_MS);
    }
    return call_window_keeps_raising(&window, slots * CALL_SLOT_MS + later_ms);
}

static void only_lasting_exceptions_count(void **state)
{
    (void)state;
    assert_true(keeps_raising(4, 100, 5, 0));
    assert_false(keeps_raising(4, 100, 5, 50000));
    assert_false(keeps_raising(4, 100, 4, 0));
    assert_false(keeps_raising(3, 100, 100, 0));
    assert_false(keeps_raising(4, 1, 1, 0));
    assert_true(keeps_raising(5, 1, 1, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_steady_rate_looks_steady),
        cmocka_unit_test(p99_is_interpolated),
        cmocka_unit_test(only_lasting_exceptions_count),
    };

    return cmocka_run_group_tests_name("call_window", tests, NULL, NULL);
}
