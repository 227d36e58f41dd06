/* SPDX-License-Identifier: Apache-2.0
 * Journals of several clusters: owners are compared within one, and those of a
 * cluster that merges into another one have ended by then. */
#include "unit/verify/proof_fixture.h"

enum { SOURCE = 70, TARGET = 80, M3 = 3 };

/* Entry `index` of a log, at ten times that on the clock. */
static void outgoing(struct world *world, enum journal_type type,
                     uint64_t index, uint64_t other)
{
    add(world,
        (struct journal_record){
            .type = type, .clock = 10 * index, .index = index, .other = other});
}

/* Both clusters have an owner of one id, under epoch 5 and lease 3. */
static void source_log(struct world *world)
{
    world->cluster = SOURCE;
    file(world, M1, "m1", "host1");
    claimed(world, 5, 0, "w1", A1, 3);
}

static void host_log(struct world *world)
{
    world->cluster = TARGET;
    file(world, M2, "m2", "host1");
    claimed(world, 5, 0, "w2", A2, 3);
}

static void worker(struct world *world, uint8_t run, uint64_t cluster,
                   uint64_t from, uint64_t to)
{
    world->cluster = cluster;
    file(world, run, run == W1 ? "w1" : "w2", "host1");
    starting(world, 5, run == W1 ? A1 : A2, 3, from);
    ended(world, 5, to, to + 1000);
}

static void owners_of_two_clusters_are_not_compared(void **state)
{
    struct world *world = *state;

    source_log(world);
    host_log(world);
    worker(world, W1, SOURCE, 1000, 3000);
    worker(world, W2, TARGET, 1000, 3000);
    expect_nothing(world);
    assert_int_equal(world->counts.clusters, 2);
    assert_int_equal(world->counts.taken_over, 0);
    assert_int_equal(world->counts.unread, 0);
    assert_int_equal(world->counts.unseen, 0);
}

static void owners_of_one_cluster_are(void **state)
{
    struct world *world = *state;

    source_log(world);
    claimed(world, 9, 5, "w2", A2, 4);
    host_log(world);
    worker(world, W1, SOURCE, 1000, 3000);
    world->cluster = SOURCE;
    file(world, W2, "w2", "host1");
    starting(world, 9, A2, 4, 2000);
    expect(world, PROOF_VIOLATION, "overlap",
           "two owners ran at the same time");
}

/* A log that one cluster doesn't have proves nothing there. */
static void grant_of_another_cluster_does_not_count(void **state)
{
    struct world *world = *state;

    source_log(world);
    world->cluster = TARGET;
    file(world, M2, "m2", "host1");
    claimed(world, 4, 0, "w9", A2, 3);
    applied(world, JOURNAL_UNPLACED, JOURNAL_CAUSE_STOPPED, 9, 4);
    worker(world, W1, TARGET, 1000, 3000);
    expect(world, PROOF_VIOLATION, "grant",
           "it was started under an epoch that was not granted");
}

/* The source's owner ends at this time. Entry 300 of the target's log takes its
 * cluster in at 3000, and the next owner begins at 3100. */
static void take_over(struct world *world, uint64_t end, uint64_t until)
{
    source_log(world);
    outgoing(world, JOURNAL_SUSPENDED, 100, TARGET);
    state(world, JOURNAL_ACCEPTED, 100, 0); /* shown to the target */
    outgoing(world, JOURNAL_DEPARTED, 110, TARGET);
    host_log(world);
    outgoing(world, JOURNAL_ADMITTED, 300, SOURCE);
    claimed(world, 305, 5, "w2", A2, 3);
    world->cluster = SOURCE;
    file(world, W1, "w1", "host1");
    starting(world, 5, A1, 3, 1000);
    if (end != 0) {
        ended(world, 5, end, until);
    } else {
        of_run(world, JOURNAL_LEASE, 103, 120, until);
    }
    world->cluster = TARGET;
    file(world, W2, "w2", "host1");
    starting(world, 5, A2, 3, 1000);
    ended(world, 5, 3050, 3500);
    starting(world, 305, A2, 3, 3100);
}

