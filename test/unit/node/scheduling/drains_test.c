/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes leave their worker: by hand, or since it is drained. */
#include "base/err.h"
#include "node/scheduling/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

enum { SOON_MS = 60, SOME = 7, OUT_MAX = 4 };

static const char *const ids[SOME] = {"s0", "s1", "s2", "s3", "s4", "s5", "s6"};

static struct worker *worker_of(const struct fixture *f, const char *name)
{
    return registry_worker(&f->node->machine.registry, bytes_of_string(name));
}

static struct sandbox *sandbox_of(const struct fixture *f, const char *id)
{
    return registry_sandbox(&f->node->machine.registry, bytes_of_string(id));
}

/* Two workers, and what is new in version 3. The first one has the sandbox. */
static void given_two(struct fixture *f, const char *id, struct remote **ret_a,
                      struct remote **ret_b)
{
    await(f, node_is_at_floor(f->node));
    *ret_a = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    (void)worker_create(f, *ret_a, id, "#{}");
    *ret_b = fixture_worker(f, 1, "b@127.0.0.1", "[]");
    remote_forget(*ret_a);
}

static void say(struct remote *worker, const char *kind, const char *id,
                uint64_t epoch, const char *term)
{
    remote_tell(worker, "quorate", kind, "{\"%s\", %llu, %s}", id,
                (unsigned long long)epoch, term);
}

static void a_move_is_one_entry(void **state)
{
    struct fixture *f = *state;
    struct remote *a;
    struct remote *b;
    uint64_t epoch;
    uint32_t number;

    given_two(f, "s", &a, &b);
    epoch = sandbox_of(f, "s")->epoch;
    number = remote_ask(b, "quorate", "move_sandbox", "[\"s\", 'b@127.0.0.1']");
    await(f, remote_heard(a, "stop") != NULL);
    assert_has(remote_heard(a, "stop"), "reason=>restore,moves=>true");
    assert_has(ask(f, b, "quorate", "sandbox", "[\"s\"]"), "moving=>true");
    assert_null(remote_heard(b, "start"));
    say(a, "handed_over", "s", epoch, "shutdown");
    await(f, remote_heard(b, "start") != NULL);
    assert_null(remote_answer(b, number));
    say(b, "started", "s", number_of(remote_heard(b, "start"), "epoch"), "@");
    assert_has(fixture_await_answer(f, b, number), "worker=>b@127.0.0.1");
    assert_int_equal(f->node->scheduling->moves, 1);
}

static void one_that_is_not_saved_stays(void **state)
{
    struct fixture *f = *state;
    struct remote *a;
    struct remote *b;
    uint64_t epoch;
    uint32_t number;

    given_two(f, "s", &a, &b);
    epoch = sandbox_of(f, "s")->epoch;
    number = remote_ask(b, "quorate", "move_sandbox", "[\"s\", 'b@127.0.0.1']");
    await(f, remote_heard(a, "stop") != NULL);
    /* Only its owner can say so. */
    say(b, "stays", "s", epoch, "not_saved");
    fixture_pass(f, SOON_MS);
    assert_true(sandbox_of(f, "s")->is_moving);
    say(a, "stays", "s", epoch, "not_saved");
    assert_string_equal(fixture_await_answer(f, b, number),
                        "{error,not_moved}");
    assert_false(sandbox_of(f, "s")->is_moving);
    assert_int_equal(sandbox_of(f, "s")->epoch, epoch);
    assert_int_equal(f->node->scheduling->moves_failed, 1);
}

/* The agent does what it is told, at once. */
static void obey(struct fixture *f, struct remote *from, struct remote *to,
                 const char *id)
{
    const struct sandbox *sandbox = sandbox_of(f, id);
    uint64_t epoch = sandbox->epoch;

    if (sandbox->is_moving) {
        say(from, "handed_over", id, epoch, "shutdown");
        await(f, sandbox->epoch != epoch);
        say(to, "started", id, sandbox->epoch, "@");
        await(f, sandbox->status == SANDBOX_RUNNING);
    }
}

/* As after an outage, one entry of the log grants both leases. */
static void a_drain_finds_a_worker_with_the_same_lease(void **state)
{
    struct fixture *f = *state;
    struct remote *a = fixture_connect(f, 0, "a@127.0.0.1", 0);
    struct remote *b = fixture_connect(f, 1, "b@127.0.0.1", 0);

    await(f, node_is_at_floor(f->node));
    worker_attach(a, WORKER_RUN, 1000, "[]", "");
    worker_attach(b, WORKER_RUN, 1000, "[]", "");
    await(f, remote_heard(a, "attached") != NULL &&
                 remote_heard(b, "attached") != NULL);
    assert_int_equal(worker_of(f, "a@127.0.0.1")->lease,
                     worker_of(f, "b@127.0.0.1")->lease);
    assert_string_equal(ask(f, b, "quorate", "cordon", "['b@127.0.0.1']"),
                        "ok");
    (void)worker_create(f, a, "s", "#{}");
    assert_string_equal(ask(f, b, "quorate", "uncordon", "['b@127.0.0.1']"),
                        "ok");
    (void)remote_ask(b, "quorate", "drain", "['a@127.0.0.1']");
    await(f, sandbox_of(f, "s")->is_moving);
}

