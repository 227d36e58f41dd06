/* SPDX-License-Identifier: Apache-2.0
 * What the rebalancer concludes from moves that are vetoed or can't begin, and
 * what it remembers of shedding. */
#include "node/scheduling/internal.h"
#include "unit/node/fixture.h"

#define A "a@127.0.0.1"
#define B "b@127.0.0.1"

enum { HOUR_MS = 3600000 };

static struct worker *worker_of(const struct fixture *f, const char *name)
{
    return registry_worker(&f->node->machine.registry, bytes_of_string(name));
}

static struct sandbox *sandbox_of(const struct fixture *f, const char *id)
{
    return registry_sandbox(&f->node->machine.registry, bytes_of_string(id));
}

/* Worker A has both sandboxes, and nothing moves automatically. Returns A. */
static struct remote *given_uneven(struct fixture *f)
{
    struct remote *a;

    fixture_keep_leases(f);
    await(f, node_is_at_floor(f->node));
    a = fixture_worker(f, 0, A, "[]");
    assert_string_equal(ask(f, a, "load_rebalancer", "pause", "[600000]"),
                        "ok");
    (void)worker_create(f, a, "s", "#{checkpoint => manual}");
    (void)worker_create(f, a, "t", "#{checkpoint => manual}");
    (void)fixture_worker(f, 1, B, "[]");
    await(f, hot_workers_find(f->node, worker_of(f, B)) != NULL);
    return a;
}

/* Sets a worker's measured memory, and a fresh sample without sandboxes. */
static void measure(struct fixture *f, const char *name, uint32_t percent)
{
    struct worker_heat *record = hot_workers_find(f->node, worker_of(f, name));
    uint64_t now_ms = f->node->now_ms;

    record->heat = (struct heat){.load = {0, percent * PLACEMENT_POINT},
                                 .ticks = HOUR_MS / HEAT_TICK_MS};
    heat_compare(&record->heat, 0, now_ms);
    record->moved_ms = 0;
    record->asked_ms = now_ms;
    record->sample.asked_ms = now_ms;
}

static void make_a_hot(struct fixture *f)
{
    measure(f, A, 90);
    measure(f, B, 0);
    f->node->scheduling->hot_workers.hot_count = 1;
    f->node->scheduling->hot_workers.due_ms = UINT64_MAX;
}

static void send_away(struct fixture *f, const char *id)
{
    assert_ok(scheduler_propose(f->node, sandbox_of(f, id), worker_of(f, B),
                                COMMAND_RELOCATE));
    await(f, sandbox_of(f, id)->is_moving);
}

static void say(struct fixture *f, struct remote *owner, const char *kind,
                const char *id, const char *term)
{
    remote_tell(owner, "quorate", kind, "{\"%s\", %llu, %s}", id,
                (unsigned long long)sandbox_of(f, id)->epoch, term);
}

static void veto(struct fixture *f, struct remote *owner, const char *id,
                 const char *why)
{
    say(f, owner, "stays", id, why);
    await(f, !sandbox_of(f, id)->is_moving);
}

static const char *needs(struct fixture *f, struct remote *remote)
{
    return ask(f, remote, "load_rebalancer", "needs_rebalancing", "[]");
}

static bool has_a_shed(struct fixture *f)
{
    struct placement_candidate row;

    hot_workers_describe(f->node, worker_of(f, A), &row);
    return row.has_shed;
}

static void vetoed_moves_are_not_needed(void **state)
{
    struct fixture *f = *state;
    struct remote *a = given_uneven(f);

    send_away(f, "s");
    veto(f, a, "s", "forbidden");
    assert_string_equal(needs(f, a), "true");
    send_away(f, "t");
    veto(f, a, "t", "not_saved"); /* as a tree does */
    assert_string_equal(needs(f, a), "false");
    make_a_hot(f);
    assert_int_equal(shedder_choose(f->node, true, 1, NULL), 1); /* a retry */
    assert_string_equal(needs(f, a), "false");
    assert_string_equal(ask(f, a, "quorate", "change_sandbox",
                            "[\"s\", #{allow_move => undefined}]"),
                        "ok");
    assert_string_equal(needs(f, a), "true");
}

