/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "metrics/outcomes.h"

enum { AGE_MS = 1000, NIGHT_MS = 100 * AGE_MS };

struct scene {
    struct outcomes outcomes;
    uint64_t now_ms;
    struct outcome_share share;
};

/* Returns whether there is an alarm after that time and this batch. */
static bool after(struct scene *s, uint64_t ms, uint32_t succeeded,
                  uint32_t failed)
{
    s->now_ms += ms;
    outcomes_add(&s->outcomes, succeeded, failed, s->now_ms, AGE_MS);
    return outcomes_are_alarming(&s->outcomes, s->now_ms, &s->share);
}

static void three_failures_must_be_a_fifth(void **state)
{
    struct scene few = {0};
    struct scene many = {0};

    (void)state;
    assert_false(after(&few, 0, 11, 0));
    assert_false(after(&few, 0, 1, 2));
    assert_true(after(&few, 0, 0, 1));
    assert_true(after(&few, AGE_MS - 1, OUTCOMES_KEPT, 0));
    assert_int_equal(few.share.count, 15);
    assert_false(after(&few, 1, 0, 0));

    assert_false(after(&many, 0, UINT32_MAX, 0));
    assert_false(after(&many, 0, 1, 3));
    assert_true(after(&many, 0, 0, 1));
    assert_int_equal(many.share.count, OUTCOMES_KEPT);
}

static void a_large_batch_counts_by_its_share(void **state)
{
    struct scene s = {0};

    (void)state;
    assert_false(after(&s, 0, 0, 0));
    assert_false(after(&s, 0, 9900, 100));
    assert_false(after(&s, 0, 801, 199));
    assert_true(after(&s, 0, 800, 200));
    assert_true(after(&s, 0, UINT32_MAX, UINT32_MAX));
    assert_int_equal(s.share.failed, OUTCOMES_KEPT / 2);
}

static void without_a_success_one_failure_is_enough(void **state)
{
    struct scene s = {0};

    (void)state;
    assert_true(after(&s, 0, 0, 1));
    assert_int_equal(s.share.count, 1);
    assert_false(after(&s, AGE_MS, 0, 0));
    assert_true(after(&s, NIGHT_MS, 0, 1));
    assert_int_equal(s.share.failed, 2);
    assert_false(after(&s, 1, 1, 0));
    assert_false(after(&s, NIGHT_MS, 0, 1));
}

static void outcomes_age(void **state)
{
    struct scene s = {0};

    (void)state;
    assert_false(after(&s, 0, 1, 2));
    assert_false(after(&s, AGE_MS, 1, 2));
    assert_false(after(&s, AGE_MS, 100, 0));
    assert_true(after(&s, AGE_MS, 1, 3));
    assert_int_equal(s.share.count, 4);
}

static void a_rare_function_fails_three_times_in_a_row(void **state)
{
    struct scene s = {0};

    (void)state;
    assert_false(after(&s, 0, 100, 0));
    assert_false(after(&s, NIGHT_MS, 0, 1));
    assert_false(after(&s, NIGHT_MS, 0, 1));
    assert_true(after(&s, NIGHT_MS, 0, 1));
    assert_int_equal(s.share.count, 3);
}

static void one_failure_in_a_hundred_is_no_alarm(void **state)
{
    static const uint64_t pauses_ms[] = {0, 1, AGE_MS / 10, NIGHT_MS};

    (void)state;
    for (size_t i = 0; i < sizeof(pauses_ms) / sizeof(pauses_ms[0]); i++) {
        struct scene s = {0};

        for (int run = 1; run <= 1000; run++) {
            bool fails = run % 100 == 0;

            assert_false(after(&s, pauses_ms[i], !fails, fails));
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(three_failures_must_be_a_fifth),
        cmocka_unit_test(a_large_batch_counts_by_its_share),
        cmocka_unit_test(without_a_success_one_failure_is_enough),
        cmocka_unit_test(outcomes_age),
        cmocka_unit_test(a_rare_function_fails_three_times_in_a_row),
        cmocka_unit_test(one_failure_in_a_hundred_is_no_alarm),
    };

    return cmocka_run_group_tests_name("outcomes", tests, NULL, NULL);
}