/* The predecessor's owner ends at this time, and the successor's first owner
 * begins at 3100. */
static void succeed(struct world *world, const char *host, uint64_t end)
{
    source_log(world);
    host_log(world);
    outgoing(world, JOURNAL_SUCCEEDED, 300, SOURCE);
    claimed(world, 305, 0, "w2", A2, 3);
    world->cluster = SOURCE;
    file(world, W1, "w1", host);
    starting(world, 5, A1, 3, 1000);
    ended(world, 5, end, 3500);
    world->cluster = TARGET;
    file(world, W2, "w2", "host1");
    starting(world, 305, A2, 3, 3100);
}

static void takeover_on_one_clock_is_proven(void **state)
{
    struct world *world = *state;

    succeed(world, "host1", 2900);
    expect_nothing(world);
    assert_int_equal(world->counts.succeeded, 1);
    assert_int_equal(world->counts.bases[PROOF_BY_CLOCK], 1);
}

static void owner_beside_its_successor_is_a_violation(void **state)
{
    succeed(*state, "host1", 3400);
    expect(*state, PROOF_VIOLATION, "overlap",
           "two owners ran at the same time");
}

static void takeover_on_two_clocks_is_undecided(void **state)
{
    succeed(*state, "host2", 2900);
    expect(*state, PROOF_UNDECIDED, "overlap",
           "the second owner began after a takeover through PostgreSQL, whose "
           "wait is in no journal");
}

static void owner_that_ended_before_is_proven(void **state)
{
    struct world *world = *state;

    take_over(world, 2900, 3500);
    expect_nothing(world);
    assert_int_equal(world->counts.taken_over, 1);
    assert_int_equal(world->counts.bases[PROOF_BY_CLOCK], 1);
    assert_int_equal(world->counts.bases[PROOF_BY_ORDER], 1);
}

static void owner_that_ran_on_is_a_violation(void **state)
{
    struct world *world = *state;

    /* Also if the next one began later than that. */
    take_over(world, 3050, 3500);
    expect(world, PROOF_VIOLATION, "cluster",
           "it ran on after its cluster had merged into another cluster");
}

static void owner_without_an_end_is_a_violation(void **state)
{
    struct world *world = *state;

    take_over(world, 0, 3001);
    expect(world, PROOF_VIOLATION, "cluster",
           "it ran on after its cluster had merged into another cluster");
}

static void owner_that_woke_up_is_late(void **state)
{
    struct world *world = *state;

    take_over(world, 3050, 2950);
    expect(world, PROOF_LATE, "cluster",
           "its lease was over, and its processes ended only after its cluster "
           "had merged into another cluster");
}

static void grant_after_the_departure_is_a_violation(void **state)
{
    struct world *world = *state;

    source_log(world);
    outgoing(world, JOURNAL_DEPARTED, 110, TARGET);
    claimed(world, 111, 5, "w1", A1, 3);
    host_log(world);
    outgoing(world, JOURNAL_ADMITTED, 300, SOURCE);
    expect(world, PROOF_VIOLATION, "cluster",
           "it was granted after its cluster had merged into another cluster");
}

/* It departed twice, and the record of the second time is lost. */
static void departure_before_it_remained_does_not_count(void **state)
{
    struct world *world = *state;

    source_log(world);
    outgoing(world, JOURNAL_DEPARTED, 110, TARGET);
    outgoing(world, JOURNAL_REMAINED, 120, TARGET);
    claimed(world, 130, 5, "w1", A1, 3);
    host_log(world);
    outgoing(world, JOURNAL_ADMITTED, 300, SOURCE);
    expect_nothing(world);
}

