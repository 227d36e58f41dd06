/* SPDX-License-Identifier: Apache-2.0 */
#include "base/rng.h"
#include "lib/test.h"
#include "node/releases/verdict.h"

enum { TOLERANCE = 100 }; /* 1 % */

static bool is_worse(uint64_t failed, uint64_t size, uint64_t others_failed,
                     uint64_t others)
{
    return verdict_is_worse((struct sample){failed, size},
                            (struct sample){others_failed, others}, TOLERANCE);
}

static void a_few_broken_sandboxes_decide_nothing(void **state)
{
    (void)state;
    assert_false(is_worse(0, 0, 0, 100));
    assert_false(is_worse(2, 10, 0, 100));
    assert_true(is_worse(3, 10, 0, 100));
    assert_true(is_worse(1, 1, 0, 100));
    assert_false(is_worse(5, 500, 0, 9500));
    assert_true(is_worse(6, 500, 0, 9500));
}

static void a_failure_of_both_groups_blames_neither(void **state)
{
    (void)state;
    assert_false(is_worse(500, 500, 9500, 9500));
    assert_false(is_worse(900, 500, 9500, 9500));
    assert_false(is_worse(60, 500, 950, 9500));
    assert_true(is_worse(200, 500, 950, 9500));
}

static uint64_t draw(struct rng *rng, uint64_t size, uint64_t permille)
{
    uint64_t failed = 0;

    for (uint64_t i = 0; i < size; i++) {
        failed += rng_next(rng) % 1000 < permille;
    }
    return failed;
}

static void chance_rarely_fails_an_equal_release(void **state)
{
    struct rng rng;
    int wrong = 0;

    (void)state;
    rng_init(&rng, 1);
    for (uint64_t permille = 1; permille <= 500; permille++) {
        wrong += is_worse(draw(&rng, 50, permille), 50,
                          draw(&rng, 950, permille), 950);
    }
    assert_in_range(wrong, 0, 2);
}

static void rates_count_the_running_time(void **state)
{
    const struct rate usual = {100, 100000};

    (void)state;
    assert_false(verdict_is_more_frequent((struct rate){29, 10000}, usual));
    assert_true(verdict_is_more_frequent((struct rate){30, 10000}, usual));
    assert_false(verdict_is_more_frequent((struct rate){900, 900000}, usual));
    assert_false(verdict_is_more_frequent((struct rate){2, 1}, usual));
    /* Workers of 0.8.0 report no rate. */
    assert_false(verdict_is_more_frequent(usual, (struct rate){0, 0}));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_few_broken_sandboxes_decide_nothing),
        cmocka_unit_test(a_failure_of_both_groups_blames_neither),
        cmocka_unit_test(rates_count_the_running_time),
        cmocka_unit_test(chance_rarely_fails_an_equal_release),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