static void a_drain_moves_a_few_at_a_time(void **state)
{
    struct fixture *f = *state;
    struct remote *a;
    struct remote *b;
    uint32_t number;

    await(f, node_is_at_floor(f->node));
    a = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    for (size_t i = 0; i < SOME; i++) {
        (void)worker_create(f, a, ids[i],
                            i == SOME - 1 ? "#{priority => 9}" : "#{}");
    }
    b = fixture_worker(f, 1, "b@127.0.0.1", "[]");
    assert_string_equal(ask(f, b, "quorate", "pin", "[\"s0\"]"), "ok");
    number = remote_ask(b, "quorate", "drain", "['a@127.0.0.1']");
    await(f, f->node->machine.registry.relocation_count == OUT_MAX);
    fixture_pass(f, SOON_MS);
    assert_int_equal(f->node->machine.registry.relocation_count, OUT_MAX);
    assert_true(sandbox_of(f, "s6")->is_moving); /* by its priority */
    assert_false(sandbox_of(f, "s0")->is_moving);
    while (worker_of(f, "a@127.0.0.1")->sandbox_count > 0) {
        assert_null(remote_answer(b, number));
        for (size_t i = 0; i < SOME; i++) {
            obey(f, a, b, ids[i]);
        }
        fixture_turn(f);
    }
    assert_string_equal(fixture_await_answer(f, b, number), "ok");
    assert_has(ask(f, b, "quorate", "workers", "[]"), "standing=>drained");
}

/* The first worker has all sandboxes. Returns the second one. */
static struct remote *given_some(struct fixture *f)
{
    struct remote *a;

    await(f, node_is_at_floor(f->node));
    a = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    for (size_t i = 0; i < SOME; i++) {
        (void)worker_create(f, a, ids[i], "#{}");
    }
    return fixture_worker(f, 1, "b@127.0.0.1", "[]");
}

static void a_slow_log_lets_no_more_leave(void **state)
{
    struct fixture *f = *state;
    struct worker *drained;

    (void)given_some(f);
    drained = worker_of(f, "a@127.0.0.1");
    drained->standing = WORKER_DRAINING;
    drained->drain_until = controller_wall_s(f->node) + 60;
    for (int look = 0; look < 3; look++) {
        f->node->scheduling->drains_due_ms = 0;
        drains_turn(f->node);
    }
    assert_int_equal(f->node->scheduling->places_in_flight, OUT_MAX);
    await(f, f->node->scheduling->places_in_flight == 0);
    assert_int_equal(scheduler_leaving(f->node, drained), OUT_MAX);
}

static void a_plan_moves_a_few_at_a_time(void **state)
{
    struct fixture *f = *state;
    struct remote *b = given_some(f);
    char moves[SOME * 64];
    size_t size = 0;

    for (size_t i = 0; i < SOME; i++) {
        size += (size_t)snprintf(
            moves + size, sizeof(moves) - size,
            "%s#{id => \"%s\", epoch => %llu, to => 'b@127.0.0.1'}",
            i == 0 ? "" : ", ", ids[i],
            (unsigned long long)sandbox_of(f, ids[i])->epoch);
    }
    (void)remote_ask(b, "load_rebalancer", "execute",
                     "[#{plan => 1, moves => [%s]}]", moves);
    await(f, f->node->machine.registry.relocation_count > 0);
    fixture_pass(f, SOON_MS);
    assert_int_equal(f->node->machine.registry.relocation_count, OUT_MAX);
}

/* A test can't set the clock. So all that the member has from earlier readings
 * goes back by an hour, which is the same to it. */
