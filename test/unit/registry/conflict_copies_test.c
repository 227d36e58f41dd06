/* SPDX-License-Identifier: Apache-2.0
 * Finding conflict copies, also among as many as a cluster may bring along. */
#include "base/mem.h"
#include "lib/test.h"
#include "registry/conflict_copies.h"
#include "registry/tables.h"
#include "unit/registry/fixture.h"

#include <stdio.h>
#include <time.h>

static struct sandbox *given_sandbox(struct registry *registry, unsigned number)
{
    char id[16];
    struct sandbox values = {.created_epoch = 1, .epoch = 1};
    struct sandbox *sandbox = NULL;

    (void)snprintf(id, sizeof(id), "s%u", number);
    values.id = bytes_of_string(id);
    assert_ok(registry_add_unplaced(registry, &values, &sandbox));
    return sandbox;
}

static int add_copy(struct registry *registry, const struct sandbox *sandbox,
                    uint64_t number, struct copy **ret_copy)
{
    const struct copy values = {.number = number,
                                .id = sandbox->id,
                                .kind = COPY_MOVES,
                                .how = COPY_TAKE,
                                .replica_count = 1,
                                .replicas = {9}};

    return registry_add_copy(registry, &values, ret_copy);
}

static void a_sandbox_restarts_with_the_copy_that_was_named_last(void **state)
{
    struct registry *registry = *state;
    struct sandbox *sandbox = given_sandbox(registry, 1);
    struct copy *first = NULL;
    struct copy *second = NULL;

    assert_ok(add_copy(registry, sandbox, 1, &first));
    assert_ok(add_copy(registry, sandbox, 2, &second));
    assert_null(registry_restoring(registry, sandbox));
    mem_fail_after(0); /* naming one can't fail */
    registry_restore_from(registry, sandbox, first, COPY_TAKE);
    registry_restore_from(registry, sandbox, second, COPY_RESOLVE);
    registry_take_copy(registry, first);
    registry_free_copy(first);
    assert_null(registry_copy(registry, 1));
    assert_ptr_equal(registry_restoring(registry, sandbox), second);
    registry_check(registry);
    registry_restore_from(registry, sandbox, NULL, COPY_TAKE);
    assert_null(registry_restoring(registry, sandbox));
    assert_ptr_equal(registry_copy(registry, 2), second);
}

static void a_copy_without_memory_leaves_nothing_behind(void **state)
{
    struct registry *registry = *state;
    struct sandbox *sandbox = given_sandbox(registry, 1);
    struct copy *copy = NULL;
    uint64_t allowed = 0;

    mem_fail_after(allowed);
    while (add_copy(registry, sandbox, 1, &copy) == ERR_NOMEM) {
        assert_null(registry_copy(registry, 1));
        registry_check_copies(registry);
        allowed++;
        mem_fail_after(allowed);
    }
    assert_true(allowed > 0);
    assert_ptr_equal(registry_copy(registry, 1), copy);
}

/* Searching the list would take a minute. */
static void copies_are_found_without_a_search(void **state)
{
    enum { LOOKS = 200 * 1000, SECONDS_MAX = 3 };
    struct registry *registry = *state;
    struct sandbox *sandbox = NULL;
    struct copy *copy = NULL;
    clock_t start;

    for (unsigned i = 1; i <= REGISTRY_COPIES_ALL_MAX; i++) {
        sandbox = given_sandbox(registry, i);
        assert_ok(add_copy(registry, sandbox, i, &copy));
        registry_restore_from(registry, sandbox, copy, COPY_TAKE);
    }
    start = clock();
    for (int i = 0; i < LOOKS; i++) {
        assert_ptr_equal(registry_restoring(registry, sandbox), copy);
        assert_ptr_equal(registry_copy(registry, REGISTRY_COPIES_ALL_MAX),
                         copy);
        if (i % 1000 == 0) {
            assert_true(clock() - start < SECONDS_MAX * CLOCKS_PER_SEC);
        }
    }
}

static void the_copy_of_a_revert_needs_no_decision(void **state)
{
    static const char about[] = "t\0\0\0\1w\6revertj"; /* #{revert => []} */
    struct registry *registry = *state;
    const struct sandbox *sandbox = given_sandbox(registry, 1);
    struct copy values = {.number = 1,
                          .id = sandbox->id,
                          .how = COPY_TAKE,
                          .replica_count = 1,
                          .replicas = {9}};
    struct copy *copy = NULL;

    assert_ok(registry_add_copy(registry, &values, &copy));
    assert_int_equal(registry_count_restore_copies(registry), 0);
    values.number = 2;
    values.about = bytes_of(about, sizeof(about) - 1);
    assert_ok(registry_add_copy(registry, &values, &copy));
    assert_int_equal(registry_count_restore_copies(registry), 1);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_sandbox_restarts_with_the_copy_that_was_named_last),
        TEST(a_copy_without_memory_leaves_nothing_behind),
        TEST(copies_are_found_without_a_search),
        TEST(the_copy_of_a_revert_needs_no_decision),
    };

    return cmocka_run_group_tests_name("registry/conflict_copies", tests, NULL,
                                       NULL);
}
