/* SPDX-License-Identifier: Apache-2.0
 * When a worker counts as hung, by the clock: its process is killed at the end
 * of its lease and of the time to stop, and never for what others did. */
#include "node/workers/internal.h"
#include "unit/node/fixture.h"
#include "unit/node/workers/process.h"

#include <stdlib.h>

#define NAME "w@127.0.0.1"

/* A worker that says nothing any more, though its system answers. */
struct stage {
    struct fixture *f;
    struct node *node;
    struct remote *worker;
    struct agent *agent;
    pid_t process;
    uint64_t end_ms; /* of its lease */
    uint64_t budget_ms;
};

static int set_up(void **state)
{
    struct stage *s = (struct stage *)calloc(1, sizeof(*s));
    void *f;

    (void)fixture_alone(&f);
    s->f = f;
    s->node = s->f->node;
    s->process = process_begin();
    s->worker = fixture_connect(s->f, 0, NAME, 0);
    worker_attach(s->worker, WORKER_RUN, 1000, "[]", process_os(s->process));
    await(s->f, remote_heard(s->worker, "attached") != NULL);
    s->agent = agents_find(s->node, bytes_of_string(NAME));
    s->end_ms = s->agent->renewed_ms + s->node->settings->ttl_owner_ms;
    s->budget_ms = s->node->settings->stop_budget_ms;
    s->agent->silence =
        (struct silence_watch){.link = s->agent->link, .has_answered = true};
    s->node->workers->smooth_turns = 100;
    *state = s;
    return 0;
}

static int tear_down(void **state)
{
    struct stage *s = *state;
    void *f = s->f;

    process_end(s->process);
    free(s);
    return fixture_close(&f);
}

static void look(struct stage *s, uint64_t now_ms)
{
    s->node->now_ms = now_ms;
    watchdog_tick(s->node);
}

static void who_hangs_is_killed_when_its_time_is_over(void **state)
{
    struct stage *s = *state;

    look(s, s->end_ms - 1);
    assert_int_equal(s->agent->probed_ms, 0);
    look(s, s->end_ms);
    assert_int_equal(s->agent->probed_ms, s->end_ms);
    look(s, s->end_ms + s->budget_ms - 1);
    assert_int_equal(s->node->counters.workers_hung, 0);
    look(s, s->end_ms + s->budget_ms);
    look(s, s->end_ms + s->budget_ms + 50);
    assert_int_equal(s->node->counters.workers_hung, 1);
    assert_int_equal(s->node->counters.workers_killed, 1);
    /* That it is dead is worth its lease. */
    await(s->f, remote_heard(s->worker, "lease_lost") != NULL);
    assert_int_equal(process_signal(s->process), SIGKILL);
}

static void expect_mercy(struct stage *s)
{
    look(s, s->end_ms + s->budget_ms);
    assert_int_equal(s->node->counters.workers_hung, 0);
    assert_int_equal(process_signal(s->process), 0);
}

static void the_extension_is_waited_for(void **state)
{
    struct stage *s = *state;

    remote_tell(
        s->worker, "quorate", "keepalive",
        "#{incarnation => \"%s\", clock => 2000, stop_extension => 5000}",
        WORKER_RUN);
    await(s->f, remote_heard(s->worker, "renewed") != NULL);
    s->end_ms = s->agent->renewed_ms + s->node->settings->ttl_owner_ms;
    s->agent->silence =
        (struct silence_watch){.link = s->agent->link, .has_answered = true};
    s->node->workers->smooth_turns = 100;
    look(s, s->end_ms);
    look(s, s->end_ms + s->budget_ms + 4999);
    assert_int_equal(s->node->counters.workers_hung, 0);
    look(s, s->end_ms + s->budget_ms + 5000);
    assert_int_equal(s->node->counters.workers_hung, 1);
}

static void a_member_that_stood_still_judges_nobody(void **state)
{
    struct stage *s = *state;

    look(s, s->end_ms);
    s->node->now_ms += 251;
    watchdog_turn(s->node);
    expect_mercy(s);
    s->node->workers->smooth_turns = 100;
    look(s, s->end_ms + s->budget_ms);
    assert_int_equal(s->node->counters.workers_hung, 1);
}

/* Then its lease may be with another member, and has as long to say so. */
static void who_is_asked_late_has_a_lease_longer(void **state)
{
    struct stage *s = *state;
    uint64_t asked_ms = s->end_ms + 201;

    look(s, asked_ms);
    expect_mercy(s);
    look(s, asked_ms + s->node->settings->ttl_owner_ms - 1);
    assert_int_equal(s->node->counters.workers_hung, 0);
    look(s, asked_ms + s->node->settings->ttl_owner_ms);
    assert_int_equal(s->node->counters.workers_hung, 1);
}

static void the_network_is_not_its_fault(void **state)
{
    struct stage *s = *state;

    look(s, s->end_ms);
    s->agent->silence.has_lost = true;
    expect_mercy(s);
}

static void who_has_ended_its_sandboxes_is_left_alone(void **state)
{
    struct stage *s = *state;

    remote_tell(s->worker, "quorate", "fenced", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(s->f, s->agent->is_fenced);
    look(s, s->end_ms);
    expect_mercy(s);
    assert_int_equal(s->agent->probed_ms, 0);
}

static void it_may_be_told_of_only(void **state)
{
    struct stage *s = *state;

    s->f->members[0].settings.on_hung_worker = SETTINGS_HUNG_REPORT;
    look(s, s->end_ms);
    look(s, s->end_ms + s->budget_ms);
    assert_int_equal(s->node->counters.workers_hung, 1);
    assert_int_equal(s->node->counters.workers_killed, 0);
    assert_int_equal(process_signal(s->process), 0);
}

/* More than one may be under way, and they are committed in their order. */
static void a_lease_counts_from_what_was_asked_for(void **state)
{
    struct stage *s = *state;

    s->agent->renewed_ms = 0;
    s->agent->asked_clock = 5000;
    s->agent->asked_heard_ms = 90000;
    agent_renewed(s->agent, 4700);
    assert_int_equal(s->agent->renewed_ms, 89700);
    agent_renewed(s->agent, 4500);
    assert_int_equal(s->agent->renewed_ms, 89700);
    agent_renewed(s->agent, 5000);
    assert_int_equal(s->agent->renewed_ms, 90000);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(who_hangs_is_killed_when_its_time_is_over),
        TEST(the_extension_is_waited_for),
        TEST(a_member_that_stood_still_judges_nobody),
        TEST(who_is_asked_late_has_a_lease_longer),
        TEST(the_network_is_not_its_fault),
        TEST(who_has_ended_its_sandboxes_is_left_alone),
        TEST(it_may_be_told_of_only),
        TEST(a_lease_counts_from_what_was_asked_for),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
