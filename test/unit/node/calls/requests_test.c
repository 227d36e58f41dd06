/* SPDX-License-Identifier: Apache-2.0
 * A call has one end, whatever becomes of the leader, of its caller, and of the
 * time. The leader is a puppet: it hears what is passed on. */
#include "node/calls/internal.h"
#include "node/consensus/internal.h"
#include "node/membership/internal.h"
#include "unit/node/puppet.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON_MS = 60 };

/* A member that follows the puppet, and a caller there. */
struct stage {
    struct fixture *f;
    struct remote *leader;
    struct remote *caller;
};

static int set_up(void **state)
{
    struct stage *s = (struct stage *)calloc(1, sizeof(*s));
    void *f;

    (void)puppet_set_up(&f);
    s->f = f;
    s->leader = puppet_join(s->f, 0, "q2@127.0.0.1");
    s->caller = fixture_connect(s->f, 1, "c@127.0.0.1", 0);
    puppet_lead(s->f, s->leader, 5);
    await(s->f, s->f->node->calls->quorum_seen_ms != 0); /* in a tick */
    *state = s;
    return 0;
}

static int tear_down(void **state)
{
    struct stage *s = *state;
    void *f = s->f;

    free(s);
    return fixture_close(&f);
}

static size_t count_requests(const struct stage *s)
{
    return s->f->node->calls->requests.count;
}

/* The number under which the leader got the last call. */
static uint64_t passed_number(const struct remote *leader)
{
    return strtoull(remote_heard(leader, "forward") + 1, NULL, 10);
}

static uint32_t ask_for_place(struct stage *s)
{
    uint32_t calls = remote_count(s->leader, "forward");
    uint32_t number = remote_ask(s->caller, "node_selector",
                                 "select_optimal_node", "[#{cpu => 1}]");

    await(s->f, remote_count(s->leader, "forward") > calls);
    return number;
}

static void the_leaders_answer_is_given_once(void **state)
{
    struct stage *s = *state;
    uint32_t number = ask_for_place(s);
    uint64_t passed = passed_number(s->leader);

    for (int i = 0; i < 2; i++) {
        remote_tell(s->leader, "quorate_member", "forwarded", "{%llu, here}",
                    (unsigned long long)passed);
    }
    assert_string_equal(fixture_await_answer(s->f, s->caller, number), "here");
    fixture_pass(s->f, SOON_MS);
    assert_int_equal(remote_count_answers(s->caller, number), 1);
    assert_int_equal(count_requests(s), 0);
}

static void a_late_answer_is_none(void **state)
{
    struct stage *s = *state;
    uint32_t number =
        remote_ask(s->caller, "quorate", "create_sandbox",
                   "[\"a\", {m, f, []}, #{timeout => %d}]", SOON_MS);

    await(s->f, remote_heard(s->leader, "forward") != NULL);
    assert_string_equal(fixture_await_answer(s->f, s->caller, number),
                        "{error,timeout}");
    remote_tell(s->leader, "quorate_member", "forwarded", "{%llu, late}",
                (unsigned long long)passed_number(s->leader));
    fixture_pass(s->f, SOON_MS);
    assert_int_equal(remote_count_answers(s->caller, number), 1);
    assert_int_equal(count_requests(s), 0);
}

/* It changes nothing, so the next leader is asked; what the one before says
 * counts no more. */
static void the_next_leader_is_asked(void **state)
{
    struct stage *s = *state;
    uint32_t number = ask_for_place(s);
    uint64_t first = passed_number(s->leader);
    struct remote *next = puppet_join(s->f, 2, "q3@127.0.0.1");

    puppet_lead(s->f, next, 6);
    await(s->f, remote_heard(next, "forward") != NULL);
    assert_true(passed_number(next) != first);
    remote_tell(s->leader, "quorate_member", "forwarded", "{%llu, old}",
                (unsigned long long)first);
    fixture_pass(s->f, SOON_MS);
    assert_null(remote_answer(s->caller, number));
    remote_tell(next, "quorate_member", "forwarded", "{%llu, new}",
                (unsigned long long)passed_number(next));
    assert_string_equal(fixture_await_answer(s->f, s->caller, number), "new");
}

/* It keeps its number while it waits here, or is carried out here: a leader
 * that wakes up would refuse what its successor has done. */
