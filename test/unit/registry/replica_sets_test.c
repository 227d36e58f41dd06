/* SPDX-License-Identifier: Apache-2.0
 * Who stores how many states, and how a state gets another replica set. */
#include "base/mem.h"
#include "lib/test.h"
#include "registry/conflict_copies.h"
#include "registry/replica_sets.h"
#include "registry/tables.h"
#include "unit/registry/fixture.h"

static struct worker *given_worker(struct registry *registry)
{
    struct worker *worker = NULL;

    assert_ok(registry_add_worker(registry, bytes_of_string("w"), &worker));
    worker->lease = 1;
    worker->renewed_index = 1;
    return worker;
}

static int add(struct registry *registry, struct worker *worker, const char *id,
               const uint64_t *replicas, uint8_t count)
{
    const struct sandbox values = {.id = bytes_of_string(id),
                                   .created_epoch = 1,
                                   .epoch = 1,
                                   .replicas = replicas,
                                   .replica_count = count};
    struct sandbox *sandbox;

    return registry_add_sandbox(registry, &values, worker, &sandbox);
}

static void states_are_counted_by_member(void **state)
{
    static const uint64_t three[] = {7, 8, 9};
    static const uint64_t one[] = {9};
    struct registry *registry = *state;
    struct worker *worker = given_worker(registry);
    struct copy values = {.number = 5,
                          .how = COPY_TAKE,
                          .replica_count = 1,
                          .replicas = {6},
                          .id = bytes_of_string("a")};
    struct sandbox *sandbox;
    struct copy *copy;

    assert_int_equal(registry_states_at(registry, 7), 0);
    assert_ok(add(registry, worker, "a", three, 3));
    assert_ok(add(registry, worker, "b", one, 1));
    assert_ok(registry_add_copy(registry, &values, &copy));
    assert_int_equal(registry_states_at(registry, 6), 1);
    assert_int_equal(registry_states_at(registry, 7), 1);
    assert_int_equal(registry_states_at(registry, 9), 2);
    registry_take_copy(registry, copy);
    registry_free_copy(copy);
    assert_int_equal(registry_states_at(registry, 6), 0);
    sandbox = registry_sandbox(registry, bytes_of_string("a"));
    assert_ok(registry_lone_replica_set(registry, sandbox->id, 9, 10));
    assert_int_equal(registry_states_at(registry, 7), 0);
    assert_int_equal(registry_states_at(registry, 9), 1);
    assert_int_equal(registry_states_at(registry, 10), 1);
    registry_check(registry);
    registry_take_sandbox(registry, sandbox);
    registry_free_sandbox(sandbox);
    assert_int_equal(registry_states_at(registry, 10), 0);
}

static void without_memory_nothing_is_counted(void **state)
{
    static const uint64_t three[] = {7, 8, 9};
    struct registry *registry = *state;
    struct worker *worker = given_worker(registry);
    int rv = ERR_NOMEM;

    for (uint64_t left = 0; rv != 0; left++) {
        mem_fail_after(left);
        rv = add(registry, worker, "a", three, 3);
        mem_fail_after(UINT64_MAX);
        registry_check(registry);
        assert_int_equal(registry_states_at(registry, 8), rv == 0);
    }
}

static void assert_replica_set(const struct registry *registry,
                               struct bytes key, uint64_t number,
                               uint64_t first, uint8_t count)
{
    struct replica_set replica_set;

    registry_check(registry);
    assert_true(registry_find_replica_set(registry, key, &replica_set));
    assert_int_equal(replica_set.number, number);
    assert_int_equal(replica_set.count, count);
    assert_int_equal(replica_set.replicas[0], first);
    assert_int_equal(replica_set.replicas[count - 1], first + count - 1);
}

/* More of them than there were, as many, fewer. */
static void replica_sets_of_any_size_follow_each_other(void **state)
{
    static const uint64_t seven[] = {10, 11, 12, 13, 14, 15, 16};
    struct registry *registry = *state;
    struct worker *worker = given_worker(registry);
    struct copy values = {.number = 1,
                          .how = COPY_TAKE,
                          .replica_count = 1,
                          .replicas = {10},
                          .id = bytes_of_string("a")};
    uint8_t copy_key[REGISTRY_COPY_KEY_SIZE];
    const struct bytes keys[] = {bytes_of_string("a"),
                                 bytes_of(copy_key, sizeof(copy_key))};
    struct sandbox *sandbox;
    struct copy *copy;
    uint64_t number = 1;

    registry_copy_key(1, copy_key);
    assert_ok(add(registry, worker, "a", seven, 1));
    assert_ok(registry_add_copy(registry, &values, &copy));
    for (size_t i = 0; i < 2; i++) {
        static const uint8_t counts[] = {1, 3, 3, 7, 2, 1, 1, 4};

        for (size_t j = 1; j < sizeof(counts); j++) {
            const uint64_t *next = &seven[j % 3];

            /* One that is overtaken, then one that is not. */
            assert_ok(
                registry_begin_move(registry, keys[i], ++number, seven, 7));
            assert_int_equal(registry->replica_sets.moving, i + 1);
            registry_check(registry);
            next = counts[j] > 4 ? seven : next;
            assert_ok(registry_begin_move(registry, keys[i], ++number, next,
                                          counts[j]));
            registry_end_move(registry, keys[i]);
            assert_replica_set(registry, keys[i], number, next[0], counts[j]);
        }
        /* What is removed while it moves leaves nothing behind. */
        assert_ok(registry_begin_move(registry, keys[i], ++number, seven, 7));
    }
    sandbox = registry_sandbox(registry, keys[0]);
    registry_take_sandbox(registry, sandbox);
    registry_free_sandbox(sandbox);
    registry_take_copy(registry, copy);
    registry_free_copy(copy);
    assert_int_equal(registry->replica_sets.count, 0);
    assert_int_equal(registry->replica_sets.moving, 0);
}

static void replicas_wanted_are_read_from_the_options(void **state)
{
    static const struct {
        const char *options; /* a raw map */
        size_t size;
        uint8_t wanted;
    } rows[] = {
        {"", 0, 3},
        {"t\0\0\0\1w\2rfa\5", 11, 5},
        {"t\0\0\0\1w\2rfa\0", 11, 3},
        {"t\0\0\0\1w\2rfa\10", 11, 3},
        {"t\0\0\0\2w\4modew\6strongw\2rfa\1", 25, 1},
        {"t\0\0\0\2w\4modew\6strong", 19, 3}, /* cut */
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct bytes options = bytes_of(rows[i].options, rows[i].size);

        if (registry_wanted_replicas(options) != rows[i].wanted) {
            fail_msg("row %zu", i);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(states_are_counted_by_member, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(without_memory_nothing_is_counted,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            replica_sets_of_any_size_follow_each_other, set_up, tear_down),
        cmocka_unit_test(replicas_wanted_are_read_from_the_options),
    };

    return cmocka_run_group_tests_name("homes", tests, NULL, NULL);
}
