/* SPDX-License-Identifier: Apache-2.0
 * What is known of the names that were freed last. */
#include "base/mem.h"
#include "lib/test.h"
#include "registry/freed_names.h"

#include <stdlib.h>

static int set_up(void **state)
{
    *state = calloc(1, sizeof(struct freed_names));
    assert_non_null(*state);
    return 0;
}

static int tear_down(void **state)
{
    mem_fail_after(UINT64_MAX);
    freed_names_close(*state);
    free(*state);
    return 0;
}

static void add(struct freed_names *freed, uint64_t index, const char *name)
{
    freed_names_add(freed, index, index - 1, bytes_of_string(name));
}

static void assert_count(const struct freed_names *freed, uint64_t index,
                         uint32_t expected)
{
    uint32_t count;

    assert_true(freed_names_after(freed, index, &count));
    assert_int_equal(count, expected);
}

static void assert_unknown(const struct freed_names *freed, uint64_t index)
{
    uint32_t count;

    assert_false(freed_names_after(freed, index, &count));
}

static void nothing_is_known_before_the_first_entry(void **state)
{
    struct freed_names *freed = *state;

    assert_unknown(freed, 0);
    assert_unknown(freed, 100);
    freed_names_reach(freed, 10);
    freed_names_reach(freed, 11);
    assert_unknown(freed, 9);
    assert_count(freed, 10, 0);
    assert_count(freed, 100, 0);
}

static void later_ones_are_told_the_newest_first(void **state)
{
    struct freed_names *freed = *state;

    freed_names_reach(freed, 5);
    add(freed, 10, "a");
    add(freed, 10, "b");
    add(freed, 12, "c");
    assert_count(freed, 5, 3);
    assert_count(freed, 9, 3);
    assert_count(freed, 10, 1);
    assert_count(freed, 11, 1);
    assert_count(freed, 12, 0);
    assert_true(bytes_is(freed_names_at(freed, 0)->name, "c"));
    assert_true(bytes_is(freed_names_at(freed, 2)->name, "a"));
    assert_int_equal(freed_names_at(freed, 2)->epoch, 9);
}

static void the_oldest_are_forgotten(void **state)
{
    struct freed_names *freed = *state;

    for (uint64_t i = 1; i <= FREED_NAMES_MAX + 100; i++) {
        add(freed, i, "n");
    }
    assert_unknown(freed, 99);
    assert_count(freed, 100, FREED_NAMES_MAX);
    assert_count(freed, FREED_NAMES_MAX + 99, 1);
    assert_int_equal(freed_names_at(freed, FREED_NAMES_MAX - 1)->index, 101);
}

/* Of the same entry some may be gone, and some may not. */
static void an_entry_is_known_completely_or_not(void **state)
{
    struct freed_names *freed = *state;

    for (uint64_t i = 0; i <= FREED_NAMES_MAX; i++) {
        add(freed, 7, "n");
    }
    assert_unknown(freed, 6);
    assert_count(freed, 7, 0);
}

static void too_many_bytes_are_not_told_at_once(void **state)
{
    static const char name[251];
    struct freed_names *freed = *state;
    uint64_t last = FREED_NAMES_SIZE_MAX / sizeof(name) + 1;

    freed_names_reach(freed, 1);
    for (uint64_t i = 1; i <= last; i++) {
        freed_names_add(freed, 1 + i, i, bytes_of(name, sizeof(name)));
    }
    assert_unknown(freed, 1);
    assert_count(freed, 2, (uint32_t)last - 1);
}

static void without_memory_nothing_is_missing_unnoticed(void **state)
{
    for (uint64_t successes = 0; successes < 2; successes++) {
        struct freed_names *freed = *state;

        freed_names_close(freed);
        freed_names_reach(freed, 1);
        mem_fail_after(successes);
        add(freed, 5, "lost");
        mem_fail_after(UINT64_MAX);
        assert_unknown(freed, 4);
        assert_count(freed, 5, 0);
        add(freed, 6, "kept");
        assert_count(freed, 5, 1);
    }
}

static void another_state_begins_anew(void **state)
{
    struct freed_names *freed = *state;

    add(freed, 5, "a");
    freed_names_clear(freed);
    assert_unknown(freed, 5);
    freed_names_reach(freed, 900);
    assert_unknown(freed, 5);
    assert_count(freed, 900, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(nothing_is_known_before_the_first_entry),
        TEST(later_ones_are_told_the_newest_first),
        TEST(the_oldest_are_forgotten),
        TEST(an_entry_is_known_completely_or_not),
        TEST(too_many_bytes_are_not_told_at_once),
        TEST(without_memory_nothing_is_missing_unnoticed),
        TEST(another_state_begins_anew),
    };

    return cmocka_run_group_tests_name("freed_names", tests, NULL, NULL);
}