static void a_call_that_was_taken_back_has_no_answer_from_there(void **state)
{
    struct stage *s = *state;
    uint32_t number = ask_for_place(s);
    uint64_t passed = passed_number(s->leader);
    struct remote *next = puppet_join(s->f, 2, "q3@127.0.0.1");

    routes_member_lost(s->f->node, consensus_leader(s->f->node));
    requests_find(s->f->node, passed)->refused_term = 5; /* so it waits */
    remote_tell(s->leader, "quorate_member", "forwarded",
                "{%llu, {error, no_quorum}}", (unsigned long long)passed);
    fixture_pass(s->f, SOON_MS);
    assert_null(remote_answer(s->caller, number));
    puppet_lead(s->f, next, 6);
    await(s->f, remote_heard(next, "forward") != NULL);
    remote_tell(next, "quorate_member", "forwarded", "{%llu, new}",
                (unsigned long long)passed_number(next));
    assert_string_equal(fixture_await_answer(s->f, s->caller, number), "new");
}

/* It may have been carried out, and has no id by which to ask again. */
static void a_change_that_is_lost_with_the_leader_is_unknown(void **state)
{
    struct stage *s = *state;
    uint32_t number = remote_ask(s->caller, "quorate", "create_sandbox",
                                 "[\"a\", {m, f, []}]");

    await(s->f, remote_heard(s->leader, "forward") != NULL);
    fixture_disconnect(s->f, s->leader);
    assert_string_equal(fixture_await_answer(s->f, s->caller, number),
                        "{error,timeout}");
    assert_int_equal(count_requests(s), 0);
}

/* A leader that has stepped down is not asked again in its term. */
static void who_takes_no_call_is_not_asked_again(void **state)
{
    struct stage *s = *state;
    uint32_t number = ask_for_place(s);

    remote_tell(s->leader, "quorate_member", "not_taken", "{%llu, false}",
                (unsigned long long)passed_number(s->leader));
    fixture_pass(s->f, SOON_MS);
    assert_int_equal(remote_count(s->leader, "forward"), 1);
    assert_null(remote_answer(s->caller, number));
    puppet_lead(s->f, s->leader, 7);
    await(s->f, remote_count(s->leader, "forward") == 2);
    remote_tell(s->leader, "quorate_member", "forwarded", "{%llu, here}",
                (unsigned long long)passed_number(s->leader));
    assert_string_equal(fixture_await_answer(s->f, s->caller, number), "here");
}

static void a_caller_that_is_gone_is_told_nothing(void **state)
{
    struct stage *s = *state;

    (void)ask_for_place(s);
    fixture_disconnect(s->f, s->caller);
    await(s->f, links_find(s->f->node, bytes_of_string("c@127.0.0.1")) == NULL);
    assert_int_equal(count_requests(s), 1);
    remote_tell(s->leader, "quorate_member", "forwarded", "{%llu, here}",
                (unsigned long long)passed_number(s->leader));
    await(s->f, count_requests(s) == 0);
}

/* Its process here was ended by a signal, of which the caller hears at once;
 * what the leader does continues. */
static void a_call_that_is_killed_has_its_end(void **state)
{
    struct stage *s = *state;
    const struct request *request;
    size_t position = 0;

    remote_spawn(s->caller, "quorate", "stop_sandbox", "[\"a\"]");
    await(s->f, remote_heard(s->leader, "forward") != NULL &&
                    s->caller->spawned_size > 0);
    request = requests_next(s->f->node, &position);
    assert_non_null(request->link);
    remote_kill_spawned(s->caller);
    await(s->f, remote_heard(s->caller, "result") != NULL);
    assert_string_equal(remote_heard(s->caller, "result"), "killed");
    assert_null(request->link);
    remote_tell(s->leader, "quorate_member", "forwarded", "{%llu, ok}",
                (unsigned long long)passed_number(s->leader));
    await(s->f, count_requests(s) == 0);
    assert_int_equal(remote_count(s->caller, "result"), 1);
}

static void a_member_that_does_not_lead_takes_no_calls(void **state)
{
    struct stage *s = *state;

    remote_tell(
        s->leader, "quorate_member", "forward",
        "{77, 1000, {5, 0, 0, false, 1}, quorate, stop_sandbox, [\"a\"]}");
    await(s->f, remote_heard(s->leader, "not_taken") != NULL);
    assert_string_equal(remote_heard(s->leader, "not_taken"), "{77,false}");
    assert_int_equal(count_requests(s), 0);
}

