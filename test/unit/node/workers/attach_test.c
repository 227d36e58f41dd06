/* SPDX-License-Identifier: Apache-2.0
 * Who gets the lease of a worker, while another one may have it. */
#include "node/workers/internal.h"
#include "unit/node/fixture.h"
#include "unit/node/workers/process.h"

#include <string.h>

#define NAME      "w@127.0.0.1"
#define OTHER_RUN "fedcba9876543210"

enum { SOON_MS = 60 };

static const struct worker *worker_of(const struct fixture *f)
{
    return registry_worker(&f->node->machine.registry, bytes_of_string(NAME));
}

static struct agent *agent_of(const struct fixture *f)
{
    return agents_find(f->node, bytes_of_string(NAME));
}

/* It may be on another host, and act. */
static void another_run_waits_for_the_end_of_the_lease(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    uint64_t lease = worker_of(f)->lease;

    assert_false(workers_is_refused(f->node, worker_of(f)));
    worker_attach(worker, OTHER_RUN, 2000, "[]", ", os => #{host => \"far\"}");
    await(f, remote_heard(worker, "refused") != NULL);
    assert_string_equal(remote_heard(worker, "refused"),
                        "{name_in_use,\"another host\",\"far\"}");
    assert_int_equal(worker_of(f)->lease, lease);
    assert_true(workers_is_refused(f->node, worker_of(f)));
}

static void a_process_that_is_gone_holds_nothing(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_connect(f, 0, NAME, 0);
    pid_t process = process_begin();
    uint64_t lease;

    worker_attach(worker, WORKER_RUN, 1000, "[]", process_os(process));
    await(f, remote_heard(worker, "attached") != NULL);
    lease = worker_of(f)->lease;
    process_end(process);
    worker_attach(worker, OTHER_RUN, 10, "[]", "");
    await(f, remote_count(worker, "attached") == 2);
    assert_true(worker_of(f)->lease > lease);
    assert_null(remote_heard(worker, "refused"));
}

/* The same process has ended all of the run before it begins another one. What
 * it said earlier, and comes late, is of no use. */
static void a_process_follows_itself(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_connect(f, 0, NAME, 0);
    pid_t process = process_begin();
    uint64_t lease;

    worker_attach(worker, WORKER_RUN, 1000, "[]", process_os(process));
    await(f, remote_heard(worker, "attached") != NULL);
    worker_attach(worker, OTHER_RUN, 2000, "[]", process_os(process));
    await(f, remote_count(worker, "attached") == 2);
    lease = worker_of(f)->lease;
    worker_attach(worker, WORKER_RUN, 1500, "[]", process_os(process));
    fixture_pass(f, SOON_MS);
    assert_int_equal(worker_of(f)->lease, lease);
    assert_int_equal(remote_count(worker, "attached"), 2);
    process_end(process);
    await(f, worker_of(f)->lease == 0);
}

static void its_link_is_kept_for_the_holder(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    uint32_t creation = peers_creation(worker->peers);

    assert_true(
        attach_keeps_link(f->node, bytes_of_string(NAME), creation + 1));
    assert_false(attach_keeps_link(f->node, bytes_of_string(NAME), creation));
    assert_false(
        attach_keeps_link(f->node, bytes_of_string("x@127.0.0.1"), creation));
    remote_tell(worker, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, worker_of(f)->lease == 0);
    assert_false(
        attach_keeps_link(f->node, bytes_of_string(NAME), creation + 1));
}

static void after_a_recovery_nobody_attaches_yet(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_connect(f, 0, NAME, 0);
    uint64_t held = f->node->machine.held_epoch;

    f->node->machine.held_epoch = 1;
    worker_attach(worker, WORKER_RUN, 1000, "[]", "");
    await(f, remote_heard(worker, "refused") != NULL);
    assert_string_equal(remote_heard(worker, "refused"), "recovering");
    f->node->machine.held_epoch = held;
    assert_null(agent_of(f));
}

