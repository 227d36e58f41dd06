/* SPDX-License-Identifier: Apache-2.0
 * Which worker gets a sandbox, when it is tried again, when a lease is over. */
#include "base/err.h"
#include "node/sandboxes/sandboxes.h"
#include "node/scheduling/internal.h"
#include "node/workers/internal.h"
#include "unit/node/fixture.h"

#include <string.h>

enum { ALL_CPU = 4000, SOON_MS = 60 };

static struct worker *worker_of(const struct fixture *f, const char *name)
{
    return registry_worker(&f->node->machine.registry, bytes_of_string(name));
}

/* The name of the worker that gets what asks for so much, or the error. */
static const char *choose(const struct fixture *f, uint32_t cpu,
                          const char *origin)
{
    static char name[REGISTRY_NODE_SIZE_MAX + 1];
    const struct placement_request wanted = {.cpu = cpu};
    struct placement_view view;
    const struct scheduler_sandbox sandbox = {
        .origin = origin == NULL ? 0 : members_id_of(bytes_of_string(origin))};
    int rv = scheduler_select(f->node, &wanted, &sandbox, &view);

    if (rv != 0) {
        return err_atom(rv);
    }
    memset(name, 0, sizeof(name));
    memcpy(name, view.workers[view.chosen]->name.data,
           view.workers[view.chosen]->name.size);
    return name;
}

static void what_is_proposed_counts(void **state)
{
    struct fixture *f = *state;
    const struct resources most = {.cpu = ALL_CPU - 1};
    const struct resources more = {.cpu = ALL_CPU};
    struct worker *worker;

    (void)fixture_worker(f, 0, "w@127.0.0.1", "[]");
    worker = worker_of(f, "w@127.0.0.1");
    assert_string_equal(choose(f, ALL_CPU, NULL), "w@127.0.0.1");
    scheduler_reserve(f->node, worker, most);
    assert_string_equal(choose(f, 1, NULL), "w@127.0.0.1");
    assert_string_equal(choose(f, 2, NULL), "no_capacity");
    /* One whose local record was made again meanwhile has less than is given
     * back. */
    scheduler_unreserve(f->node, worker->name, more);
    scheduler_unreserve(f->node, worker->name, more);
    assert_string_equal(choose(f, ALL_CPU, NULL), "w@127.0.0.1");
    assert_string_equal(choose(f, ALL_CPU + 1, NULL), "no_capacity");
    scheduler_unreserve(f->node, bytes_of_string("gone@127.0.0.1"), more);
}

static void a_node_that_starts_serves_itself_first(void **state)
{
    struct fixture *f = *state;
    struct remote *starting = fixture_connect(f, 0, "s@127.0.0.1", 0);

    worker_attach(starting, WORKER_RUN, 1000, "[]", ", serves => own");
    await(f, remote_heard(starting, "attached") != NULL);
    assert_string_equal(choose(f, 1, NULL), "s@127.0.0.1"); /* nobody else */
    (void)fixture_worker(f, 1, "w@127.0.0.1", "[]");
    for (int i = 0; i < 10; i++) {
        assert_string_equal(choose(f, 1, NULL), "w@127.0.0.1");
        assert_string_equal(choose(f, 1, "w@127.0.0.1"), "w@127.0.0.1");
    }
    scheduler_reserve(f->node, worker_of(f, "w@127.0.0.1"),
                      (struct resources){.cpu = ALL_CPU});
    assert_string_equal(choose(f, 1, "s@127.0.0.1"), "s@127.0.0.1");
}

static void who_leaves_gets_nothing(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");

    remote_tell(worker, "quorate", "serves",
                "#{incarnation => \"%s\", serves => none}", WORKER_RUN);
    await(f, worker_of(f, "w@127.0.0.1")->serves == SERVES_NONE);
    assert_string_equal(choose(f, 1, "w@127.0.0.1"), "no_capacity");
}

