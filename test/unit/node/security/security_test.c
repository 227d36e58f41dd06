/* SPDX-License-Identifier: Apache-2.0
 * The module `security` on members with plain links. credentials_SUITE has
 * those with certificates. */
#include "node/links/secrets.h"
#include "node/links/trust.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

static bool is_revoked(const struct node *node, const char *text)
{
    struct serial serial;

    assert_true(serial_parse(bytes_of_string(text), &serial));
    return revocations_have(trust_revoked(node), &serial);
}

static struct remote *connect_caller(struct fixture *f)
{
    await(f, node_is_at_floor(f->node));
    return fixture_connect(f, 0, "caller@127.0.0.1", 0);
}

static void a_restarted_member_refuses_before_it_applies_its_log(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = connect_caller(f);

    assert_string_equal(ask(f, caller, "security", "revoke", "[\"0A:BC\"]"),
                        "ok");
    assert_has(ask(f, caller, "security", "revoked", "[]"), "0abc");
    fixture_stop(f, 0);
    fixture_start(f, 0);
    assert_int_equal(f->members[0].node->machine.revocations.count, 0);
    assert_true(is_revoked(f->members[0].node, "abc"));
}

static void wrong_arguments_revoke_nothing(void **state)
{
    static const char *const wrong[] = {"\"xyz\"", "7", "[\"01\", \"\"]",
                                        "#{expires => 5}",
                                        "#{serial => \"01\", expires => soon}"};
    struct fixture *f = *state;
    struct remote *caller = connect_caller(f);

    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_has(ask(f, caller, "security", "revoke", "[%s]", wrong[i]),
                   "{badarg,serial}");
    }
    assert_string_equal(ask(f, caller, "security", "revoke", "[[]]"), "ok");
    assert_string_equal(ask(f, caller, "security", "revoked", "[]"), "[]");
}

static void a_worker_gets_the_list_before_its_lease(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = connect_caller(f);
    struct remote *worker;

    assert_string_equal(ask(f, caller, "security", "revoke", "[\"01\"]"), "ok");
    await(f, is_revoked(f->node, "1"));
    worker = fixture_worker(f, 1, "worker@127.0.0.1", "[]");
    assert_non_null(remote_heard(worker, "security"));
    remote_forget(worker);
    assert_string_equal(ask(f, caller, "security", "revoke", "[\"02\"]"), "ok");
    await(f, remote_heard(worker, "security") != NULL);
}

/* Its embedded member may be the revoked node. */
static void a_worker_gets_the_list_from_other_members(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;
    struct remote *other;

    fixture_keep_leases(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    caller = connect_caller(f);
    (void)fixture_worker(f, 1, "worker@127.0.0.1", "[]");
    other = fixture_connect(f, 2, "worker@127.0.0.1", 1);
    await(f,
          strcmp(ask(f, caller, "security", "revoke", "[\"01\"]"), "ok") == 0);
    await(f, remote_heard(other, "security") != NULL);
    await(f, is_revoked(f->node, "1"));
    assert_has(ask(f, caller, "security", "revoked", "[]"), "01");
    assert_null(remote_heard(caller, "security"));
}

static void a_frozen_member_does_not_delay_a_revocation(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;
    size_t leader = 0;
    uint64_t began_ms;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, node_is_at_floor(fixture_leader(f)));
    while (f->members[leader].node != fixture_leader(f)) {
        leader++;
    }
    caller = fixture_connect(f, 0, "caller@127.0.0.1", leader);
    f->members[(leader + 1) % FIXTURE_MEMBERS].stands_still = true;
    began_ms = f->members[leader].node->now_ms;
    assert_string_equal(ask(f, caller, "security", "revoke", "[\"01\"]"), "ok");
    /* The inquiry would wait 10 s for the frozen member. */
    assert_true(f->members[leader].node->now_ms - began_ms < 10000);
    f->members[(leader + 1) % FIXTURE_MEMBERS].stands_still = false;
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        await(f, is_revoked(f->members[i].node, "1"));
    }
}

static void a_link_of_a_retired_cookie_stays_until_it_is_cut(void **state)
{
    static const char strong[] = "abcdefghijklmnopqrstuvwxyz";
    static const char name[] = "caller@127.0.0.1";
    struct fixture *f = *state;
    struct remote *caller = connect_caller(f);
    const char *report;

    assert_has(ask(f, caller, "security", "setup_secure_cluster", "[]"),
               "weak_cookie");
    secrets_set_default(f->node, bytes_of_string(strong),
                        bytes_of_string("secret"));
    assert_has(
        ask(f, caller, "security", "verify_node_identity", "[\"%s\"]", name),
        "cookie=>alternate");
    secrets_set_default(f->node, bytes_of_string(strong), bytes_of(NULL, 0));
    assert_has(
        ask(f, caller, "security", "verify_node_identity", "[\"%s\"]", name),
        "proved=>[]");
    report = ask(f, caller, "security", "setup_secure_cluster", "[]");
    assert_has(report, "stale_links");
    assert_null(strstr(report, "weak_cookie"));
    assert_has(ask(f, caller, "security", "disconnect_stale", "[]"),
               "stale_links=>1");
    await(f, caller->peer == NULL);
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_restarted_member_refuses_before_it_applies_its_log,
             fixture_alone),
        TEST(wrong_arguments_revoke_nothing, fixture_alone),
        TEST(a_worker_gets_the_list_before_its_lease, fixture_alone),
        TEST(a_worker_gets_the_list_from_other_members, fixture_three),
        TEST(a_frozen_member_does_not_delay_a_revocation, fixture_three),
        TEST(a_link_of_a_retired_cookie_stays_until_it_is_cut, fixture_alone),
    };
#undef TEST

    return cmocka_run_group_tests_name("node/security", tests, NULL, NULL);
}
