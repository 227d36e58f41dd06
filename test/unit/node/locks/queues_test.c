/* SPDX-License-Identifier: Apache-2.0
 * Calls of acquire_lock with `wait`, at the leader and at other members. */
#include "node/spans/spans.h"
#include "unit/node/locks/three.h"

#define WAIT "#{wait => 60000, ttl => 60000}"

static size_t count_waiters(const struct node *leader)
{
    return leader->locks->wait_ends.count;
}

static uint64_t hold(const struct three *t)
{
    return epoch_in(ask(t->f, t->callers[0], "quorum_manager", "acquire_lock",
                        "[\"x\", #{ttl => 60000}]"));
}

/* Returns the number of the call, once it is in the leader's queue. */
static uint32_t join(const struct three *t, size_t place)
{
    size_t count = count_waiters(t->leader);
    uint32_t number = remote_ask(t->callers[place], "quorum_manager",
                                 "acquire_lock", "[\"x\", " WAIT "]");

    await(t->f, count_waiters(t->leader) > count);
    return number;
}

static uint64_t await_grant(const struct three *t, size_t place,
                            uint32_t number)
{
    return epoch_in(fixture_await_answer(t->f, t->callers[place], number));
}

/* Each LOCK shares the entry of the UNLOCK before it. */
static void waiters_get_the_lock_in_order(void **state)
{
    static const size_t places[] = {1, 0, 2, 2, 0, 1};
    const struct three t = three_start(*state);
    uint64_t epoch = hold(&t);
    uint32_t numbers[6];

    for (size_t i = 0; i < 6; i++) {
        numbers[i] = join(&t, places[i]);
    }
    for (size_t i = 0; i < 6; i++) {
        three_release(&t, "x", epoch);
        assert_int_equal(await_grant(&t, places[i], numbers[i]), ++epoch);
        assert_int_equal(count_waiters(t.leader), 5 - i);
    }
    assert_int_equal(t.leader->locks->queues.count, 0);
}

/* The lock is free for a moment, as after an UNLOCK of another leader. */
static void a_call_without_wait_does_not_overtake(void **state)
{
    const struct three t = three_start(*state);
    const struct command unlock = {
        .type = COMMAND_UNLOCK, .id = bytes_of_string("x"), .epoch = hold(&t)};
    uint32_t waiter = join(&t, 1);
    struct request *request;
    size_t position = 0;

    /* The waiter is busy with a step of its own, such as a read. */
    queues_wake_first(t.leader, unlock.id);
    request = requests_next(t.leader, &position);
    list_remove(&request->queue);
    consensus_submit(t.leader, &unlock);
    await(t.f, t.leader->machine.registry.locks.count == 0);
    (void)remote_ask(t.callers[0], "quorum_manager", "acquire_lock", "[\"x\"]");
    await(t.f, requests_count(t.leader) == 2);
    fixture_pass(t.f, 50);
    waiting_resume(t.leader, request);
    (void)await_grant(&t, 1, waiter);
    assert_has(fixture_await_answer(t.f, t.callers[0], t.callers[0]->asked),
               "{error,{locked,");
}

static void a_wait_that_runs_out_has_no_effect(void **state)
{
    const struct three t = three_start(*state);
    uint64_t epoch = hold(&t);
    uint64_t began_ms = loop_clock_ms();
    uint64_t index = t.leader->machine.applied_index;

    assert_has(ask(t.f, t.callers[1], "quorum_manager", "acquire_lock",
                   "[\"x\", #{wait => 200}]"),
               "{error,{locked,");
    assert_true(loop_clock_ms() - began_ms >= 200);
    assert_int_equal(t.leader->machine.applied_index, index);
    three_release(&t, "x", epoch);
    assert_int_equal(t.leader->machine.registry.locks.count, 0);
}

/* A standby does this all day. The wait is longer than `trace_slow_ms`. */
static void a_wait_that_runs_out_is_not_slow(void **state)
{
    const struct three t = three_start(*state);
    const struct span_ring *problems = spans_ring(t.leader, SPANS_PROBLEMS);
    uint64_t end;

    (void)hold(&t);
    end = problems->end;
    assert_has(ask(t.f, t.callers[1], "quorum_manager", "acquire_lock",
                   "[\"x\", #{wait => 1100}]"),
               "{error,{locked,");
    assert_int_equal(problems->end, end);
}

static void waiters_that_are_gone_leave_the_queue(void **state)
{
    const struct three t = three_start(*state);
    uint64_t epoch = hold(&t);
    uint32_t last;

    (void)join(&t, 1);
    remote_spawn(t.callers[2], "quorum_manager", "acquire_lock",
                 "[\"x\", " WAIT "]");
    await(t.f, count_waiters(t.leader) == 2 && t.callers[2]->spawned_size > 0);
    last = join(&t, 2);
    fixture_disconnect(t.f, t.callers[1]);
    remote_kill_spawned(t.callers[2]);
    await(t.f, count_waiters(t.leader) == 1);
    three_release(&t, "x", epoch);
    assert_int_equal(await_grant(&t, 2, last), epoch + 1);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        assert_int_equal(long_polls_count(t.f->members[i].node), 0);
    }
}