static void a_renewal_is_of_its_run(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");

    remote_tell(worker, "quorate", "keepalive",
                "#{incarnation => \"%s\", clock => 9000}", OTHER_RUN);
    remote_tell(worker, "quorate", "keepalive",
                "#{incarnation => \"%s\", clock => 1500, load => #{cpu => 50, "
                "memory => 12}}",
                WORKER_RUN);
    await(f, remote_heard(worker, "renewed") != NULL);
    assert_int_equal(number_of(remote_heard(worker, "renewed"), "clock"), 1500);
    assert_int_equal(worker_of(f)->renewed_clock, 1500);
    assert_int_equal(agent_of(f)->load.value.figures[LOAD_CPU], 500);
}

static bool is_told(struct fixture *f, struct remote *worker, const char *text)
{
    remote_forget(worker);
    remote_tell(worker, "quorate", "keepalive",
                "#{incarnation => \"%s\", clock => %llu}", WORKER_RUN,
                (unsigned long long)worker_of(f)->renewed_clock + 1);
    await(f, remote_heard(worker, "renewed") != NULL);
    return strstr(remote_heard(worker, "renewed"), text) != NULL;
}

static void outboxes_need_a_grown_cluster(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_connect(f, 0, NAME, 0);

    fixture_keep_leases(f);
    await(f, node_is_at_floor(f->node));
    worker_attach(worker, WORKER_RUN, 1000, "[]", "");
    await(f, remote_heard(worker, "attached") != NULL);
    assert_false(is_told(f, worker, "outboxes=>true"));
    f->node->machine.outgoing.has_grown = true;
    assert_true(is_told(f, worker, "outboxes=>true"));
    assert_true(is_told(f, worker, "long_chains=>true"));
}

/* A worker of 0.13 would connect to the workers on the list. */
static void only_a_worker_that_probes_ports_pings(void **state)
{
    struct fixture *f = *state;
    struct remote *worker;

    fixture_keep_leases(f);
    await(f, node_is_at_floor(f->node));
    worker = fixture_worker(f, 0, NAME, "[]");
    assert_false(is_told(f, worker, "ping=>"));
    (void)fixture_worker(f, 1, "other@host", "[]");
    remote_forget(worker);
    worker_attach(worker, WORKER_RUN, 2000, "[]", ", probes_ports => true");
    await(f, remote_heard(worker, "attached") != NULL);
    assert_true(is_told(f, worker, "other@host"));
}

static void a_worker_before_0_13_is_refused(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_connect(f, 0, NAME, 0);

    remote_tell(worker, "quorate", "attach",
                "#{pid => @, incarnation => \"%s\", clock => 1, running => [], "
                "durable_trees => true}",
                WORKER_RUN);
    await(f, remote_heard(worker, "refused") != NULL);
    assert_string_equal(remote_heard(worker, "refused"), "too_old");
    assert_int_equal(f->node->machine.registry.workers.count, 0);
}

/* The answer to the first attach has crossed the second attach. */
static void a_keepalive_does_not_cancel_an_attach(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");

    remote_forget(worker);
    worker_attach(worker, WORKER_RUN, 2000, "[]", "");
    remote_tell(worker, "quorate", "keepalive",
                "#{incarnation => \"%s\", clock => 2001}", WORKER_RUN);
    await(f, remote_heard(worker, "attached") != NULL);
    assert_int_equal(number_of(remote_heard(worker, "attached"), "clock"),
                     2000);
    assert_int_equal(agent_of(f)->lease, worker_of(f)->lease);
}

/* It has gone to another member; its lease continues. */
static void who_has_left_is_forgotten(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");

    remote_tell(worker, "quorate", "left", "#{incarnation => \"%s\"}",
                OTHER_RUN);
    fixture_pass(f, SOON_MS);
    assert_non_null(agent_of(f));
    remote_tell(worker, "quorate", "left", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, agent_of(f) == NULL);
    assert_int_not_equal(worker_of(f)->lease, 0);
}

/* Returns the number of the leader. */
static size_t start_all(struct fixture *f)
{
    size_t leader = 0;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    while (f->members[leader].node != fixture_leader(f)) {
        leader = (leader + 1) % FIXTURE_MEMBERS;
    }
    return leader;
}