static void a_start_that_fails_is_tried_ever_later(void **state)
{
    static const struct {
        uint8_t failures;
        uint64_t ms;
    } rows[] = {{1, 100}, {2, 200}, {5, 1600}, {13, 300000}, {255, 300000}};
    struct fixture *f = *state;
    struct sandbox sandbox = {.epoch = 7};
    struct worker worker = {.lease = 3};
    const struct command_event event = {
        .type = EVENT_START_FAILED, .sandbox = &sandbox, .worker = &worker};
    struct sandbox_local *local = sandbox_local(&sandbox);

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        sandbox.failures = rows[i].failures;
        scheduler_start_failed(f->node, &event);
        assert_int_equal(local->place_after_ms - f->node->now_ms, rows[i].ms);
    }
    assert_int_equal(local->failed_lease, selector_lease_id(&worker));
    sandboxes_free_idle_note(&sandbox);
    assert_null(sandbox.user_data);
}

/* Who lacks the code does not count as a failure; if nobody has it, there is
 * no use in waiting for a sandbox that never ran. */
static void code_that_nobody_has_is_told(void **state)
{
    struct fixture *f = *state;
    struct remote *one = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    struct remote *two = fixture_worker(f, 1, "b@127.0.0.1", "[]");
    uint32_t number;

    number = remote_ask(one, "quorate", "create_sandbox",
                        "[\"a\", {wares, start_link, []}]");
    while (remote_answer(one, number) == NULL) {
        struct remote *asked = NULL;

        await(f, (asked = remote_count(one, "start") > 0   ? one
                          : remote_count(two, "start") > 0 ? two
                                                           : NULL) != NULL ||
                     remote_answer(one, number) != NULL);
        if (asked != NULL) {
            uint64_t epoch = number_of(remote_heard(asked, "start"), "epoch");

            remote_forget(asked);
            remote_tell(asked, "quorate", "failed",
                        "{\"a\", %llu, {undef, [{wares, start_link, [], []}]}}",
                        (unsigned long long)epoch);
        }
    }
    assert_has(remote_answer(one, number), "{start_failed,{undef");
}

static void a_lease_has_its_full_term(void **state)
{
    struct fixture *f = *state;
    uint32_t term_ms = f->members[0].settings.ttl_leader_ms;
    struct remote *remote = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    const struct worker *worker = worker_of(f, "w@127.0.0.1");
    const struct worker_local *local = worker->user_data;

    f->node->now_ms = local->renewed_ms + term_ms - 1;
    controller_turn(f->node);
    assert_int_equal(local->expire_index, 0);
    f->node->now_ms++;
    controller_turn(f->node);
    assert_int_equal(local->expire_index, worker->renewed_index);
    await(f, remote_heard(remote, "lease_lost") != NULL);
    assert_int_equal(worker->lease, 0);
}

static void the_leader_waits_for_the_extension(void **state)
{
    struct fixture *f = *state;
    uint32_t term_ms = f->members[0].settings.ttl_leader_ms + 5150;
    struct remote *remote = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    const struct worker *worker = worker_of(f, "w@127.0.0.1");
    const struct worker_local *local = worker->user_data;

    remote_tell(
        remote, "quorate", "keepalive",
        "#{incarnation => \"%s\", clock => 2000, stop_extension => 5000}",
        WORKER_RUN);
    await(f, remote_heard(remote, "renewed") != NULL);
    f->node->now_ms = local->renewed_ms + term_ms - 1;
    controller_turn(f->node);
    assert_int_equal(local->expire_index, 0);
    f->node->now_ms++;
    controller_turn(f->node);
    assert_int_equal(local->expire_index, worker->renewed_index);
}

/* The leader hears of it late: what it has proposed is in vain then. */
static void a_renewal_is_in_time_until_the_end_is_applied(void **state)
{
    struct fixture *f = *state;
    uint32_t term_ms = f->members[0].settings.ttl_leader_ms;
    struct remote *remote = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    const struct worker *worker = worker_of(f, "w@127.0.0.1");
    const struct command renew = {.type = COMMAND_RENEW,
                                  .worker = worker->name,
                                  .lease = worker->lease,
                                  .agent.clock = 1500};

    consensus_submit(f->node, &renew);
    f->node->now_ms += term_ms;
    controller_turn(f->node);
    await(f, remote_heard(remote, "renewed") != NULL);
    fixture_pass(f, SOON_MS);
    assert_int_not_equal(worker->lease, 0);
    assert_null(remote_heard(remote, "lease_lost"));
}

