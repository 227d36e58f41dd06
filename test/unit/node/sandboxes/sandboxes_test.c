/* SPDX-License-Identifier: Apache-2.0
 * Creating and stopping, as callers see it: each is told when it is so. */
#include "node/sandboxes/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

enum { SOON_MS = 60, TEXT_SIZE = 512 };

static const struct sandbox *find(const struct fixture *f, const char *id)
{
    return registry_sandbox(&f->node->machine.registry, bytes_of_string(id));
}

static uint32_t create(struct remote *caller, const char *function,
                       const char *id)
{
    return remote_ask(caller, "quorate", function,
                      "[\"%s\", {m, start_link, []}]", id);
}

/* It has done what it was told last. */
static void report(struct remote *worker, const char *order, const char *word,
                   const char *id, const char *term)
{
    remote_tell(
        worker, "quorate", word, "{\"%s\", %llu, %s}", id,
        (unsigned long long)number_of(remote_heard(worker, order), "epoch"),
        term);
}

static void all_who_want_it_are_told_when_it_runs(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    uint32_t first = create(worker, "create_sandbox", "a");
    uint32_t again;
    uint32_t same;

    await(f, remote_heard(worker, "start") != NULL);
    again = create(worker, "create_sandbox", "a");
    same = create(worker, "ensure_sandbox", "a");
    assert_has(fixture_await_answer(f, worker, again),
               "{error,{already_exists,");
    fixture_pass(f, SOON_MS);
    assert_null(remote_answer(worker, first));
    assert_null(remote_answer(worker, same));
    report(worker, "start", "started", "a", "@");
    assert_has(fixture_await_answer(f, worker, first), "{ok,");
    assert_string_equal(fixture_await_answer(f, worker, same),
                        remote_answer(worker, first));
    assert_has(remote_answer(worker, same), "status=>running");
    /* There may be a million that just run. */
    assert_null(find(f, "a")->user_data);
}

static void who_waits_stays_with_it_elsewhere(void **state)
{
    struct fixture *f = *state;
    struct remote *one = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    struct remote *caller = fixture_connect(f, 1, "c@127.0.0.1", 0);
    uint32_t number = create(caller, "create_sandbox", "a");
    struct remote *two;

    await(f, remote_heard(one, "start") != NULL);
    two = fixture_worker(f, 2, "b@127.0.0.1", "[]");
    remote_tell(one, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, remote_heard(two, "start") != NULL);
    assert_null(remote_answer(caller, number));
    /* What the one before says of it counts no more. */
    report(one, "start", "started", "a", "@");
    fixture_pass(f, SOON_MS);
    assert_null(remote_answer(caller, number));
    report(two, "start", "started", "a", "@");
    assert_has(fixture_await_answer(f, caller, number), "worker=>b@127.0.0.1");
}

static void without_a_worker_there_is_no_room(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);

    assert_string_equal(
        fixture_await_answer(f, caller, create(caller, "create_sandbox", "a")),
        "{error,no_capacity}");
    assert_string_equal(ask(f, caller, "quorate", "stop_sandbox", "[\"a\"]"),
                        "{error,not_found}");
}

static void a_stop_is_told_when_it_has_ended(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    uint32_t creation = create(worker, "create_sandbox", "a");
    uint32_t stop;
    uint32_t more;

    await(f, remote_heard(worker, "start") != NULL);
    stop = remote_ask(worker, "quorate", "stop_sandbox", "[\"a\"]");
    more = remote_ask(worker, "quorate", "stop_sandbox", "[\"a\"]");
    await(f, remote_heard(worker, "stop") != NULL);
    fixture_pass(f, SOON_MS);
    assert_null(remote_answer(worker, stop));
    report(worker, "stop", "stopped", "a", "normal");
    assert_string_equal(fixture_await_answer(f, worker, stop), "ok");
    assert_string_equal(fixture_await_answer(f, worker, more), "ok");
    assert_has(fixture_await_answer(f, worker, creation), "{error,");
    assert_null(find(f, "a"));
}

/* With a new state nobody can tell what became of the sandbox. */
static void another_state_ends_the_waiting(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    uint32_t number = create(worker, "create_sandbox", "a");

    await(f, remote_heard(worker, "start") != NULL);
    parts_state_leaves(f->node);
    assert_string_equal(fixture_await_answer(f, worker, number),
                        "{error,timeout}");
    report(worker, "start", "started", "a", "@");
    await(f, find(f, "a")->status == SANDBOX_RUNNING);
    assert_int_equal(remote_count_answers(worker, number), 1);
}

static void lists_are_in_order_and_go_on(void **state)
{
    static const char *const ids[] = {"c", "a", "d", "b"};
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    const char *text;

    for (size_t i = 0; i < 4; i++) {
        (void)worker_create(f, worker, ids[i], "#{}");
    }
    text = ask(f, worker, "quorate", "sandboxes", "[#{limit => 2}]");
    assert_true(strstr(text, "id=>\"a\"") < strstr(text, "id=>\"b\""));
    assert_null(strstr(text, "id=>\"c\""));
    text = ask(f, worker, "quorate", "sandboxes", "[#{'after' => \"b\"}]");
    assert_null(strstr(text, "id=>\"b\""));
    assert_true(strstr(text, "id=>\"c\"") < strstr(text, "id=>\"d\""));
    assert_string_equal(
        ask(f, worker, "quorate", "sandboxes", "[#{worker => 'x@127.0.0.1'}]"),
        "[]");
}

