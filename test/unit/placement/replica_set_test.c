/* SPDX-License-Identifier: Apache-2.0
 * The replica set of a state after a change of members. */
#include "lib/test.h"
#include "placement/placement.h"
#include "placement/replica_set.h"

#include <stdio.h>

static bool has(const uint64_t *members, size_t count, uint64_t member)
{
    for (size_t i = 0; i < count; i++) {
        if (members[i] == member) {
            return true;
        }
    }
    return false;
}

/* Of all ids, in all sizes: as many as wanted, all different and allowed, and
 * no more of them new than need be. */
static void as_few_change_as_possible(void **state)
{
    static const uint64_t members[] = {11, 12, 13, 14, 15};
    static const uint64_t before[] = {1, 13, 2, 15, 12};
    size_t new_counts[16] = {0};

    (void)state;
    for (size_t i = 0; i < 2000; i++) {
        char id[16];
        size_t wanted = 1 + i % 7;
        struct placement_replica_set replica_set = {
            .id = bytes_of(id, (size_t)snprintf(id, sizeof(id), "id-%zu", i)),
            .replicas = before,
            .replica_count = i / 7 % 6,
            .wanted = wanted,
            .members = members,
            .member_count = 5};
        uint64_t chosen[7] = {0};
        size_t count = placement_choose_replica_set(&replica_set, chosen);
        size_t may_stay = 0;
        size_t stayed = 0;

        assert_int_equal(count, wanted < 5 ? wanted : 5);
        for (size_t j = 0; j < replica_set.replica_count; j++) {
            may_stay += has(members, 5, before[j]);
        }
        for (size_t j = 0; j < count; j++) {
            assert_true(has(members, 5, chosen[j]));
            assert_false(has(chosen, j, chosen[j]));
            stayed += has(before, replica_set.replica_count, chosen[j]);
            new_counts[chosen[j]]++;
        }
        assert_int_equal(stayed, may_stay < count ? may_stay : count);
    }
    /* Nobody gets them all. */
    assert_true(new_counts[11] > 500 && new_counts[14] > 500);
}

/* A state without replicas gets those of a new sandbox. */
static void a_new_replica_set_is_that_of_a_new_sandbox(void **state)
{
    static const uint64_t members[] = {11, 12, 13, 14, 15};
    struct placement_replica_set replica_set = {.id = bytes_of_string("x"),
                                                .wanted = 3,
                                                .members = members,
                                                .member_count = 5};
    uint64_t chosen[3];
    uint64_t expected[3];

    (void)state;
    assert_int_equal(placement_choose_replica_set(&replica_set, chosen), 3);
    placement_replicas((const uint8_t *)"x", 1, members, 5, 3, expected);
    assert_memory_equal(chosen, expected, sizeof(chosen));
    replica_set.member_count = 0;
    assert_int_equal(placement_choose_replica_set(&replica_set, chosen), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(as_few_change_as_possible),
        cmocka_unit_test(a_new_replica_set_is_that_of_a_new_sandbox),
    };

    return cmocka_run_group_tests_name("placement_home", tests, NULL, NULL);
}