/* The end of the lock has woken only the first waiter. */
static void a_waiter_that_leaves_passes_its_turn_on(void **state)
{
    const struct three t = three_start(*state);
    const struct command unlock = {
        .type = COMMAND_UNLOCK, .id = bytes_of_string("x"), .epoch = hold(&t)};
    struct request *first;
    size_t position = 0;
    uint32_t second;

    (void)join(&t, 0);
    first = requests_next(t.leader, &position);
    second = join(&t, 1);
    /* The first waiter is busy with a step of its own, which then fails. */
    queues_wake_first(t.leader, unlock.id);
    list_remove(&first->queue);
    consensus_submit(t.leader, &unlock);
    await(t.f, t.leader->machine.registry.locks.count == 0);
    request_fail(t.leader, first, ERR_NO_QUORUM);
    assert_false(list_is_empty(&t.leader->locks->woken));
    assert_true(await_grant(&t, 1, second) > unlock.epoch);
}

/* Its link stays open, but it no longer listens to the leader. */
static void waiters_of_a_removed_member_leave_the_queue(void **state)
{
    const struct three t = three_start(*state);
    uint64_t epoch = hold(&t);
    uint32_t last;

    (void)join(&t, 1);
    (void)join(&t, 1);
    last = join(&t, 2);
    assert_has(ask(t.f, t.callers[0], "quorum_manager", "remove_member",
                   "['%s']", three_member(&t, 1)->node->self->name.data),
               "{ok,");
    await(t.f, count_waiters(t.leader) == 1);
    three_release(&t, "x", epoch);
    assert_true(await_grant(&t, 2, last) > epoch);
}

/* `waited` includes the time at the former leader. */
static void a_new_leader_takes_over_the_waiters(void **state)
{
    struct three t = three_start(*state);
    uint64_t epoch = hold(&t);
    uint64_t began_ms = loop_clock_ms();
    uint32_t numbers[] = {join(&t, 0), join(&t, 1), join(&t, 2)};
    struct node *former = t.leader;

    fixture_pass(t.f, 300);
    t.leader = three_member(&t, 1)->node;
    assert_ok(consensus_transfer(former, t.leader->self->id));
    await(t.f, count_waiters(t.leader) == 3);
    assert_int_equal(count_waiters(former), 0);
    for (size_t left = 3; left > 0; left--) {
        const char *answer = NULL;

        three_release(&t, "x", epoch);
        for (size_t i = 0; answer == NULL; i = (i + 1) % 3) {
            fixture_turn(t.f);
            answer = remote_answer(t.callers[i], numbers[i]);
            answer = answer != NULL && epoch_in(answer) > epoch ? answer : NULL;
        }
        assert_in_range(number_of(answer, "waited"), 285,
                        (loop_clock_ms() - began_ms) * 98 / 100);
        epoch = epoch_in(answer);
        assert_int_equal(count_waiters(t.leader), left - 1);
    }
}

/* Other calls of its member have pushed its request id out of the log. */
static void an_old_waiter_gets_its_turn(void **state)
{
    const struct three t = three_start(*state);
    uint64_t epoch = hold(&t);
    uint32_t number = join(&t, 1);
    uint64_t member = three_member(&t, 1)->node->self->id;
    const struct session *session =
        sessions_of(&t.leader->machine.sessions, member);

    consensus_submit(
        t.leader, &(struct command){.type = COMMAND_STOP,
                                    .id = bytes_of_string("other"),
                                    .request = {.member = member,
                                                .session = session->index,
                                                .number = SESSION_WINDOW + 9}});
    await(t.f, session->newest > SESSION_WINDOW);
    three_release(&t, "x", epoch);
    (void)await_grant(&t, 1, number);
}

static void waiters_leave_room_for_renewals(void **state)
{
    struct three t;
    uint64_t epoch;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_set(*state, i, "requests_max", "16");
    }
    t = three_start(*state);
    epoch = hold(&t);
    for (size_t i = 0; i < 8; i++) {
        (void)join(&t, 1);
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        assert_string_equal(ask(t.f, t.callers[i], "quorum_manager",
                                "acquire_lock", "[\"x\", " WAIT "]"),
                            "{error,busy}");
        assert_string_equal(ask(t.f, t.callers[i], "quorum_manager",
                                "renew_lock", "[\"x\", %" PRIu64 "]", epoch),
                            "ok");
    }
    /* A free id needs no room in a queue. */
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        assert_has(ask(t.f, t.callers[i], "quorum_manager", "acquire_lock",
                       "[\"free%zu\", " WAIT "]", i),
                   "{ok,");
    }
}

/* It may have got the lock, so the answer is not `no_quorum`. */
static void a_lone_member_sends_its_waiters_away(void **state)
{
    const struct three t = three_start(*state);
    uint32_t number;

    (void)hold(&t);
    number = remote_ask(t.callers[1], "quorum_manager", "acquire_lock",
                        "[\"x\", #{wait => 3600000}]");
    await(t.f, count_waiters(t.leader) == 1);
    fixture_stop(t.f, t.at[2]);
    fixture_stop(t.f, t.at[0]);
    assert_string_equal(fixture_await_answer(t.f, t.callers[1], number),
                        "{error,timeout}");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_three, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(waiters_get_the_lock_in_order),
        TEST(a_call_without_wait_does_not_overtake),
        TEST(a_wait_that_runs_out_has_no_effect),
        TEST(a_wait_that_runs_out_is_not_slow),
        TEST(waiters_that_are_gone_leave_the_queue),
        TEST(a_waiter_that_leaves_passes_its_turn_on),
        TEST(waiters_of_a_removed_member_leave_the_queue),
        TEST(a_new_leader_takes_over_the_waiters),
        TEST(an_old_waiter_gets_its_turn),
        TEST(waiters_leave_room_for_renewals),
        TEST(a_lone_member_sends_its_waiters_away),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