/* The second worker's sandbox is behind more sandboxes than a page skips. */
static void lists_seek_to_a_prefix_or_a_worker(void **state)
{
    struct fixture *f = *state;
    struct remote *one;
    struct remote *two;
    const char *text;
    char id[8];

    fixture_keep_leases(f);
    one = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    for (unsigned i = 10; i < 30; i++) {
        (void)snprintf(id, sizeof(id), "k/%u", i);
        (void)worker_create(f, one, id, "#{}");
    }
    (void)worker_create(f, one, "k/2", "#{}");
    two = fixture_worker(f, 1, "b@127.0.0.1", "[]");
    (void)worker_create(f, two, "z", "#{}");
    text = ask(f, one, "quorate", "sandboxes",
               "[#{prefix => \"k/2\", 'after' => \"a\", limit => 1}]");
    assert_has(text, "id=>\"k/2\"");
    text = ask(f, one, "quorate", "sandboxes",
               "[#{prefix => \"k/2\", 'after' => \"k/28\"}]");
    assert_has(text, "id=>\"k/29\"");
    assert_null(strstr(text, "k/28"));
    assert_null(strstr(text, "id=>\"z\""));
    assert_has(ask(f, one, "quorate", "sandboxes",
                   "[#{worker => 'b@127.0.0.1', limit => 1}]"),
               "id=>\"z\"");
    text = ask(f, one, "quorate", "sandboxes",
               "[#{worker => 'a@127.0.0.1', 'after' => \"k/28\"}]");
    assert_has(text, "id=>\"k/29\"");
    assert_null(strstr(text, "id=>\"z\""));
}

static void a_name_has_one_bearer(void **state)
{
    struct fixture *f = *state;
    struct remote *one = fixture_worker(f, 0, "a@127.0.0.1", "[]");
    struct remote *two = fixture_worker(f, 1, "b@127.0.0.1", "[]");
    struct remote *other = fixture_connect(f, 2, "x@127.0.0.1", 0);

    assert_has(ask(f, one, "consistency_manager", "register", "[n, @, 1]"),
               "{ok,");
    assert_has(ask(f, two, "consistency_manager", "register", "[n, @, 2]"),
               "<a@127.0.0.1>");
    assert_string_equal(
        ask(f, other, "consistency_manager", "register", "[m, @, 1]"),
        "{error,{badarg,not_a_worker}}");
    assert_string_equal(
        ask(f, two, "consistency_manager", "unregister", "[n, @]"),
        "{error,not_found}");
    assert_string_equal(
        ask(f, one, "consistency_manager", "unregister", "[n, @]"), "ok");
    assert_string_equal(ask(f, one, "consistency_manager", "whereis", "[n]"),
                        "{error,not_found}");
}

/* --- Functions that run once there is a quorum ---------------------------- */

static void a_function_runs_where_it_is_asked_for(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);

    assert_has(ask(f, caller, "quorum_manager", "execute_with_quorum",
                   "[{m, f, [1, two]}]"),
               "{ok,[1,two],");
    assert_string_equal(ask(f, caller, "quorum_manager", "execute_with_quorum",
                            "[{m, f, []}, #{node => 'x@127.0.0.1'}]"),
                        "{error,{not_connected,x@127.0.0.1}}");
    assert_int_equal(f->node->sandboxes->executions.count, 0);
}

static bool is_filling(struct fixture *f, struct remote *caller)
{
    return strstr(
               ask(f, caller, "health_checker", "perform_health_check", "[]"),
               "sandboxes_filling") != NULL;
}

static void a_full_registry_warns_and_then_refuses(void **state)
{
    static const char *const ids[] = {"a", "b", "c", "d", "e"};
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    struct map *sandboxes = &f->node->machine.registry.sandboxes;

    assert_int_equal(sandboxes->count_max, REGISTRY_SANDBOXES_MAX);
    sandboxes->count_max = 5;
    for (size_t i = 0; i < 5; i++) {
        assert_has(worker_create(f, worker, ids[i], "#{}"), "{ok,");
        assert_int_equal(is_filling(f, worker), i + 1 >= 4);
    }
    assert_string_equal(
        fixture_await_answer(f, worker, create(worker, "create_sandbox", "f")),
        "{error,too_many_sandboxes}");
    assert_string_equal(
        fixture_await_answer(f, worker, create(worker, "ensure_sandbox", "f")),
        "{error,too_many_sandboxes}");
    assert_null(find(f, "f"));
    assert_has(
        fixture_await_answer(f, worker, create(worker, "ensure_sandbox", "a")),
        "{ok,");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(all_who_want_it_are_told_when_it_runs),
        TEST(who_waits_stays_with_it_elsewhere),
        TEST(without_a_worker_there_is_no_room),
        TEST(a_stop_is_told_when_it_has_ended),
        TEST(another_state_ends_the_waiting),
        TEST(lists_are_in_order_and_go_on),
        TEST(lists_seek_to_a_prefix_or_a_worker),
        TEST(a_full_registry_warns_and_then_refuses),
        TEST(a_name_has_one_bearer),
        TEST(a_function_runs_where_it_is_asked_for),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