static void a_malformed_call_cuts_the_member_off(void **state)
{
    struct stage *s = *state;

    remote_tell(
        s->leader, "quorate_member", "forward",
        "{77, 1000, {5, 0, 1, false, 1}, quorate, stop_sandbox, [\"a\"]}");
    await(s->f, s->leader->peer == NULL);
    assert_int_equal(s->f->node->counters.refused_frames, 1);
}

/* --- Without a leader ----------------------------------------------------- */

static void nobody_waits_for_who_is_gone(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;

    fixture_start(f, 0);
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    assert_string_equal(ask(f, caller, "quorate", "stop_sandbox", "[\"a\"]"),
                        "{error,no_quorum}");
    assert_string_equal(ask(f, caller, "quorate", "sandbox", "[\"a\"]"),
                        "{error,no_quorum}");
    assert_string_equal(ask(f, caller, "quorate", "sandboxes",
                            "[#{consistency => linearizable}]"),
                        "{error,no_quorum}");
    assert_string_equal(ask(f, caller, "quorate", "sandboxes", "[]"),
                        "{error,no_quorum}");
    assert_int_equal(f->node->calls->requests.count, 0);
}

/* Members that start together have no leader yet, but will have one soon. */
static void a_call_after_the_start_waits_for_a_leader(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;
    uint32_t call;

    fixture_set(f, 0, "lease_profile", "patient");
    fixture_start(f, 0);
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    call = remote_ask(caller, "quorate", "stop_sandbox", "[\"a\"]");
    await(f, f->node->calls->requests.count == 1);
    assert_null(remote_answer(caller, call));
    assert_in_range(f->node->now_ms - f->node->started_ms, 0,
                    3 * f->node->settings->election_timeout_ms);
}

static void calls_wait_for_the_end_of_a_bootstrap(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;
    uint32_t calls[3];

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_set(f, i, "cluster_size", "3");
        fixture_start(f, i);
    }
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    await(f, members_up(&f->members[0].node->members) == 3 &&
                 members_up(&f->members[1].node->members) == 3 &&
                 members_up(&f->members[2].node->members) == 3 &&
                 consensus_leader(f->node) != 0);
    assert_true(node_awaits_members(f->node));
    calls[0] = remote_ask(caller, "quorate", "sandbox", "[\"a\"]");
    calls[1] = remote_ask(caller, "quorate", "stop_sandbox", "[\"a\"]");
    calls[2] = remote_ask(caller, "config_sync", "set", "[#{\"a\" => 1}]");
    assert_has(fixture_await_answer(f, caller, calls[0]), "not_found");
    assert_has(fixture_await_answer(f, caller, calls[1]), "not_found");
    assert_has(fixture_await_answer(f, caller, calls[2]), "revision");
}

static void a_call_too_many_is_refused_at_once(void **state)
{
    struct fixture *f = *state;
    struct remote *worker;
    uint32_t first;

    fixture_set(f, 0, "requests_max", "1");
    fixture_start(f, 0);
    await(f, f->node->is_ready);
    worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    first =
        remote_ask(worker, "quorate", "create_sandbox", "[\"a\", {m, f, []}]");
    await(f, remote_heard(worker, "start") != NULL);
    assert_string_equal(ask(f, worker, "quorate", "stop_sandbox", "[\"a\"]"),
                        "{error,busy}");
    assert_null(remote_answer(worker, first));
}

/* After a restart a member knows the cluster version only from its leader. */
static void a_restarted_member_catches_up_for_a_new_function(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;
    uint32_t number;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, node_is_at_floor(f->node));
    fixture_stop(f, 0);
    f->members[1].stands_still = f->members[2].stands_still = true;
    fixture_set(f, 0, "election_timeout_ms", "30000");
    fixture_start(f, 0);
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    number = remote_ask(caller, "quorate", "retry_sandbox", "[\"a\"]");
    await(f, f->node->calls->requests.count == 1 ||
                 remote_answer(caller, number) != NULL);
    assert_int_equal(f->node->machine.version, 1);
    f->members[1].stands_still = f->members[2].stands_still = false;
    assert_string_equal(fixture_await_answer(f, caller, number),
                        "{error,not_found}");
}

/* A restarted member may lead before it has applied the cluster version. A
 * refusal would deny what the earlier leader may have done. */
