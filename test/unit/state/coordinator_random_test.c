/* SPDX-License-Identifier: Apache-2.0
 * Goal: whatever is lost, doubled or reordered, however seals of one epoch
 * meet, and whoever the replicas are, nothing acknowledged is lost and all see
 * one history.
 *
 * Method: some of the simulator's random runs (sim/replica_sets.h), which have
 * to be worth something; and a broken rule, which they must notice. */
#include "lib/test.h"
#include "sim/replica_sets.h"

enum {
    SEEDS = 400,
    BROKEN_SEEDS = 3000, /* at most */
};

static void nothing_acknowledged_is_lost(void **state)
{
    uint64_t seals = 0;
    uint64_t early_seals = 0;
    uint64_t moves = 0;
    uint64_t appends = 0;

    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct replica_sets_seen seen;
        const char *fault = replica_sets_run_with(seed, false, &seen);

        if (fault != NULL) {
            fail_msg("seed %llu: %s", (unsigned long long)seed, fault);
        }
        seals += seen.seals;
        early_seals += seen.early_seals;
        moves += seen.moves;
        appends += seen.appends;
    }
    print_message("%llu seals, %llu moves\n", (unsigned long long)seals,
                  (unsigned long long)moves);
    assert_true(seals > (uint64_t)SEEDS * 4);
    assert_true(early_seals > (uint64_t)SEEDS / 2);
    assert_true(moves > (uint64_t)SEEDS);
    assert_true(appends > (uint64_t)SEEDS);
}

static void a_broken_rule_of_replica_sets_is_noticed(void **state)
{
    const char *fault = NULL;
    uint64_t seed = 0;

    (void)state;
    for (; fault == NULL && seed < BROKEN_SEEDS; seed++) {
        struct replica_sets_seen seen;

        fault = replica_sets_run_with(seed, true, &seen);
    }
    assert_non_null(fault);
    print_message("found by %llu seeds: %s\n", (unsigned long long)seed, fault);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nothing_acknowledged_is_lost),
        cmocka_unit_test(a_broken_rule_of_replica_sets_is_noticed),
    };

    return cmocka_run_group_tests_name("state_coordinator_random", tests, NULL,
                                       NULL);
}
