/* SPDX-License-Identifier: Apache-2.0
 * The caller of a server doesn't wait until the log has its start. */
#include "node/calls/internal.h"
#include "node/consensus/internal.h"
#include "node/shared/locals.h"
#include "unit/node/fixture.h"

#define SERVER  "#{start => {quorate_server, start_link, [#{}]}}"
#define PATIENT "#{timeout => 600000, checkpoint => #{}}"

struct scene {
    struct fixture *f;
    size_t leader;
    size_t home; /* the worker's member, a follower */
    size_t third;
    struct remote *worker;
    struct remote *client; /* of the third member */
};

static struct node *node_of(const struct scene *scene, size_t member)
{
    return scene->f->members[member].node;
}

static struct sandbox *find(const struct scene *scene, size_t member)
{
    return registry_sandbox(&node_of(scene, member)->machine.registry,
                            bytes_of_string("m/1"));
}

static struct scene given_cluster(struct fixture *f)
{
    struct scene scene = {.f = f};
    const struct node *leader;

    fixture_keep_leases(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        await(f, node_of(&scene, i)->machine.version == COMMAND_VERSION_MAX &&
                     node_of(&scene, i)->machine.directory.count > 1);
    }
    leader = fixture_leader(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        scene.leader = node_of(&scene, i) == leader ? i : scene.leader;
    }
    scene.home = (scene.leader + 1) % FIXTURE_MEMBERS;
    scene.third = (scene.leader + 2) % FIXTURE_MEMBERS;
    scene.worker = fixture_connect(f, 0, "w@127.0.0.1", scene.home);
    scene.client = fixture_connect(f, 1, "c@127.0.0.1", scene.third);
    worker_attach(scene.worker, WORKER_RUN, 1000, "[]", "");
    await(f, remote_heard(scene.worker, "attached") != NULL);
    return scene;
}

/* Returns the number of the call, once the worker has its order. */
static uint32_t ensure_it(const struct scene *scene, struct remote *caller,
                          const char *spec)
{
    uint32_t number = remote_ask(caller, "quorate", "ensure_sandbox",
                                 "[\"m/1\", %s, " PATIENT "]", spec);

    await(scene->f, remote_heard(scene->worker, "start") != NULL);
    await(scene->f, find(scene, scene->leader) != NULL);
    return number;
}

static void report_start(const struct scene *scene)
{
    remote_tell(scene->worker, "quorate", "started", "{\"m/1\", %llu, @}",
                (unsigned long long)find(scene, scene->home)->epoch);
}

static void the_owners_member_answers_alone(void **state)
{
    struct scene scene = given_cluster(*state);
    uint32_t number = ensure_it(&scene, scene.worker, SERVER);

    scene.f->members[scene.leader].stands_still = true;
    scene.f->members[scene.third].stands_still = true;
    report_start(&scene);
    assert_has(fixture_await_answer(scene.f, scene.worker, number),
               "status=>running,worker=>w@127.0.0.1,pid=><w@127.0.0.1>");
    assert_int_equal(find(&scene, scene.home)->status, SANDBOX_STARTING);

    scene.f->members[scene.leader].stands_still = false;
    scene.f->members[scene.third].stands_still = false;
    await(scene.f, find(&scene, scene.home)->status == SANDBOX_RUNNING);
    (void)ask(scene.f, scene.worker, "quorate", "sandbox", "[\"m/1\"]");
    assert_int_equal(remote_count_answers(scene.worker, number), 1);
}

static bool has_waiters(const struct scene *scene)
{
    const struct sandbox_local *local = find(scene, scene->leader)->user_data;

    return local != NULL && !list_is_empty(&local->waiters);
}

/* Returns the status at the leader when it has answered another member. */
static enum sandbox_status status_at_answer(struct fixture *f, const char *spec)
{
    struct scene scene = given_cluster(f);
    uint32_t number = ensure_it(&scene, scene.client, spec);
    enum sandbox_status status;

    await(f, has_waiters(&scene));
    report_start(&scene);
    await(f, !has_waiters(&scene));
    status = find(&scene, scene.leader)->status;
    assert_has(fixture_await_answer(f, scene.client, number),
               "status=>running");
    return status;
}

static void the_leader_answers_before_the_commit(void **state)
{
    assert_int_equal(status_at_answer(*state, SERVER), SANDBOX_STARTING);
}

static void other_sandboxes_wait_for_the_log(void **state)
{
    assert_int_equal(status_at_answer(*state, "{m, f, []}"), SANDBOX_RUNNING);
}