static void a_repeated_call_waits_for_the_leaders_version(void **state)
{
    struct fixture *f = *state;
    struct node *leader;
    struct node *follower;
    struct remote *caller;
    uint32_t number;
    size_t at;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    leader = fixture_leader(f);
    at = leader == f->members[0].node ? 1 : 0;
    follower = f->members[at].node;
    await(f, follower->machine.version == COMMAND_VERSION_MAX &&
                 follower->calls->own_session.index != 0);
    leader->membership->versions.is_raising = true;
    leader->machine.version = COMMAND_VERSION_FIRST;

    caller = fixture_connect(f, 0, "c@127.0.0.1", at);
    number =
        remote_ask(caller, "state_replicator", "replicate_state", "[\"a\", 1]");
    /* The first attempt is lost with its leader. */
    await(f, !list_is_empty(&leader->calls->waiting_leader));
    request_drop(leader, requests_find(leader, leader->calls->request_number));
    routes_member_lost(follower, leader->self->id);
    await(f, !list_is_empty(&leader->calls->waiting_leader) ||
                 remote_answer(caller, number) != NULL);
    leader->machine.version = COMMAND_VERSION_MAX;
    assert_has(fixture_await_answer(f, caller, number), "{ok,");
}

/* Its sender repeats it in the new term, and may answer that it had no effect.
 */
static void a_forwarded_call_of_an_earlier_term_has_no_effect(void **state)
{
    struct fixture *f = *state;
    struct node *leader;
    struct node *follower;
    struct remote *caller;
    struct request *waiting;
    size_t at;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    leader = fixture_leader(f);
    at = leader == f->members[0].node ? 1 : 0;
    follower = f->members[at].node;
    await(f, follower->machine.version == COMMAND_VERSION_MAX &&
                 follower->calls->own_session.index != 0);
    caller = fixture_connect(f, 0, "c@127.0.0.1", at);
    /* The second write waits for the lock of the first. */
    (void)remote_ask(caller, "state_replicator", "replicate_state",
                     "[\"a\", 1]");
    (void)remote_ask(caller, "state_replicator", "replicate_state",
                     "[\"a\", 2]");
    await(f, leader->calls->requests.count == 2);
    waiting = requests_find(leader, leader->calls->request_number);
    waiting->forward_term--;
    await(f, leader->calls->requests.count == 0);
    assert_has(ask(f, caller, "state_replicator", "recover_state", "[\"a\"]"),
               "{ok,1,");
}

/* What the member itself has of a call goes with its link, too. */
static void nothing_is_left_when_the_member_ends(void **state)
{
    struct stage *s = *state;

    (void)ask_for_place(s);
    (void)remote_ask(s->caller, "quorate", "status", "[]");
    fixture_turn(s->f);
    fixture_stop(s->f, 0);
    await(s->f, s->caller->peer == NULL);
    assert_null(remote_answer(s->caller, s->caller->asked));
}

/* After a restart, the registry is empty until the log is applied. The calls
 * arrive before the election, so they are the first that the leader gets. */
static void a_new_leader_applies_its_log_before_a_call(void **state)
{
    struct fixture *f = *state;
    uint32_t numbers[FIXTURE_MEMBERS];
    struct remote *worker;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    worker = fixture_worker(f, FIXTURE_MEMBERS, "w@127.0.0.1", "[]");
    assert_has(worker_create(f, worker, "a", "#{}"), "{ok,");
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_stop(f, i);
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_set(f, i, "election_timeout_ms", "500");
        fixture_start(f, i);
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        numbers[i] = remote_ask(fixture_connect(f, i, "c@127.0.0.1", i),
                                "conflict_resolver",
                                "resolve_duplicate_sandboxes", "[\"a\"]");
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        assert_string_equal(fixture_await_answer(f, &f->remotes[i], numbers[i]),
                            "ok");
    }
}