static void moves_that_the_target_refuses_are_not_needed(void **state)
{
    struct fixture *f = *state;
    struct remote *a = given_uneven(f);
    struct worker *b = worker_of(f, B);

    assert_string_equal(needs(f, a), "true");
    worker_local(f->node, b)->full_until_ms = f->node->now_ms + HOUR_MS;
    registry_worker_changed(&f->node->machine.registry, b);
    assert_string_equal(needs(f, a), "false");
}

static void filling_a_new_worker_is_not_shedding(void **state)
{
    struct fixture *f = *state;

    (void)given_uneven(f);
    make_a_hot(f);
    send_away(f, "s");
    assert_false(has_a_shed(f));
}

static void a_vetoed_move_is_not_shedding(void **state)
{
    struct fixture *f = *state;
    struct remote *a = given_uneven(f);

    make_a_hot(f);
    send_away(f, "s");
    send_away(f, "t");
    veto(f, a, "s", "forbidden");
    assert_true(has_a_shed(f));
    veto(f, a, "t", "forbidden");
    assert_false(has_a_shed(f));
}

/* The round ends before the sandbox has started on its new worker. */
static void a_shed_sandbox_rests_after_a_slow_start(void **state)
{
    struct fixture *f = *state;
    struct remote *a = given_uneven(f);
    struct remote *b = &f->remotes[1];
    struct sandbox *sandbox = sandbox_of(f, "s");
    struct planner_sandbox facts;

    assert_string_equal(ask(f, a, "quorate", "pin", "[\"t\"]"), "ok");
    make_a_hot(f);
    assert_true(shedder_begin(f->node, true));
    assert_true(shedder_turn(f->node, true));
    await(f, sandbox->is_moving);
    say(f, a, "handed_over", "s", "shutdown");
    await(f, remote_heard(b, "start") != NULL);
    assert_false(shedder_turn(f->node, true));
    say(f, b, "started", "s", "@");
    await(f, sandbox->status == SANDBOX_RUNNING);
    facts = rebalancer_describe(f->node, sandbox, true);
    assert_false(planner_may_move(&facts, f->node->now_ms));
    assert_int_not_equal(sandbox_local(sandbox)->shed_ms, 0);
}

static void a_plan_sees_the_moves_that_end_between_its_turns(void **state)
{
    struct fixture *f = *state;
    struct rebalancer *rebalancer = &f->node->scheduling->rebalancer;
    struct remote *a = given_uneven(f);

    rebalancer->due_ms = UINT64_MAX;
    assert_string_equal(ask(f, a, "load_rebalancer", "resume", "[]"), "ok");
    rebalancer->due_ms = 0;
    rebalancer->calm_ms = 0;
    rebalancer->tasks_until_ms = UINT64_MAX;
    rebalancer->run = RUN_DUE;
    rebalancer_turn(f->node);
    assert_true(rebalancer->is_planning);
    rebalancer->due_ms = UINT64_MAX;
    await(f, worker_of(f, B)->awaited_count == 1);
    say(f, a, "handed_over", sandbox_of(f, "s")->is_moving ? "s" : "t",
        "shutdown");
    await(f, worker_of(f, B)->sandbox_count == 1);
    rebalancer->due_ms = 0;
    rebalancer_turn(f->node);
    assert_int_equal(rebalancer->workers.rows[0].sandboxes, 1);
    assert_int_equal(rebalancer->workers.rows[1].sandboxes, 1);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(vetoed_moves_are_not_needed),
        TEST(moves_that_the_target_refuses_are_not_needed),
        TEST(filling_a_new_worker_is_not_shedding),
        TEST(a_vetoed_move_is_not_shedding),
        TEST(a_shed_sandbox_rests_after_a_slow_start),
        TEST(a_plan_sees_the_moves_that_end_between_its_turns),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
