/* SPDX-License-Identifier: Apache-2.0
 * What an agent is told with a renewal of names that were freed. */
#include "node/workers/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NAME  "w@127.0.0.1"
#define OTHER "v@127.0.0.1"

static uint64_t lease_of(const struct remote *worker)
{
    return number_of(remote_heard(worker, "attached"), "lease");
}

/* Gives the answer to a keep-alive with these further pairs. */
static const char *renewed(struct fixture *f, struct remote *worker,
                           const char *more)
{
    static uint64_t clock = 100000;

    remote_forget(worker);
    clock++;
    remote_tell(worker, "quorate", "keepalive",
                "#{incarnation => \"%s\", clock => %llu, load => #{}%s}",
                WORKER_RUN, (unsigned long long)clock, more);
    await(f, remote_heard(worker, "renewed") != NULL &&
                 number_of(remote_heard(worker, "renewed"), "clock") == clock);
    return remote_heard(worker, "renewed");
}

static const char *renewed_after(struct fixture *f, struct remote *worker,
                                 uint64_t index)
{
    char more[64];

    (void)snprintf(more, sizeof(more), ", names => %llu",
                   (unsigned long long)index);
    return renewed(f, worker, more);
}

/* Until where it was told. */
static uint64_t index_told(const struct remote *worker)
{
    const char *names = strstr(remote_heard(worker, "renewed"), "names=>{");

    assert_non_null(names);
    return strtoull(names + strlen("names=>{"), NULL, 10);
}

static void register_and_free(struct fixture *f, struct remote *worker,
                              const char *name)
{
    assert_has(
        ask(f, worker, "consistency_manager", "register", "[%s, @, #{}]", name),
        "{ok,");
    assert_has(
        ask(f, worker, "consistency_manager", "unregister", "[%s, @]", name),
        "ok");
}

static void who_asks_is_told_what_was_freed_since(void **state)
{
    struct fixture *f = *state;
    struct remote *one = fixture_worker(f, 0, NAME, "[]");
    struct remote *two = fixture_worker(f, 1, OTHER, "[]");
    uint64_t lease = lease_of(one);
    uint64_t index;

    assert_has(renewed_after(f, one, lease), "names=>{");
    assert_has(remote_heard(one, "renewed"), "[]}");
    register_and_free(f, two, "first");
    assert_has(renewed_after(f, one, lease), "first");
    index = index_told(one);
    assert_true(index > lease);
    register_and_free(f, two, "second");
    assert_has(renewed_after(f, one, index), "second");
    assert_null(strstr(remote_heard(one, "renewed"), "first"));
}

static void who_does_not_ask_is_told_nothing(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");

    register_and_free(f, worker, "freed");
    assert_null(strstr(renewed(f, worker, ""), "names"));
}

static void what_is_not_known_is_all(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");

    assert_has(renewed_after(f, worker, 0), ",all}");
}

static bool is_held(const struct fixture *f)
{
    return registry_name(&f->node->machine.registry,
                         bytes_of("w\004held", 6)) != NULL;
}

/* Its names are freed with it, and are not told one by one. */
static void the_end_of_a_lease_is_told(void **state)
{
    struct fixture *f = *state;
    struct remote *one = fixture_worker(f, 0, NAME, "[]");
    struct remote *two = fixture_worker(f, 1, OTHER, "[]");
    uint64_t lease = lease_of(one);

    assert_has(ask(f, two, "consistency_manager", "register", "[held, @, #{}]"),
               "{ok,");
    assert_true(is_held(f));
    remote_tell(two, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, !is_held(f));
    assert_has(renewed_after(f, one, lease), OTHER);
    assert_null(strstr(remote_heard(one, "renewed"), "held"));
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(who_asks_is_told_what_was_freed_since),
        TEST(who_does_not_ask_is_told_nothing),
        TEST(what_is_not_known_is_all),
        TEST(the_end_of_a_lease_is_told),
    };

    return cmocka_run_group_tests_name("node/workers/name_updates", tests, NULL,
                                       NULL);
}