static void a_clock_that_jumps_ends_no_drain_and_no_pause(void **state)
{
    enum { HOUR_S = 3600 };
    struct fixture *f = *state;
    struct calendar *calendar = &f->node->scheduling->calendar;
    struct remote *b = given_some(f);
    struct worker *drained = worker_of(f, "a@127.0.0.1");
    uint64_t jumps = f->node->scheduling->clock_jumps;

    assert_string_equal(ask(f, b, "load_rebalancer", "pause", "[600000]"),
                        "ok");
    (void)remote_ask(b, "quorate", "drain", "['a@127.0.0.1']");
    await(f, drained->standing == WORKER_DRAINING);
    drained->drain_until -= HOUR_S;
    f->node->machine.paused_until -= HOUR_S;
    calendar->seen_ms -= (int64_t)HOUR_S * 1000;
    calendar->used_ms -= (int64_t)HOUR_S * 1000;
    await(f, f->node->scheduling->clock_jumps > jumps);
    fixture_pass(f, SOON_MS);
    assert_int_equal(drained->standing, WORKER_DRAINING);
    assert_in_range(plans_paused_s(f->node), 540, 602);
}

static void what_is_left_is_named(void **state)
{
    struct fixture *f = *state;
    struct remote *a;
    struct remote *b;
    uint32_t number;

    given_two(f, "s", &a, &b);
    assert_string_equal(ask(f, b, "quorate", "cordon", "['b@127.0.0.1']"),
                        "ok");
    /* The audit record may take half of the time, and the log needs some. */
    number = remote_ask(b, "quorate", "drain",
                        "['a@127.0.0.1', #{timeout => 2000}]");
    await(f, scheduling_is_stuck(f->node, worker_of(f, "a@127.0.0.1")));
    assert_string_equal(fixture_await_answer(f, b, number),
                        "{error,{left,[\"s\"]}}");
    await(f, worker_of(f, "a@127.0.0.1")->standing == WORKER_CORDONED);
    assert_false(scheduling_is_stuck(f->node, worker_of(f, "a@127.0.0.1")));
    assert_string_equal(ask(f, b, "node_selector", "select", "[#{}, #{}]"),
                        "{error,{no_capacity,#{cordoned=>2}}}");
    assert_string_equal(ask(f, b, "quorate", "uncordon", "['x@127.0.0.1']"),
                        "{error,unknown_worker}");
}

static const char *const hosts[FIXTURE_MEMBERS] = {"a@127.0.0.1", "b@127.0.0.1",
                                                   "c@127.0.0.1"};

/* Three voters, each with the worker that has started it. */
static int start_embedded(void **state)
{
    int rv = fixture_idle(state);
    struct fixture *f = *state;
    char text[64];

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        (void)snprintf(text, sizeof(text), "quorate-%s", hosts[i]);
        fixture_set(f, i, "name", text);
        for (size_t k = 0; k < FIXTURE_MEMBERS; k++) {
            (void)snprintf(text, sizeof(text), "quorate-%s=127.0.0.1:%u",
                           hosts[k], (unsigned)f->members[k].port);
            fixture_set(f, i, "member", text);
        }
        fixture_set(f, i, "election_timeout_ms", "1000");
        fixture_set(f, i, "heartbeat_interval_ms", "40");
        fixture_set(f, i, "ttl_owner_ms", "50000");
        fixture_set(f, i, "ttl_leader_ms", "60000");
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        (void)fixture_worker(f, i, hosts[i], "[]");
    }
    await(f, f->node->machine.version == COMMAND_VERSION_MAX);
    return rv;
}

static void drain_host(struct fixture *f, size_t host)
{
    (void)remote_ask(&f->remotes[0], "quorate", "drain", "['%s']", hosts[host]);
    await(f, worker_of(f, hosts[host])->standing == WORKER_DRAINING);
}

static void the_leadership_goes_to_no_drained_node(void **state)
{
    enum { SEVERAL_TRANSFERS_MS = 300 };
    struct fixture *f = *state;
    size_t leader = 0;
    size_t last;
    uint64_t term;

    while (f->members[leader].node != fixture_leader(f)) {
        leader++;
    }
    last = (leader + 2) % FIXTURE_MEMBERS;
    term = consensus_term(f->members[leader].node);
    drain_host(f, (leader + 1) % FIXTURE_MEMBERS);
    drain_host(f, leader);
    await(f, consensus_is_leader(f->members[last].node));
    drain_host(f, last);
    fixture_pass(f, SEVERAL_TRANSFERS_MS);
    assert_true(consensus_is_leader(f->members[last].node));
    assert_int_equal(consensus_term(f->members[last].node), term + 1);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_move_is_one_entry),
        TEST(one_that_is_not_saved_stays),
        TEST(a_drain_finds_a_worker_with_the_same_lease),
        TEST(a_drain_moves_a_few_at_a_time),
        TEST(a_slow_log_lets_no_more_leave),
        TEST(a_plan_moves_a_few_at_a_time),
        TEST(a_clock_that_jumps_ends_no_drain_and_no_pause),
        TEST(what_is_left_is_named),
        cmocka_unit_test_setup_teardown(the_leadership_goes_to_no_drained_node,
                                        start_embedded, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