/* Returns how many calls are held, and keeps their time from running out. */
static size_t keep_held(const struct scene *scene)
{
    size_t count = 0;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        LIST_FOREACH (item, &node_of(scene, i)->calls->held) {
            LIST_ENTRY(item, struct request, queue)->held_ticks = 0;
            count++;
        }
    }
    return count;
}

static void a_read_waits_for_the_start_but_not_for_ever(void **state)
{
    struct scene scene = given_cluster(*state);
    uint32_t number;

    (void)ensure_it(&scene, scene.worker, SERVER);
    assert_has(ask(scene.f, scene.client, "quorate", "sandbox",
                   "[\"m/1\", #{timeout => 600000}]"),
               "status=>starting");
    number = remote_ask(scene.client, "quorate", "sandbox",
                        "[\"m/1\", #{timeout => 600000}]");
    await(scene.f, keep_held(&scene) == 1);
    report_start(&scene);
    await(scene.f, keep_held(&scene) == 0);
    assert_has(fixture_await_answer(scene.f, scene.client, number),
               "status=>running");
}

/* Returns once STARTED waits at the leader, and for longer than any test. Any
 * other command would take it along, so the cluster has to be complete. */
static void given_waiting_start(const struct scene *scene)
{
    struct node *leader = node_of(scene, scene->leader);

    await(scene->f, leader->machine.outgoing.has_grown &&
                        leader->machine.directory.count == FIXTURE_MEMBERS);
    leader->consensus->frequent_until_ms = UINT64_MAX;
    (void)ensure_it(scene, scene->client, SERVER);
    await(scene->f, has_waiters(scene));
    report_start(scene);
    await(scene->f, !has_waiters(scene));
    leader->consensus->batch_due_ms = UINT64_MAX;
    assert_true(consensus_batch_waits(leader));
}

static void a_rare_start_does_not_wait(void **state)
{
    struct scene scene = given_cluster(*state);

    (void)ensure_it(&scene, scene.client, SERVER);
    await(scene.f, has_waiters(&scene));
    report_start(&scene);
    await(scene.f, !has_waiters(&scene));
    assert_false(consensus_batch_waits(node_of(&scene, scene.leader)));
}

static void the_start_waits_for_a_while(void **state)
{
    struct scene scene = given_cluster(*state);
    struct node *leader = node_of(&scene, scene.leader);
    uint64_t index;

    given_waiting_start(&scene);
    index = leader->consensus->proposed_index;
    fixture_turn(scene.f);
    assert_int_equal(leader->consensus->proposed_index, index);

    leader->consensus->batch_due_ms = leader->now_ms + 1;
    assert_true(consensus_deadline_ms(leader) <= leader->now_ms + 1);
    await(scene.f, find(&scene, scene.third)->status == SANDBOX_RUNNING);
}

static void the_start_shares_the_next_entry(void **state)
{
    struct scene scene = given_cluster(*state);
    const struct node *leader = node_of(&scene, scene.leader);
    uint64_t index;

    given_waiting_start(&scene);
    index = leader->consensus->proposed_index;
    (void)remote_ask(scene.client, "quorate", "create_sandbox",
                     "[\"other\", {m, f, []}, " PATIENT "]");
    await(scene.f, find(&scene, scene.leader)->status == SANDBOX_RUNNING);
    assert_non_null(
        registry_sandbox(&leader->machine.registry, bytes_of_string("other")));
    assert_int_equal(leader->consensus->proposed_index, index + 1);
}

static void a_read_at_a_follower_ends_the_wait(void **state)
{
    struct scene scene = given_cluster(*state);

    given_waiting_start(&scene);
    assert_has(ask(scene.f, scene.client, "quorate", "sandbox",
                   "[\"m/1\", #{timeout => 600000}]"),
               "status=>running");
}

static void a_late_caller_ends_the_wait(void **state)
{
    struct scene scene = given_cluster(*state);

    given_waiting_start(&scene);
    assert_has(ask(scene.f, scene.client, "quorate", "wake",
                   "[\"m/1\", #{timeout => 5000}]"),
               "status=>running");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_three, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(the_owners_member_answers_alone),
        TEST(the_leader_answers_before_the_commit),
        TEST(other_sandboxes_wait_for_the_log),
        TEST(a_read_waits_for_the_start_but_not_for_ever),
        TEST(a_rare_start_does_not_wait),
        TEST(the_start_waits_for_a_while),
        TEST(the_start_shares_the_next_entry),
        TEST(a_read_at_a_follower_ends_the_wait),
        TEST(a_late_caller_ends_the_wait),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