static void a_restarted_member_claims_no_absence(void **state)
{
    static const char *const calls[][4] = {
        {"quorate", "sandboxes", "[]", "[]"},
        {"quorate", "sandboxes", "[#{prefix => \"a\"}]", "[]"},
        {"quorate", "workers", "[]", "[]"},
        {"quorate", "server_modules", "[]", "[]"},
        {"state_replicator", "get_state", "[\"a\"]", "{error,not_found}"},
        {"state_replicator", "replicas", "[\"a\"]", "{error,not_found}"},
    };
    const size_t count = sizeof(calls) / sizeof(calls[0]);
    struct fixture *f = *state;
    struct remote *caller;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_stop(f, i);
    }
    fixture_start(f, 0);
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    for (size_t i = 0; i < count; i++) {
        assert_string_equal(
            ask(f, caller, calls[i][0], calls[i][1], "%s", calls[i][2]),
            "{error,no_quorum}");
    }
    assert_string_equal(ask(f, caller, "quorate", "sandbox",
                            "[\"a\", #{consistency => local}]"),
                        "{error,not_found}");
    fixture_start(f, 1);
    await(f, f->node->is_ready);
    fixture_stop(f, 1);
    for (size_t i = 0; i < count; i++) {
        assert_string_equal(
            ask(f, caller, calls[i][0], calls[i][1], "%s", calls[i][2]),
            calls[i][3]);
    }
}

static void assert_reads(struct fixture *f, struct remote *caller,
                         const char *expected)
{
    static const char *const reads[][2] = {
        {"state_replicator", "recover_state"},
        {"state_replicator", "get_state"},
        {"quorate", "sandbox"}};

    for (size_t i = 0; i < sizeof(reads) / sizeof(reads[0]); i++) {
        assert_string_equal(ask(f, caller, reads[i][0], reads[i][1], "[\"a\"]"),
                            expected);
    }
}

/* The backup may have that id. */
static void no_id_is_absent_before_the_end_of_a_restore(void **state)
{
    struct fixture *f = *state;
    struct remote *caller;

    fixture_set(f, 0, "await_restore", "true");
    fixture_start(f, 0);
    await(f, f->node->is_ready && f->node->machine.epoch_base != 0 &&
                 f->node->machine.version == COMMAND_VERSION_MAX);
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    assert_reads(f, caller, "{error,busy}");
    assert_string_equal(ask(f, caller, "backup_manager", "begin_restore",
                            "[#{run => 1, name => \"b\", epoch => 1}]"),
                        "ok");
    assert_reads(f, caller, "{error,busy}");
    assert_string_equal(ask(f, caller, "backup_manager", "end_restore",
                            "[#{run => 1, sandboxes => 0, copies => 0}]"),
                        "ok");
    assert_reads(f, caller, "{error,not_found}");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            no_id_is_absent_before_the_end_of_a_restore, fixture_idle,
            fixture_close),
        TEST(the_leaders_answer_is_given_once),
        TEST(a_late_answer_is_none),
        TEST(the_next_leader_is_asked),
        TEST(a_call_that_was_taken_back_has_no_answer_from_there),
        TEST(a_change_that_is_lost_with_the_leader_is_unknown),
        TEST(who_takes_no_call_is_not_asked_again),
        TEST(a_caller_that_is_gone_is_told_nothing),
        TEST(a_call_that_is_killed_has_its_end),
        TEST(a_member_that_does_not_lead_takes_no_calls),
        TEST(a_malformed_call_cuts_the_member_off),
        cmocka_unit_test_setup_teardown(nobody_waits_for_who_is_gone,
                                        fixture_three, fixture_close),
        cmocka_unit_test_setup_teardown(
            a_call_after_the_start_waits_for_a_leader, fixture_three,
            fixture_close),
        cmocka_unit_test_setup_teardown(calls_wait_for_the_end_of_a_bootstrap,
                                        fixture_three, fixture_close),
        cmocka_unit_test_setup_teardown(a_call_too_many_is_refused_at_once,
                                        fixture_idle, fixture_close),
        cmocka_unit_test_setup_teardown(
            a_restarted_member_catches_up_for_a_new_function, fixture_three,
            fixture_close),
        cmocka_unit_test_setup_teardown(
            a_new_leader_applies_its_log_before_a_call, fixture_three,
            fixture_close),
        cmocka_unit_test_setup_teardown(
            a_repeated_call_waits_for_the_leaders_version, fixture_three,
            fixture_close),
        cmocka_unit_test_setup_teardown(a_restarted_member_claims_no_absence,
                                        fixture_three, fixture_close),
        cmocka_unit_test_setup_teardown(
            a_forwarded_call_of_an_earlier_term_has_no_effect, fixture_three,
            fixture_close),
        TEST(nothing_is_left_when_the_member_ends),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
