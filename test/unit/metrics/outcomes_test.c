/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "metrics/outcomes.h"

static void three_failures_must_be_a_fifth(void **state)
{
    struct outcomes few = {0};
    struct outcomes many = {0};

    (void)state;
    assert_false(outcomes_add(&few, 12, 0));
    assert_false(outcomes_add(&few, 0, 2));
    assert_true(outcomes_add(&few, 0, 1));
    assert_false(outcomes_add(&few, 1, 0));

    assert_false(outcomes_add(&many, UINT32_MAX, 0));
    assert_false(outcomes_add(&many, 0, 3));
    assert_true(outcomes_add(&many, 0, 1));
    assert_int_equal(many.count, OUTCOMES_KEPT);
    assert_false(outcomes_add(&many, OUTCOMES_KEPT, 0));
    assert_int_equal(outcomes_failed(&many), 0);
}

static void a_large_batch_counts_by_its_share(void **state)
{
    struct outcomes outcomes = {0};

    (void)state;
    assert_false(outcomes_add(&outcomes, 0, 0));
    assert_false(outcomes_add(&outcomes, 9900, 100));
    assert_false(outcomes_add(&outcomes, 801, 199));
    assert_true(outcomes_add(&outcomes, 800, 200));
    assert_true(outcomes_add(&outcomes, UINT32_MAX, UINT32_MAX));
    assert_int_equal(outcomes_failed(&outcomes), OUTCOMES_KEPT / 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(three_failures_must_be_a_fifth),
        cmocka_unit_test(a_large_batch_counts_by_its_share),
    };

    return cmocka_run_group_tests_name("outcomes", tests, NULL, NULL);
}
