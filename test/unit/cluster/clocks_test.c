/* SPDX-License-Identifier: Apache-2.0
 * The time of most members, if some clocks are wrong or unknown. */
#include "cluster/clocks.h"
#include "lib/test.h"

static void a_minority_never_moves_the_time_ahead(void **state)
{
    struct {
        uint32_t voters;
        uint32_t count;
        uint64_t clocks[5];
        uint64_t earliest;
        uint64_t latest;
    } rows[] = {
        {1, 1, {14}, 14, 14},         {1, 2, {14, 12}, 12, 14},
        {3, 1, {14}, 0, 0},           {3, 2, {14, 12}, 12, 14},
        {3, 3, {14, 10, 12}, 12, 12}, {3, 3, {14, 12, 14}, 14, 14},
        {5, 3, {14, 14, 12}, 12, 14}, {3, 5, {14, 12, 14, 12, 12}, 12, 12},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct majority_time most =
            clocks_majority(rows[i].clocks, rows[i].count, rows[i].voters);

        assert_int_equal(most.earliest_ms, rows[i].earliest);
        assert_int_equal(most.latest_ms, rows[i].latest);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_minority_never_moves_the_time_ahead),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
