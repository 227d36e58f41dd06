/* SPDX-License-Identifier: Apache-2.0
 * The cluster changes its members by itself, and lets a person go first. */
#include "node/consensus/consensus.h"
#include "node/membership/internal.h"
#include "unit/node/puppet.h"

#include <stdio.h>

enum { TEXT_SIZE = 128 };

#define NEWCOMER "n@127.0.0.1"

static void start(struct fixture *f, size_t member)
{
    char text[TEXT_SIZE];

    fixture_set(f, member, "voters", "3");
    fixture_set(f, member, "replace_well_ms", "0");
    if (member > 0) {
        (void)snprintf(text, sizeof(text), "q1@127.0.0.1=127.0.0.1:%u",
                       (unsigned)f->members[0].port);
        fixture_set(f, member, "join", text);
    }
    fixture_start(f, member);
}

static uint32_t voters_at(const struct fixture *f, size_t member)
{
    return consensus_membership(f->members[member].node)->voter_count;
}

static void one_becomes_three(void **state)
{
    struct fixture *f = *state;

    start(f, 0);
    start(f, 1);
    await(f, consensus_membership(f->node)->learner_count == 1);
    assert_int_equal(voters_at(f, 0), 1);
    start(f, 2);
    await(f,
          voters_at(f, 0) == 3 && voters_at(f, 1) == 3 && voters_at(f, 2) == 3);
    await(f, !membership_is_joint(consensus_membership(f->node)));
    assert_int_equal(consensus_membership(f->node)->learner_count, 0);
    assert_int_equal(membership_missing_voters(f->node), 0);
}

/* Says that it waits, and then does not answer. */
static struct remote *newcomer_waits(struct fixture *f)
{
    struct descriptor descriptor = {.instance = 7};
    struct remote *remote;

    (void)snprintf(descriptor.name, sizeof(descriptor.name), NEWCOMER);
    descriptor.id = members_id_of_added(bytes_of_string(NEWCOMER), 7);
    remote = fixture_connect(f, 0, NEWCOMER, 0);
    puppet_greet(remote, "join", &descriptor);
    return remote;
}

static void an_early_message_of_a_newcomer_is_no_alarm(void **state)
{
    struct fixture *f = *state;
    struct remote *remote;

    fixture_start(f, 0);
    await(f, f->node->is_ready);
    remote = newcomer_waits(f);
    remote_tell_bytes(remote, "quorate_member", "lag", bytes_of(NULL, 0));
    assert_has(ask(f, remote, "quorate", "status", "[]"), "#{");
    assert_int_equal(f->node->counters.forbidden, 0);
}

/* It takes the welcome for a greeting between members. */
static void a_message_before_the_request_to_join_is_no_alarm(void **state)
{
    struct descriptor descriptor = {.instance = 7, .name = NEWCOMER};
    struct fixture *f = *state;
    struct remote *remote;

    fixture_start(f, 0);
    await(f, f->node->is_ready);
    descriptor.id = members_id_of_added(bytes_of_string(NEWCOMER), 7);
    remote = fixture_connect(f, 0, NEWCOMER, 0);
    puppet_greet(remote, "hello", &descriptor);
    remote_tell_bytes(remote, "quorate_member", "processes", bytes_of(NULL, 0));
    assert_has(ask(f, remote, "quorate", "status", "[]"), "#{");
    assert_int_equal(f->node->counters.forbidden, 0);
}

static void a_newcomer_assumes_no_old_cluster_version(void **state)
{
    struct fixture *f = *state;
    struct remote *client;

    fixture_set(f, 0, "voters", "3");
    fixture_set(f, 0, "join", "gone@127.0.0.1=127.0.0.1:1");
    fixture_start(f, 0);
    client = fixture_connect(f, 0, "c@127.0.0.1", 0);
    assert_string_equal(ask(f, client, "quorate", "retry_sandbox", "[\"a\"]"),
                        "{error,no_quorum}");
}

static void a_person_goes_first(void **state)
{
    struct fixture *f = *state;
    const struct member_change *change;
    struct remote *admin;
    uint32_t number;

    start(f, 0);
    change = &f->node->membership->change;
    await(f, node_is_at_floor(f->node));
    newcomer_waits(f);
    await(f, change->phase == MEMBER_CHANGE_LINKING);
    assert_int_equal(change->kind, MEMBER_CHANGE_TAKE_IN);
    admin = fixture_connect(f, 1, "admin@127.0.0.1", 0);
    number = remote_ask(admin, "quorum_manager", "remove_member",
                        "['" NEWCOMER "']");
    /* It does not take part in the log yet. */
    assert_string_equal(fixture_await_answer(f, admin, number),
                        "{error,not_found}");
    assert_int_equal(change->phase, MEMBER_CHANGE_IDLE);
    await(f, directory_find_name(&f->node->machine.directory,
                                 bytes_of_string(NEWCOMER)) == NULL);
}

/* Nobody waits for it then, and the log is left alone. */
static void one_that_cannot_be_reached_is_put_off(void **state)
{
    struct fixture *f = *state;
    struct member_change *change;

    start(f, 0);
    change = &f->node->membership->change;
    await(f, node_is_at_floor(f->node));
    newcomer_waits(f);
    await(f, change->phase == MEMBER_CHANGE_LINKING);
    change->due_ms = f->node->now_ms;
    await(f, change->phase == MEMBER_CHANGE_IDLE);
    newcomer_waits(f);
    fixture_pass(f, 600);
    assert_int_equal(change->phase, MEMBER_CHANGE_IDLE);
    assert_true(f->node->membership->voters.due_ms <= f->node->now_ms);
}

/* Without the setting it only waits. */
static void nobody_is_taken_in_unasked(void **state)
{
    struct fixture *f = *state;

    fixture_start(f, 0);
    await(f, node_is_at_floor(f->node));
    newcomer_waits(f);
    fixture_pass(f, 600);
    assert_int_equal(f->node->membership->change.phase, MEMBER_CHANGE_IDLE);
    assert_int_equal(f->node->members.count, 1);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_idle, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(one_becomes_three),
        TEST(an_early_message_of_a_newcomer_is_no_alarm),
        TEST(a_message_before_the_request_to_join_is_no_alarm),
        TEST(a_newcomer_assumes_no_old_cluster_version),
        TEST(a_person_goes_first),
        TEST(one_that_cannot_be_reached_is_put_off),
        TEST(nobody_is_taken_in_unasked),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
