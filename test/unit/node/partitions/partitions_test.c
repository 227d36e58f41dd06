/* SPDX-License-Identifier: Apache-2.0
 * Who is there, whether a majority may come, and who is told of it. */
#include "api/results.h"
#include "node/partitions/internal.h"
#include "unit/node/puppet.h"

#include <string.h>

#define SECOND "q2@127.0.0.1"
#define THIRD  "q3@127.0.0.1"

enum { SOON_MS = 60 };

static const struct member *member_of(const struct fixture *f, const char *name)
{
    return members_by_name(&f->node->members, bytes_of_string(name));
}

/* The other two are real members, too, which say what they hear. */
static int start_three(void **state)
{
    int rv = fixture_three(state);
    struct fixture *f = *state;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    await(f, partitions_silence(f->node, member_of(f, SECOND)) !=
                 RESULTS_NEVER_HEARD);
    await(f, partitions_silence(f->node, member_of(f, THIRD)) !=
                 RESULTS_NEVER_HEARD);
    await(f, partitions_verdict(f->node) == PARTITION_NONE);
    return rv;
}

static void a_majority_is_in_doubt_until_it_is_heard(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(parts_majority(f->node), MAJORITY_IN_DOUBT);
    assert_true(partitions_silence(f->node, member_of(f, SECOND)) ==
                RESULTS_NEVER_HEARD);
    fixture_start(f, 1);
    await(f, parts_majority(f->node) == MAJORITY_THERE);
    assert_true(partitions_silence(f->node, member_of(f, SECOND)) < 10000);
}

static void a_majority_that_ends_is_gone(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(parts_majority(f->node), MAJORITY_THERE);
    fixture_stop(f, 1);
    await(f, !member_of(f, SECOND)->is_up);
    assert_int_equal(parts_majority(f->node), MAJORITY_THERE);
    fixture_stop(f, 2);
    await(f, parts_majority(f->node) == MAJORITY_GONE);
    assert_int_equal(partitions_verdict(f->node), PARTITION_MAJOR);
}

/* Not given up yet, and not heard either. */
static void a_majority_that_is_silent_is_in_doubt(void **state)
{
    struct fixture *f = *state;

    f->node->now_ms += REACH_SILENCE_MS;
    assert_int_equal(parts_majority(f->node), MAJORITY_IN_DOUBT);
}

/* If this member is lost, the other two can't form a majority. */
static void tolerance_counts_links_that_work(void **state)
{
    struct fixture *f = *state;
    struct reach *reach = &f->node->partitions->reach;
    size_t second =
        (size_t)(reach_peer(reach, member_of(f, SECOND)->id) - reach->peers);
    size_t third =
        (size_t)(reach_peer(reach, member_of(f, THIRD)->id) - reach->peers);

    f->node->now_ms += REACH_ROW_MS;
    reach->matrix.links[second] |= (uint16_t)(1U << third);
    reach->matrix.links[third] |= (uint16_t)(1U << second);
    assert_int_equal(partitions_failure_tolerance(f->node), 1);
    reach->matrix.links[second] &= (uint16_t)~(1U << third);
    reach->matrix.links[third] &= (uint16_t)~(1U << second);
    assert_int_equal(partitions_failure_tolerance(f->node), 0);
}

static void subscribers_hear_of_each_change(void **state)
{
    struct fixture *f = *state;
    struct remote *listener = fixture_connect(f, 0, "l@127.0.0.1", 0);
    const char *text =
        ask(f, listener, "quorate", "subscribe", "[partition, @]");

    assert_string_equal(text, "{ok,#Ref}");
    assert_null(remote_heard(listener, "partition"));
    fixture_stop(f, 2);
    await(f, remote_heard(listener, "partition") != NULL);
    assert_has(remote_heard(listener, "partition"), "minor_partition");
    assert_has(remote_heard(listener, "partition"), THIRD);
    fixture_start(f, 2);
    await(f, remote_heard(listener, "healed") != NULL);
    fixture_disconnect(f, listener);
    await(f, f->node->partitions->subscriber_count == 0);
}

/* Who comes into a partition is told of it at once. */
static void a_late_subscriber_is_told_what_is(void **state)
{
    struct fixture *f = *state;
    struct remote *listener = fixture_connect(f, 0, "l@127.0.0.1", 0);

    (void)ask(f, listener, "quorate", "subscribe", "[partition, @]");
    await(f, remote_heard(listener, "partition") != NULL);
    assert_has(remote_heard(listener, "partition"), "major_partition");
    assert_has(remote_heard(listener, "partition"), "quorum=>false");
}

static void nodes_may_be_expected_by_name(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = fixture_connect(f, 0, "a@127.0.0.1", 0);
    struct remote *worker;

    assert_string_equal(
        ask(f, admin, "partition_detector", "detect_partition", "[]"),
        "no_partition");
    assert_string_equal(ask(f, admin, "partition_detector",
                            "set_expected_nodes",
                            "[['w@127.0.0.1', 'q1@127.0.0.1']]"),
                        "ok");
    assert_string_equal(
        ask(f, admin, "partition_detector", "expected_nodes", "[]"),
        "[q1@127.0.0.1,w@127.0.0.1]");
    assert_string_equal(
        ask(f, admin, "partition_detector", "detect_partition", "[]"),
        "major_partition");
    worker = fixture_worker(f, 1, "w@127.0.0.1", "[]");
    assert_string_equal(
        ask(f, admin, "partition_detector", "detect_partition", "[]"),
        "no_partition");
    fixture_disconnect(f, worker);
    await(f, partitions_verdict(f->node) != PARTITION_NONE);
}

static void the_setting_expects_nodes_after_each_start(void **state)
{
    struct fixture *f = *state;

    fixture_set(f, 0, "expected_nodes", "v@127.0.0.1, w@127.0.0.1");
    for (int start = 0; start < 2; start++) {
        struct remote *admin;

        fixture_start(f, 0);
        (void)fixture_leader(f);
        admin = fixture_connect(f, 0, "a@127.0.0.1", 0);
        assert_has(
            ask(f, admin, "partition_detector", "partition_report", "[]"),
            "missing=>[v@127.0.0.1,w@127.0.0.1]");
        assert_int_equal(partitions_verdict(f->node), PARTITION_MAJOR);
        assert_string_equal(
            ask(f, admin, "partition_detector", "set_expected_nodes", "[[]]"),
            "ok");
        await(f, partitions_verdict(f->node) == PARTITION_NONE);
        fixture_stop(f, 0);
    }
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_majority_is_in_doubt_until_it_is_heard, puppet_set_up),
        TEST(a_majority_that_ends_is_gone, start_three),
        TEST(a_majority_that_is_silent_is_in_doubt, start_three),
        TEST(tolerance_counts_links_that_work, start_three),
        TEST(subscribers_hear_of_each_change, start_three),
        TEST(a_late_subscriber_is_told_what_is, puppet_set_up),
        TEST(nodes_may_be_expected_by_name, fixture_alone),
        TEST(the_setting_expects_nodes_after_each_start, fixture_idle),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