/* The worker has the answer to its first attach, so it doesn't ask again. */
static void an_attach_outlasts_the_leader(void **state)
{
    struct fixture *f = *state;
    size_t leader;
    size_t follower;
    struct remote *worker;
    const struct agent *agent;

    fixture_keep_leases(f);
    leader = start_all(f);
    follower = (leader + 1) % FIXTURE_MEMBERS;
    worker = fixture_connect(f, 0, NAME, follower);
    worker_attach(worker, WORKER_RUN, 1000, "[]", "");
    await(f, remote_heard(worker, "attached") != NULL);
    agent = agents_find(f->members[follower].node, bytes_of_string(NAME));
    remote_forget(worker);
    f->members[leader].stands_still = true;
    worker_attach(worker, WORKER_RUN, 2000, "[]", "");
    await(f, agent->attach_clock == 2000);
    fixture_stop(f, leader);
    await(f, consensus_leader(fixture_leader(f)) ==
                 consensus_leader(f->members[follower].node));
    assert_int_equal(agent->lease, 0);
    remote_tell(worker, "quorate", "keepalive",
                "#{incarnation => \"%s\", clock => 2001}", WORKER_RUN);
    await(f, remote_heard(worker, "attached") != NULL);
}

/* The worker had no answer in time, and has asked a second member. */
static void the_later_of_two_attaches_is_answered(void **state)
{
    struct fixture *f = *state;
    size_t leader = start_all(f);
    struct remote *first = fixture_connect(f, 0, NAME, leader);
    struct remote *second =
        fixture_connect(f, 1, NAME, (leader + 1) % FIXTURE_MEMBERS);

    worker_attach(first, WORKER_RUN, 1000, "[]", "");
    worker_attach(second, WORKER_RUN, 2000, "[]", "");
    await(f, remote_heard(second, "attached") != NULL);
    assert_int_equal(number_of(remote_heard(second, "attached"), "clock"),
                     2000);
    await(f,
          agents_find(f->members[leader].node, bytes_of_string(NAME)) == NULL);
}

/* The second member could fail before it answers. */
static void the_former_member_says_that_the_lease_has_moved(void **state)
{
    struct fixture *f = *state;
    size_t leader = start_all(f);
    struct remote *first = fixture_connect(f, 0, NAME, leader);
    struct remote *second =
        fixture_connect(f, 1, NAME, (leader + 1) % FIXTURE_MEMBERS);

    worker_attach(first, WORKER_RUN, 1000, "[]", "");
    await(f, remote_heard(first, "attached") != NULL);
    remote_forget(first);
    worker_attach(second, WORKER_RUN, 2000, "[]", "");
    /* The news of members that have just joined may come first. */
    await(f, remote_heard(first, "members") != NULL &&
                 strstr(remote_heard(first, "members"), "clock") != NULL);
    assert_int_equal(number_of(remote_heard(first, "members"), "clock"), 2000);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(another_run_waits_for_the_end_of_the_lease),
        TEST(a_process_that_is_gone_holds_nothing),
        TEST(a_process_follows_itself),
        TEST(its_link_is_kept_for_the_holder),
        TEST(after_a_recovery_nobody_attaches_yet),
        TEST(a_renewal_is_of_its_run),
        TEST(a_worker_before_0_13_is_refused),
        TEST(outboxes_need_a_grown_cluster),
        TEST(only_a_worker_that_probes_ports_pings),
        TEST(a_keepalive_does_not_cancel_an_attach),
        TEST(who_has_left_is_forgotten),
        cmocka_unit_test_setup_teardown(an_attach_outlasts_the_leader,
                                        fixture_three, fixture_close),
        cmocka_unit_test_setup_teardown(the_later_of_two_attaches_is_answered,
                                        fixture_three, fixture_close),
        cmocka_unit_test_setup_teardown(
            the_former_member_says_that_the_lease_has_moved, fixture_three,
            fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
