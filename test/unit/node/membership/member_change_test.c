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
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
