/* SPDX-License-Identifier: Apache-2.0
 * Copies of duplicates: kept, looked at, put back, thrown away. */
#include "node/workers/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NAME "w@127.0.0.1"

static size_t count_copies(const struct fixture *f)
{
    return f->node->machine.registry.copy_count;
}

/* The worker has a sandbox, and ran it under an older epoch, too; gives the
 * number of the copy. */
static unsigned long long keep(struct fixture *f, struct remote *worker)
{
    const char *text;

    text = ask(f, worker, "conflict_resolver", "keep_copy",
               "[\"a\", 1, lost, about]");
    assert_has(text, "{ok,");
    return strtoull(text + strlen("{ok,"), NULL, 10);
}

static void a_copy_is_kept_with_its_state(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    unsigned long long copy;

    (void)worker_create(f, worker, "a", "#{}");
    copy = keep(f, worker);
    assert_int_equal(count_copies(f), 1);
    assert_has(
        ask(f, worker, "conflict_resolver", "copy", "[\"a\", %llu]", copy),
        "{ok,lost,");
    assert_has(ask(f, worker, "conflict_resolver", "conflicts", "[]"),
               "id=>\"a\"");
    assert_string_equal(
        ask(f, worker, "conflict_resolver", "copies", "[\"b\"]"), "[]");
    assert_string_equal(
        ask(f, worker, "conflict_resolver", "copy", "[\"b\", %llu]", copy),
        "{error,not_found}");
}

static void nobody_ran_what_was_never_granted(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    unsigned long long epoch =
        number_of(worker_create(f, worker, "a", "#{}"), "epoch");
    char expected[64];

    (void)snprintf(expected, sizeof(expected), "{error,{stale_epoch,%llu}}",
                   epoch);
    assert_string_equal(ask(f, worker, "conflict_resolver", "keep_copy",
                            "[\"a\", %llu, mine, about]", epoch + 1),
                        expected);
    assert_string_equal(ask(f, worker, "conflict_resolver", "keep_copy",
                            "[\"b\", 1, mine, about]"),
                        "{error,not_found}");
    assert_int_equal(count_copies(f), 0);
}

static void a_copy_that_is_thrown_away_is_gone(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    unsigned long long copy;

    (void)worker_create(f, worker, "a", "#{}");
    copy = keep(f, worker);
    assert_string_equal(ask(f, worker, "conflict_resolver", "discard_copy",
                            "[\"a\", %llu]", copy),
                        "ok");
    assert_int_equal(count_copies(f), 0);
    assert_string_equal(
        ask(f, worker, "conflict_resolver", "copy", "[\"a\", %llu]", copy),
        "{error,not_found}");
}

/* The owner ends, and begins again with it; the caller is told then. */
static void the_sandbox_begins_anew_with_its_copy(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    unsigned long long epoch =
        number_of(worker_create(f, worker, "a", "#{}"), "epoch");
    unsigned long long copy = keep(f, worker);
    uint32_t number = remote_ask(worker, "conflict_resolver", "restore_copy",
                                 "[\"a\", %llu]", copy);

    await(f, remote_heard(worker, "stop") != NULL);
    assert_has(remote_heard(worker, "stop"), "reason=>restore");
    assert_null(remote_answer(worker, number));
    remote_tell(worker, "quorate", "handed_over", "{\"a\", %llu, shutdown}",
                epoch);
    await(f, remote_count(worker, "start") == 2);
    assert_has(remote_heard(worker, "start"), "take}");
    epoch = number_of(remote_heard(worker, "start"), "epoch");
    assert_has(ask(f, worker, "conflict_resolver", "restored",
                   "[\"a\", %llu, %llu, taken]", epoch, copy),
               "ok");
    remote_tell(worker, "quorate", "started", "{\"a\", %llu, @}", epoch);
    assert_has(fixture_await_answer(f, worker, number), "{ok,");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_copy_is_kept_with_its_state),
        TEST(nobody_ran_what_was_never_granted),
        TEST(a_copy_that_is_thrown_away_is_gone),
        TEST(the_sandbox_begins_anew_with_its_copy),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
