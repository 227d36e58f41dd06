/* SPDX-License-Identifier: Apache-2.0
 * How a member says it is, with a majority and without. */
#include "node/consensus/consensus.h"
#include "node/monitoring/internal.h"
#include "node/monitoring/monitoring.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

static void a_member_that_is_alone_leads(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    const char *text = ask(f, caller, "quorate", "status", "[]");

    assert_has(text, "role=>leader");
    assert_has(text, "quorum=>true");
    assert_has(text, "consistency=>linearizable");
}

static void workers_and_sandboxes_are_counted(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    const char *text;

    text = worker_create(f, worker, "a", "#{}");
    assert_has(text, "status=>running");
    text = ask(f, worker, "quorate", "status", "[]");
    assert_int_equal(number_of(text, "sandboxes"), 1);
    assert_int_equal(number_of(text, "workers"), 1);
}

/* One of three, and the others do not run: that it says, and nothing that needs
 * them. */
static void without_a_majority_it_speaks_for_itself(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;
    const char *text;

    fixture_start(f, 0);
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    text = ask(f, caller, "quorate", "status", "[]");
    assert_has(text, "quorum=>false");
    assert_has(text, "consistency=>local");
    assert_has(text, "leader=>undefined");
    assert_int_equal(number_of(text, "members_up"), 1);
    assert_string_equal(ask(f, caller, "quorum_manager", "has_quorum", "[]"),
                        "false");
    assert_string_equal(ask(f, caller, "quorum_manager", "token", "[]"),
                        "{error,no_quorum}");
    text = ask(f, caller, "quorate", "members", "[]");
    assert_has(text, "name=>q2@127.0.0.1");
    assert_null(strstr(text, "role=>leader"));
}

static void members_say_who_leads(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;
    struct node *leader;
    const char *text;
    char expected[64];

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    leader = fixture_leader(f);
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    text = ask(f, caller, "quorate", "status", "[]");
    (void)snprintf(expected, sizeof(expected), "leader=>%.*s",
                   (int)leader->self->name.size, leader->self->name.data);
    assert_has(text, expected);
    assert_has(text, "quorum=>true");
}

static void a_token_needs_as_many_as_are_asked_for(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    const char *text = ask(f, caller, "quorum_manager", "token", "[]");

    assert_has(text, "{ok,");
    assert_string_equal(
        ask(f, caller, "quorum_manager", "token", "[#{required => 2}]"),
        "{error,{too_few_members,1}}");
}

static bool has_stop_risk(struct node *node, const char *text)
{
    struct buf why;
    bool has_it;

    buf_init(&why, FIXTURE_TEXT_MAX);
    monitoring_explain_stop_risk(node, &why);
    buf_put_u8(&why, 0);
    has_it = strstr((const char *)why.data, text) != NULL;
    buf_close(&why);
    return has_it;
}

/* That member may know a reason not to stop the next one. */
static void a_stop_is_a_risk_until_each_member_has_reported(void **state)
{
    struct fixture *f = *state;
    struct node *leader;

    fixture_start(f, 0);
    fixture_start(f, 1);
    leader = fixture_leader(f);
    await(f,
          members_up(&leader->members) == 2 && !has_stop_risk(leader, "it "));
    fixture_start(f, 2);
    await(f, members_up(&leader->members) == 3);
    /* As on a new link, however soon the first report has followed. */
    for (uint32_t i = 0; i < leader->members.count; i++) {
        neighbours_member_up(leader, members_at(&leader->members, i));
    }
    assert_true(has_stop_risk(leader, "yet to hear the health"));
    await(f, !has_stop_risk(leader, "yet to hear the health"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_member_that_is_alone_leads,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(workers_and_sandboxes_are_counted,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(without_a_majority_it_speaks_for_itself,
                                        fixture_three, fixture_close),
        cmocka_unit_test_setup_teardown(members_say_who_leads, fixture_three,
                                        fixture_close),
        cmocka_unit_test_setup_teardown(a_token_needs_as_many_as_are_asked_for,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(
            a_stop_is_a_risk_until_each_member_has_reported, fixture_three,
            fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