/* Nothing was asked for in the end, and it granted more. */
static void cluster_that_remains_works_on(void **state)
{
    struct world *world = *state;

    source_log(world);
    outgoing(world, JOURNAL_SUSPENDED, 100, TARGET);
    outgoing(world, JOURNAL_DEPARTED, 110, TARGET);
    outgoing(world, JOURNAL_REMAINED, 120, TARGET);
    claimed(world, 130, 5, "w1", A1, 3);
    expect_nothing(world);
    assert_int_equal(world->counts.taken_over, 0);
}

/* On two clocks: the lease was given back before the source departed. */
static void log_of_the_source_orders(void **state)
{
    struct world *world = *state;

    source_log(world);
    death(world, JOURNAL_CAUSE_DETACHED, A1, 900);
    lease_ended(world, 105, JOURNAL_CAUSE_RELEASED, 3, 1000, 1010);
    outgoing(world, JOURNAL_DEPARTED, 110, TARGET);
    host_log(world);
    outgoing(world, JOURNAL_ADMITTED, 300, SOURCE);
    claimed(world, 305, 0, "w2", A2, 3);
    world->cluster = SOURCE;
    file(world, W1, "w1", "host8");
    starting(world, 5, A1, 3, 700000);
    ended(world, 5, 800000, 900000);
    world->cluster = TARGET;
    file(world, W2, "w2", "host9");
    starting(world, 305, A2, 3, 50);
    expect_nothing(world);
    assert_int_equal(world->counts.bases[PROOF_BY_LOG], 1);
}

/* The worker got its lease over there when its sandbox still ran, and says so
 * again after the end. On another clock, nothing tells the order. */
static void lease_from_before_the_end_proves_nothing(void **state)
{
    struct world *world = *state;

    source_log(world);
    host_log(world);
    outgoing(world, JOURNAL_ADMITTED, 300, SOURCE);
    claimed(world, 305, 0, "w2", A2, 3);
    world->cluster = SOURCE;
    file(world, W1, "w1", "host8");
    starting(world, 5, A1, 3, 1000);
    world->cluster = TARGET;
    of_run(world, JOURNAL_LEASE, A1, 200, 1100);
    ended(world, 5, 1200, 2000);
    of_run(world, JOURNAL_LEASE, A1, 200, 1300);
    file(world, W2, "w2", "host9");
    starting(world, 305, A2, 3, 50);
    expect(world, PROOF_UNDECIDED, "overlap",
           "they are on different clocks, and nothing relates them");
}

static void lease_from_after_the_end_orders(void **state)
{
    struct world *world = *state;

    source_log(world);
    host_log(world);
    outgoing(world, JOURNAL_ADMITTED, 300, SOURCE);
    claimed(world, 305, 0, "w2", A2, 3);
    world->cluster = SOURCE;
    file(world, W1, "w1", "host8");
    starting(world, 5, A1, 3, 1000);
    ended(world, 5, 1200, 2000);
    world->cluster = TARGET;
    of_run(world, JOURNAL_LEASE, A1, 302, 1300);
    file(world, W2, "w2", "host9");
    starting(world, 305, A2, 3, 50);
    expect_nothing(world);
    assert_int_equal(world->counts.bases[PROOF_BY_LOG], 1);
}

/* Members and workers of two releases: what names no cluster is of the only
 * one. */
static void unnamed_records_belong_to_the_only_cluster(void **state)
{
    struct world *world = *state;

    assert_ok(proof_announce(world->proof, SOURCE, 0));
    file(world, M2, "m2", "host1");
    claimed(world, 5, 0, "w1", A1, 3);
    source_log(world);
    claimed(world, 9, 5, "w2", A2, 4);
    worker(world, W1, 0, 1000, 3000);
    world->cluster = SOURCE;
    file(world, W2, "w2", "host1");
    starting(world, 9, A2, 4, 2000);
    expect(world, PROOF_VIOLATION, "overlap",
           "two owners ran at the same time");
    assert_int_equal(world->counts.clusters, 1);
}