static void lose(struct fixture *f, struct remote *remote, const char *name)
{
    remote_tell(remote, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, worker_of(f, name)->lease == 0);
}

static void come_back(struct fixture *f, struct remote *remote,
                      const char *name)
{
    worker_attach(remote, "fedcba9876543210", 2000, "[]", "");
    await(f, worker_of(f, name)->lease != 0);
}

/* Two workers lose their leases, and one returns. Returns the other worker. */
static struct remote *given_outage(struct fixture *f)
{
    struct remote *first = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    struct remote *second;

    (void)worker_create(f, first, "s", "#{}");
    second = fixture_worker(f, 1, "b@127.0.0.1", "[]");
    lose(f, second, "b@127.0.0.1");
    lose(f, first, "a@127.0.0.1");
    come_back(f, first, "a@127.0.0.1");
    fixture_pass(f, SOON_MS);
    assert_int_equal(f->node->machine.registry.unplaced_count, 1);
    return second;
}

static void restarts_wait_for_workers_that_were_lost_together(void **state)
{
    struct fixture *f = *state;
    struct remote *second = given_outage(f);
    struct worker_local *first = worker_of(f, "a@127.0.0.1")->user_data;

    first->load.figures[LOAD_CPU] = LOAD_FULL;
    come_back(f, second, "b@127.0.0.1");
    assert_int_equal(first->load.figures[LOAD_CPU], 0);
    assert_false(arrivals_are_awaited(f->node));
}

static void a_worker_that_stays_away_delays_restarts_briefly(void **state)
{
    struct fixture *f = *state;

    (void)given_outage(f);
    f->node->now_ms += 1500;
    assert_false(arrivals_are_awaited(f->node));
}

static void the_failover_of_one_worker_never_waits(void **state)
{
    struct fixture *f = *state;
    struct remote *remote = fixture_worker(f, 0, "a@127.0.0.1", "[]");

    lose(f, remote, "a@127.0.0.1");
    assert_false(arrivals_are_awaited(f->node));
    come_back(f, remote, "a@127.0.0.1");
    lose(f, fixture_worker(f, 1, "b@127.0.0.1", "[]"), "b@127.0.0.1");
    assert_false(arrivals_are_awaited(f->node));
}

/* Only the member of these workers sees the exit, whichever member leads. */
static void a_worker_that_has_exited_is_not_awaited(void **state)
{
    struct fixture *f = *state;
    const struct bytes name = bytes_of_string("b@127.0.0.1");
    struct remote *first;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, fixture_leader(f) != NULL && f->members[0].node->is_ready &&
                 f->members[1].node->is_ready && f->members[2].node->is_ready);
    fixture_keep_leases(f);
    first = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    (void)fixture_worker(f, 1, "b@127.0.0.1", "[]");
    lose(f, first, "a@127.0.0.1");
    come_back(f, first, "a@127.0.0.1");
    agent_died(f->node, agents_find(f->node, name), JOURNAL_CAUSE_EXITED);
    await(f, worker_of(f, "b@127.0.0.1")->lease == 0);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        const struct node *node = f->members[i].node;
        const struct worker_local *local;

        await(f,
              registry_worker(&node->machine.registry, name) != NULL &&
                  registry_worker(&node->machine.registry, name)->lease == 0);
        local = map_get(&node->worker_locals, name);
        await(f, local->exited_lease != 0);
        assert_false(arrivals_are_awaited(node));
    }
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(what_is_proposed_counts),
        TEST(a_node_that_starts_serves_itself_first),
        TEST(who_leaves_gets_nothing),
        TEST(a_start_that_fails_is_tried_ever_later),
        TEST(code_that_nobody_has_is_told),
        TEST(a_lease_has_its_full_term),
        TEST(the_leader_waits_for_the_extension),
        TEST(a_renewal_is_in_time_until_the_end_is_applied),
        TEST(restarts_wait_for_workers_that_were_lost_together),
        TEST(a_worker_that_stays_away_delays_restarts_briefly),
        TEST(the_failover_of_one_worker_never_waits),
        cmocka_unit_test_setup_teardown(a_worker_that_has_exited_is_not_awaited,
                                        fixture_three, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
