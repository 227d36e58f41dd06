/* SPDX-License-Identifier: Apache-2.0
 * Sandboxes go to sleep, and wake for whoever calls them. */
#include "node/workers/internal.h"
#include "unit/node/fixture.h"

#include <stdlib.h>
#include <string.h>

#define NAME     "w@127.0.0.1"
#define SLEEPING "#{checkpoint => #{}}"

static struct sandbox *find(const struct fixture *f, const char *id)
{
    return registry_sandbox(&f->node->machine.registry, bytes_of_string(id));
}

/* "a" runs, and is to sleep; gives its epoch. */
static unsigned long long given_falling_asleep(struct fixture *f,
                                               struct remote **ret_worker)
{
    unsigned long long epoch;

    await(f, node_is_at_floor(f->node));
    *ret_worker = fixture_worker(f, 0, NAME, "[]");
    epoch = number_of(worker_create(f, *ret_worker, "a", SLEEPING), "epoch");
    assert_string_equal(ask(f, *ret_worker, "quorate", "sleep", "[\"a\"]"),
                        "ok");
    await(f, remote_heard(*ret_worker, "stop") != NULL);
    assert_has(remote_heard(*ret_worker, "stop"), "sleeps=>true");
    return epoch;
}

static void it_wakes_once_for_two(void **state)
{
    struct fixture *f = *state;
    struct remote *worker;
    unsigned long long epoch = given_falling_asleep(f, &worker);
    uint32_t numbers[2];

    remote_tell(worker, "quorate", "handed_over", "{\"a\", %llu, shutdown}",
                epoch);
    await(f, find(f, "a")->status == SANDBOX_SLEEPING);
    assert_has(ask(f, worker, "quorate", "sandbox", "[\"a\"]"),
               "status=>sleeping,worker=>undefined,pid=>undefined");
    numbers[0] = remote_ask(worker, "quorate", "wake", "[\"a\"]");
    numbers[1] =
        remote_ask(worker, "quorate", "ensure_sandbox", "[\"a\", {m, f, []}]");
    await(f, remote_count(worker, "start") == 2);
    epoch = number_of(remote_heard(worker, "start"), "epoch");
    remote_tell(worker, "quorate", "started", "{\"a\", %llu, @}", epoch);
    for (size_t i = 0; i < 2; i++) {
        assert_has(fixture_await_answer(f, worker, numbers[i]),
                   "status=>running");
    }
    assert_int_equal(remote_count(worker, "start"), 2);
}

/* Its copy needs it to run, so the next order is about that alone. */
static void a_copy_keeps_it_awake(void **state)
{
    struct fixture *f = *state;
    struct remote *worker;
    unsigned long long epoch = given_falling_asleep(f, &worker);
    const char *kept = ask(f, worker, "conflict_resolver", "keep_copy",
                           "[\"a\", 1, lost, about]");

    assert_has(kept, "{ok,");
    (void)remote_ask(worker, "conflict_resolver", "restore_copy",
                     "[\"a\", %llu]",
                     strtoull(kept + strlen("{ok,"), NULL, 10));
    await(f, remote_count(worker, "stop") == 2);
    assert_has(remote_heard(worker, "stop"), "reason=>restore,cluster=>");
    remote_tell(worker, "quorate", "handed_over", "{\"a\", %llu, shutdown}",
                epoch);
    await(f, remote_count(worker, "start") == 2);
    assert_has(remote_heard(worker, "start"), "take}");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(it_wakes_once_for_two),
        TEST(a_copy_keeps_it_awake),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
