/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "sim/takeovers.h"

static void one_owner_and_no_silent_loss(void **state)
{
    struct takeovers_counts counts = {.takeovers = 0};

    (void)state;
    for (unsigned seed = 0; seed < 2000; seed++) {
        const char *fault = takeovers_count(seed, &counts);

        if (fault != NULL) {
            fail_msg("seed %u: %s", seed, fault);
        }
    }
    assert_in_range(counts.takeovers, 500, UINT32_MAX);
    assert_in_range(counts.lost_takeovers, 20, UINT32_MAX);
    assert_in_range(counts.proven_switchovers, 500, UINT32_MAX);
    assert_in_range(counts.lossy_switchovers, 200, UINT32_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_owner_and_no_silent_loss),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
