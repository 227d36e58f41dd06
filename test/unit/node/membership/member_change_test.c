/* SPDX-License-Identifier: Apache-2.0
 * Adding and removing members, and how that may fail. */
#include "node/consensus/consensus.h"
#include "node/membership/internal.h"
#include "unit/node/puppet.h"

#include <stdio.h>
#include <string.h>

enum { TEXT_SIZE = 128 };

static struct remote *begin(struct fixture *f)
{
    return fixture_connect(f, 0, "admin@127.0.0.1", 0);
}

/* At a port that is held for the second member of the fixture. */
static uint32_t add(struct fixture *f, struct remote *admin, const char *name)
{
    return remote_ask(admin, "quorum_manager", "add_member",
                      "['%s', #{address => \"127.0.0.1:%u\"}]", name,
                      (unsigned)f->members[1].port);
}

static void what_cannot_be_is_refused_at_once(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = begin(f);

    assert_string_equal(
        fixture_await_answer(f, admin, add(f, admin, "q1@127.0.0.1")),
        "{error,already_member}");
    assert_string_equal(
        ask(f, admin, "quorum_manager", "remove_member", "['q1@127.0.0.1']"),
        "{error,last_member}");
    assert_string_equal(
        ask(f, admin, "quorum_manager", "remove_member", "['x@127.0.0.1']"),
        "{error,not_found}");
    assert_string_equal(ask(f, admin, "quorum_manager", "transfer_leadership",
                            "['x@127.0.0.1']"),
                        "{error,not_found}");
    assert_string_equal(ask(f, admin, "quorum_manager", "transfer_leadership",
                            "['q1@127.0.0.1']"),
                        "{ok,q1@127.0.0.1}");
}

static void one_change_at_a_time_and_not_for_ever(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = begin(f);
    uint32_t first = add(f, admin, "q2@127.0.0.1");

    assert_string_equal(
        fixture_await_answer(f, admin, add(f, admin, "q3@127.0.0.1")),
        "{error,busy}");
    assert_null(remote_answer(admin, first));
    f->node->membership->change.due_ms = f->node->now_ms;
    assert_string_equal(fixture_await_answer(f, admin, first),
                        "{error,unreachable}");
    assert_int_equal(f->node->membership->change.phase, MEMBER_CHANGE_IDLE);
    assert_int_equal(f->node->members.count, 1);
}

/* It says so itself. */
static void one_of_another_cluster_is_not_added(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = begin(f);
    uint32_t number = add(f, admin, "q2@127.0.0.1");
    struct remote *other;

    await(f, f->node->membership->change.phase == MEMBER_CHANGE_GREETING);
    other = fixture_connect(f, 1, "q2@127.0.0.1", 0);
    await(f, remote_heard(other, "hello") != NULL);
    remote_tell_bytes(other, "quorate_member", "refused",
                      bytes_of_string("other_cluster"));
    assert_string_equal(fixture_await_answer(f, admin, number),
                        "{error,{refused,other_cluster}}");
}

/* Its caller may be gone: then the change is over all the same. */
static void who_asked_may_be_gone(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = begin(f);

    (void)add(f, admin, "q2@127.0.0.1");
    await(f, f->node->membership->change.phase == MEMBER_CHANGE_GREETING);
    fixture_disconnect(f, admin);
    f->node->membership->change.due_ms = f->node->now_ms;
    await(f, f->node->membership->change.phase == MEMBER_CHANGE_IDLE);
}

static void start_waiting(struct fixture *f)
{
    char text[TEXT_SIZE];

    (void)snprintf(text, sizeof(text), "q1@127.0.0.1=127.0.0.1:%u",
                   (unsigned)f->members[0].port);
    fixture_set(f, 1, "join", text);
    fixture_start(f, 1);
}

static void one_that_waits_is_added_and_removed(void **state)
{
    struct fixture *f = *state;
    struct remote *admin = begin(f);
    struct node *second;

    start_waiting(f);
    second = f->members[1].node;
    assert_true(membership_is_waiting(second));
    assert_string_equal(
        fixture_await_answer(f, admin, add(f, admin, "q2@127.0.0.1")),
        "{ok,[q1@127.0.0.1,q2@127.0.0.1]}");
    await(f, !membership_is_waiting(second));
    await(f, second->machine.directory.count == 2);
    assert_string_equal(ask(f, admin, "quorum_manager", "remove_member",
                            "['q2@127.0.0.1', #{timeout => 20000}]"),
                        "{ok,[q1@127.0.0.1]}");
    await(f, f->node->members.count == 1);
    assert_int_equal(f->node->machine.directory.count, 1);
}

