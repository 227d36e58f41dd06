/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/bootstrap_rule.h"
#include "lib/test.h"

/* Members below 10 are heard. */
static bool is_heard(void *arg, uint64_t id)
{
    (void)arg;
    return id < 10;
}

static bool is_complete(const struct membership *now, uint32_t awaited)
{
    const struct bootstrap_rule rule = {
        .now = now, .awaited = awaited, .voters = 3, .is_heard = is_heard};

    return bootstrap_rule_is_met(&rule);
}

static void all_must_be_heard(void **state)
{
    struct membership now = {
        .voters = {1, 2, 3}, .voter_count = 3, .learner_count = 1};

    (void)state;
    now.learners[0] = 4;
    assert_true(is_complete(&now, 3));
    assert_true(is_complete(&now, 4));
    assert_false(is_complete(&now, 5));
    now.learners[0] = 11; /* it has lost its disk, maybe */
    assert_false(is_complete(&now, 4));
    now.voters[2] = 12;
    assert_false(is_complete(&now, 3));
}

static void as_many_vote_as_may(void **state)
{
    struct membership now = {.voters = {1},
                             .voter_count = 1,
                             .learners = {2, 3},
                             .learner_count = 2};

    (void)state;
    assert_false(is_complete(&now, 3));
    assert_true(is_complete(&now, 2)); /* two never vote */
    now = (struct membership){.voters = {1, 2, 3},
                              .voter_count = 3,
                              .voters_old = {1},
                              .voter_old_count = 1};
    assert_false(is_complete(&now, 3)); /* the change has not ended */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(all_must_be_heard),
        cmocka_unit_test(as_many_vote_as_may),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
