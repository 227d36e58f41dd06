/* SPDX-License-Identifier: Apache-2.0
 * The copy that keeps the state which a restore replaces, when the leader stops
 * in the middle, and when the same copy is restored again. */
#include "registry/conflict_copies.h"
#include "unit/node/fixture.h"

#include <inttypes.h>

static const struct registry *registry_of(const struct fixture *f)
{
    return &f->node->machine.registry;
}

static struct remote *connect_caller(struct fixture *f)
{
    return fixture_connect(f, 0, "c@127.0.0.1", 0);
}

static uint64_t newest_copy(const struct fixture *f)
{
    return LIST_ENTRY(registry_of(f)->copies.prev, struct copy, link)->number;
}

static void write_state(struct fixture *f, struct remote *caller,
                        const char *atom)
{
    assert_has(ask(f, caller, "state_replicator", "replicate_state",
                   "[\"a\", %s]", atom),
               "ok");
}

/* Gives the id the state `old`, and returns a copy with the state `new`. */
static uint64_t prepare(struct fixture *f, struct remote *caller)
{
    write_state(f, caller, "old");
    assert_has(ask(f, caller, "conflict_resolver", "keep_copy",
                   "[\"a\", 1, new, #{}]"),
               "{ok,");
    return newest_copy(f);
}

static void begin_restore(struct remote *caller, uint64_t copy)
{
    (void)remote_ask(caller, "conflict_resolver", "restore_copy",
                     "[\"a\", %" PRIu64 "]", copy);
}

static void await_copies(struct fixture *f, size_t count)
{
    await(f, registry_of(f)->copy_count == count);
}

static void await_end(struct fixture *f)
{
    await(f, registry_of(f)->copies_restoring.count == 0);
}

static const char *newest_state(struct fixture *f, struct remote *caller)
{
    return ask(f, caller, "conflict_resolver", "copy", "[\"a\", %" PRIu64 "]",
               newest_copy(f));
}

static void the_next_leader_fills_the_same_copy(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = connect_caller(f);

    begin_restore(caller, prepare(f, caller));
    await_copies(f, 2);
    fixture_stop(f, 0);
    fixture_start(f, 0);
    caller = connect_caller(f);
    await(f, registry_of(f)->copy_count >= 2);
    await_end(f);
    assert_int_equal(registry_of(f)->copy_count, 2);
    assert_has(newest_state(f, caller), "{ok,old,");
}

static void each_restore_has_its_own_copy(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = connect_caller(f);
    uint64_t copy = prepare(f, caller);

    begin_restore(caller, copy);
    await_copies(f, 2);
    await_end(f);
    write_state(f, caller, "later");
    begin_restore(caller, copy);
    await_copies(f, 3);
    await_end(f);
    assert_has(newest_state(f, caller), "{ok,later,");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(the_next_leader_fills_the_same_copy),
        TEST(each_restore_has_its_own_copy),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
