/* SPDX-License-Identifier: Apache-2.0
 * `quorate wait`: which status passes a gate. */
#include "cli/commands/wait.h"
#include "etf/build.h"
#include "lib/test.h"

enum { TERM_SIZE_MAX = 1024 };

/* Judges the status of a member that has a quorum, and all of its replicas. */
static bool passes(const char *consistency, enum options_wait wait)
{
    struct term_map map;
    struct buf status;
    bool has_passed;

    buf_init(&status, TERM_SIZE_MAX);
    map = term_map_begin(&status);
    pair_bool(&map, "quorum", true);
    pair_atom(&map, "consistency", consistency);
    pair_u64(&map, "failure_tolerance", 1);
    pair_u64(&map, "states", 7);
    pair_u64(&map, "states_complete", 7);
    has_passed = wait_missing_in(buf_bytes(&status), wait) == NULL;
    buf_close(&status);
    return has_passed;
}

static void replicas_are_judged_only_after_a_read(void **state)
{
    (void)state;
    assert_true(passes("linearizable", OPTIONS_WAIT_REPLICAS));
    assert_true(passes("linearizable", OPTIONS_WAIT_TOLERANCE));
    assert_false(passes("local", OPTIONS_WAIT_REPLICAS));
    assert_false(passes("local", OPTIONS_WAIT_TOLERANCE));
    assert_true(passes("local", OPTIONS_WAIT_READY));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(replicas_are_judged_only_after_a_read),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