/* Of two replicas both are needed for a majority. So the other one first
 * becomes the only one. */
static void states_go_before_a_member_does(void **state)
{
    struct fixture *f = *state;
    struct remote *worker;
    struct remote *admin = begin(f);
    char text[TEXT_SIZE];

    start_waiting(f);
    assert_string_equal(
        fixture_await_answer(f, admin, add(f, admin, "q2@127.0.0.1")),
        "{ok,[q1@127.0.0.1,q2@127.0.0.1]}");
    worker = fixture_worker(f, 1, "w@127.0.0.1", "[]");
    assert_has(worker_create(f, worker, "a", "#{rf => 2}"), "{ok,");
    (void)snprintf(text, sizeof(text), "%s",
                   ask(f, admin, "quorum_manager", "remove_member",
                       "['q2@127.0.0.1', #{timeout => 20000}]"));
    assert_string_equal(text, "{ok,[q1@127.0.0.1]}");
    assert_int_equal(
        registry_states_at(&f->node->machine.registry, f->node->self->id), 1);
    assert_int_equal(f->node->machine.registry.replica_sets.count, 1);
}

/* Starts three members, and returns the number of their leader. */
static size_t start_three(struct fixture *f)
{
    struct node *leader;
    size_t number = 0;

    fixture_keep_leases(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    leader = fixture_leader(f);
    while (f->members[number].node != leader) {
        number++;
    }
    await(f, leader->machine.directory.count == FIXTURE_MEMBERS);
    return number;
}

/* The change could never be committed, nor be taken back. */
static void a_removal_that_needs_a_lost_voter_is_refused(void **state)
{
    struct fixture *f = *state;
    size_t first = start_three(f);
    const struct node *leader = f->members[first].node;
    struct remote *admin = fixture_connect(f, 0, "admin@127.0.0.1", first);

    fixture_stop(f, (first + 1) % FIXTURE_MEMBERS);
    fixture_pass(f, 100);
    assert_string_equal(
        ask(f, admin, "quorum_manager", "remove_member", "['%s']",
            f->members[(first + 2) % FIXTURE_MEMBERS].settings.name),
        "{error,no_quorum}");
    assert_false(membership_is_joint(consensus_membership(leader)));
    assert_int_equal(consensus_membership(leader)->voter_count,
                     FIXTURE_MEMBERS);
}

static void a_silent_voter_is_no_remaining_replica(void **state)
{
    struct fixture *f = *state;
    size_t first = start_three(f);
    const struct node *leader = f->members[first].node;
    const struct member_change *change = &leader->membership->change;
    struct remote *worker = fixture_worker(f, 1, "w@127.0.0.1", "[]");
    struct remote *admin = fixture_connect(f, 0, "admin@127.0.0.1", first);

    assert_has(worker_create(f, worker, "a", "#{rf => 3}"), "{ok,");
    fixture_stop(f, (first + 1) % FIXTURE_MEMBERS);
    fixture_pass(f, 100);
    (void)remote_ask(admin, "quorum_manager", "remove_member", "['%s']",
                     f->members[(first + 2) % FIXTURE_MEMBERS].settings.name);
    await(f, change->phase == MEMBER_CHANGE_POLLING);
    fixture_pass(f, 500);
    assert_int_equal(replicas_count_needing(leader, change->entry.id), 0);
    assert_int_equal(replicas_count_blocking(leader), 1);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(what_cannot_be_is_refused_at_once),
        TEST(one_change_at_a_time_and_not_for_ever),
        TEST(one_of_another_cluster_is_not_added),
        TEST(who_asked_may_be_gone),
        TEST(one_that_waits_is_added_and_removed),
        TEST(states_go_before_a_member_does),
        cmocka_unit_test_setup_teardown(
            a_removal_that_needs_a_lost_voter_is_refused, fixture_three,
            fixture_close),
        cmocka_unit_test_setup_teardown(a_silent_voter_is_no_remaining_replica,
                                        fixture_three, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
