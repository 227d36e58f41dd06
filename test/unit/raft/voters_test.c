/* SPDX-License-Identifier: Apache-2.0
 * The rule for voters with the core that carries it out, in virtual time. */
#include "lib/test.h"
#include "sim/cluster_internal.h"

enum { SEEDS = 20, PATIENCE_MS = 5000, SLICE_MS = 10 };

/* Three voters and one to spare, that choose their voters themselves. */
static struct cluster *given(uint64_t seed, int *ret_leader)
{
    struct cluster *cluster = cluster_new_with(4, 3, seed);

    cluster->voters.are_chosen = true;
    *ret_leader = cluster_run_until_leader(cluster, PATIENCE_MS);
    assert_true(*ret_leader >= 0);
    return cluster;
}

static void run(struct cluster *cluster)
{
    voting_tick(cluster);
    cluster_run(cluster, SLICE_MS);
    assert_string_equal(cluster->failure, "");
}

static bool is_voter(const struct cluster *cluster, uint64_t id)
{
    int leader = cluster_leader(cluster);

    return leader >= 0 &&
           (membership_roles(raft_membership(cluster->nodes[leader].raft), id) &
            ROLES_VOTING) != 0;
}

static void a_lost_voter_is_replaced(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        int leader;
        struct cluster *cluster = given(seed, &leader);
        int lost = (leader + 1) % 3;
        uint64_t end_ms = cluster->now_ms + PATIENCE_MS;

        cluster_crash(cluster, lost);
        while (is_voter(cluster, (uint64_t)lost + 1) || !is_voter(cluster, 4)) {
            run(cluster);
            assert_true(cluster->now_ms < end_ms);
        }
        voting_check(cluster);
        assert_string_equal(cluster->failure, "");
        cluster_free(cluster);
    }
}

static void a_minority_replaces_nobody(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        int leader;
        struct cluster *cluster = given(seed, &leader);
        uint64_t end_ms = cluster->now_ms + PATIENCE_MS;
        size_t before = cluster->voters.plan_count;

        cluster_crash(cluster, (leader + 1) % 3);
        cluster_crash(cluster, (leader + 2) % 3);
        while (cluster->now_ms < end_ms) {
            run(cluster);
        }
        /* The fourth one may have been taken in just before. */
        assert_true(cluster->voters.plan_count <= before + 1);
        assert_int_equal(
            raft_membership(cluster->nodes[leader].raft)->voter_count, 3);
        assert_int_equal(
            membership_roles(raft_membership(cluster->nodes[leader].raft), 4) &
                ROLES_VOTING,
            0);
        cluster_free(cluster);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lost_voter_is_replaced),
        cmocka_unit_test(a_minority_replaces_nobody),
    };

    return cmocka_run_group_tests_name("raft/voters", tests, NULL, NULL);
}