/* Its incarnation has a lease of a cluster that is named. */
static void worker_of_an_older_release_is_found(void **state)
{
    struct world *world = *state;

    source_log(world);
    host_log(world);
    worker(world, W1, 0, 1000, 3000);
    worker(world, W2, 0, 1000, 3000);
    expect_nothing(world);
    assert_int_equal(world->counts.clusters, 2);
    assert_int_equal(world->counts.unread, 0);
}

/* `quorate recover` gives the cluster another number, and the log continues. */
static void recovered_cluster_is_compared_with_the_former(void **state)
{
    struct world *world = *state;

    assert_ok(proof_announce(world->proof, TARGET, SOURCE));
    source_log(world);
    world->cluster = TARGET;
    file(world, M3, "m1", "host1");
    claimed(world, 5, 0, "w1", A1, 3);
    claimed(world, 9, 5, "w2", A2, 4);
    worker(world, W1, SOURCE, 1000, 3000);
    world->cluster = TARGET;
    file(world, W2, "w2", "host1");
    starting(world, 9, A2, 4, 2000);
    expect(world, PROOF_VIOLATION, "overlap",
           "two owners ran at the same time");
    assert_int_equal(world->counts.clusters, 1);
}

/* What only the lost members had is lost, and the recovery says so. */
static void what_a_recovery_gave_up_is_undecided(void **state)
{
    struct world *world = *state;
    struct proof_replicas replicas = {
        .cluster = TARGET, .id = bytes_of_string("box"), .count = 1};

    assert_ok(proof_announce(world->proof, TARGET, SOURCE));
    source_log(world);
    add(world, (struct journal_record){.type = JOURNAL_ACKNOWLEDGED,
                                       .id = replicas.id,
                                       .epoch = 5,
                                       .seq = 4});
    worker(world, W1, SOURCE, 1000, 1200);
    assert_ok(proof_add_replicas(world->proof, &replicas));
    expect(world, PROOF_UNDECIDED, "state",
           "what was acknowledged before `quorate recover` is lost");
}

static void what_is_lost_after_a_recovery_is_a_violation(void **state)
{
    struct world *world = *state;
    struct proof_replicas replicas = {
        .cluster = TARGET, .id = bytes_of_string("box"), .count = 1};

    assert_ok(proof_announce(world->proof, TARGET, SOURCE));
    source_log(world);
    world->cluster = TARGET;
    add(world, (struct journal_record){.type = JOURNAL_ACKNOWLEDGED,
                                       .id = replicas.id,
                                       .epoch = 5,
                                       .seq = 4});
    worker(world, W1, SOURCE, 1000, 1200);
    assert_ok(proof_add_replicas(world->proof, &replicas));
    expect(world, PROOF_VIOLATION, "state",
           "no majority of its replicas has what was acknowledged");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, world_setup, world_teardown)
    const struct CMUnitTest tests[] = {
        TEST(owners_of_two_clusters_are_not_compared),
        TEST(owners_of_one_cluster_are),
        TEST(grant_of_another_cluster_does_not_count),
        TEST(owner_that_ended_before_is_proven),
        TEST(takeover_on_one_clock_is_proven),
        TEST(owner_beside_its_successor_is_a_violation),
        TEST(takeover_on_two_clocks_is_undecided),
        TEST(owner_that_ran_on_is_a_violation),
        TEST(owner_without_an_end_is_a_violation),
        TEST(owner_that_woke_up_is_late),
        TEST(grant_after_the_departure_is_a_violation),
        TEST(departure_before_it_remained_does_not_count),
        TEST(cluster_that_remains_works_on),
        TEST(log_of_the_source_orders),
        TEST(lease_from_before_the_end_proves_nothing),
        TEST(lease_from_after_the_end_orders),
        TEST(unnamed_records_belong_to_the_only_cluster),
        TEST(worker_of_an_older_release_is_found),
        TEST(recovered_cluster_is_compared_with_the_former),
        TEST(what_a_recovery_gave_up_is_undecided),
        TEST(what_is_lost_after_a_recovery_is_a_violation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
