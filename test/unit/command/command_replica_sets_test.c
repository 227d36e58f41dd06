/* SPDX-License-Identifier: Apache-2.0
 * How the state of a sandbox gets other replicas, by the log. The sandbox x has
 * 7 and 8. */
#include "machine.h"
#include "registry/conflict_copies.h"

static struct command move_of(const char *id, uint64_t created_epoch,
                              uint64_t first)
{
    return (struct command){.type = COMMAND_MOVE,
                            .id = text(id),
                            .replica_set.created_epoch = created_epoch,
                            .replica_count = 3,
                            .replicas = {first, first + 1, first + 2}};
}

static struct command moved_of(const char *id, uint64_t replica_set)
{
    return (struct command){.type = COMMAND_MOVED,
                            .id = text(id),
                            .replica_set.number = replica_set};
}

/* Gives the creation epoch of x. */
static uint64_t given_x(struct fixture *f)
{
    uint64_t lease = given_worker(f, "w");

    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_3}));
    assert_ok(apply(f, claim_of("x", "w", lease)));
    buf_clear(&f->trace);
    return f->index;
}

static const struct sandbox *x_of(const struct fixture *f)
{
    return registry_sandbox(&f->machine.registry, text("x"));
}

static void old_replicas_are_in_force_until_the_next_have_it(void **state)
{
    struct fixture *f = *state;
    uint64_t created_epoch = given_x(f);
    uint64_t replica_set;

    assert_ok(apply(f, move_of("x", created_epoch, 8)));
    replica_set = f->index;
    assert_events(f, "moving x\n");
    assert_int_equal(x_of(f)->replica_set, 0);
    assert_int_equal(x_of(f)->replicas[0], 7);
    assert_int_equal(x_of(f)->next->number, replica_set);
    assert_err(apply(f, moved_of("x", replica_set + 1)), ERR_STALE_EPOCH);
    assert_ok(apply(f, moved_of("x", replica_set)));
    assert_events(f, "moved x -7\n");
    assert_int_equal(x_of(f)->replica_set, replica_set);
    assert_int_equal(x_of(f)->replica_count, 3);
    assert_int_equal(x_of(f)->replicas[2], 10);
    assert_null(x_of(f)->next);
    assert_err(apply(f, moved_of("x", replica_set)), ERR_STALE_EPOCH);
}

static void the_newest_move_counts(void **state)
{
    struct fixture *f = *state;
    uint64_t created_epoch = given_x(f);
    uint64_t replica_set;

    assert_ok(apply(f, move_of("x", created_epoch, 11)));
    replica_set = f->index;
    /* Who was to get it and isn't any more deletes what has come. */
    assert_ok(apply(f, move_of("x", created_epoch, 13)));
    assert_events(f, "moving x\nmoving x -11 -12\n");
    /* One number for one replica set. */
    assert_err(apply_same_entry(f, move_of("x", created_epoch, 14)), ERR_BUSY);
    assert_err(apply(f, moved_of("x", replica_set)), ERR_STALE_EPOCH);
    assert_ok(apply(f, moved_of("x", replica_set + 1)));
    assert_events(f, "moved x -7 -8\n");
}

/* A successor must not begin below the number of a replica set of before. */
static void a_move_is_of_one_sandbox(void **state)
{
    struct fixture *f = *state;
    uint64_t created_epoch = given_x(f);
    uint64_t lease = registry_worker(&f->machine.registry, text("w"))->lease;
    uint64_t replica_set;

    assert_err(apply_same_entry(f, move_of("x", created_epoch, 11)), ERR_BUSY);
    assert_err(apply(f, move_of("y", created_epoch, 11)), ERR_NOT_FOUND);
    assert_err(apply(f, moved_of("y", created_epoch)), ERR_NOT_FOUND);
    assert_ok(apply(f, stop_of("x")));
    assert_ok(apply(f, move_of("x", created_epoch, 11)));
    replica_set = f->index;
    assert_ok(apply_same_entry(f, stopped_of("x", created_epoch, text(""))));
    assert_err(apply_same_entry(f, claim_of("x", "w", lease)), ERR_BUSY);
    assert_ok(apply(f, claim_of("x", "w", lease)));
    assert_err(apply(f, moved_of("x", replica_set)), ERR_STALE_EPOCH);
    assert_err(apply(f, move_of("x", created_epoch, 11)), ERR_NOT_FOUND);
    assert_int_equal(x_of(f)->replica_set, 0);
}

static void conflict_copies_move_too(void **state)
{
    struct fixture *f = *state;
    uint64_t created_epoch = given_x(f);
    uint8_t key[REGISTRY_COPY_KEY_SIZE];
    struct command move;
    struct replica_set replica_set;
    uint64_t number;

    assert_ok(apply(f, keep_of("x", created_epoch)));
    number = f->result.epoch;
    registry_copy_key(number, key);
    move = move_of("x", number, 11);
    move.id = bytes_of(key, sizeof(key));
    assert_ok(apply(f, move));
    move = moved_of("x", f->index);
    move.id = bytes_of(key, sizeof(key));
    assert_ok(apply(f, move));
    assert_true(registry_find_replica_set(
        &f->machine.registry, bytes_of(key, sizeof(key)), &replica_set));
    assert_int_equal(replica_set.replicas[0], 11);
    assert_int_equal(x_of(f)->replica_set, 0);
    assert_ok(apply(f, copy_of(COMMAND_DISCARD, "x", number)));
    assert_int_equal(registry_states_at(&f->machine.registry, 11), 0);
}

/* The remaining member was only about to get the state, and has it perhaps. All
 * replica sets that the lost ones may have begun are over. */
static void a_recovery_ends_a_move(void **state)
{
    enum { JUMP = 1000 };
    struct fixture *f = *state;
    uint64_t created_epoch = given_x(f);
    const struct command recover = {.type = COMMAND_RECOVER,
                                    .recovery.member = 13,
                                    .recovery.jump = JUMP,
                                    .recovery.cluster = 5,
                                    .replica_count = 1,
                                    .replicas = {13}};

    assert_ok(apply(f, move_of("x", created_epoch, 11)));
    assert_ok(apply(f, recover));
    assert_int_equal(x_of(f)->status, SANDBOX_UNPLACED);
    assert_int_equal(x_of(f)->replica_set, f->index + JUMP);
    assert_int_equal(x_of(f)->replica_count, 1);
    assert_int_equal(x_of(f)->replicas[0], 13);
    assert_null(x_of(f)->next);
}

/* The replicas refuse the last checkpoint and the merge's read until then. */
static void the_source_of_a_merge_ends_its_moves(void **state)
{
    struct fixture *f = *state;
    uint64_t created_epoch = given_x(f);

    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_4}));
    assert_ok(apply(f, move_of("x", created_epoch, 7)));
    assert_ok(
        apply(f, (struct command){.type = COMMAND_SUSPEND,
                                  .merge = {.cluster = 5, .attempt = 1}}));
    assert_ok(apply(f, move_of("x", created_epoch, 7)));
    assert_ok(apply(f, moved_of("x", f->index)));
    assert_err(apply(f, move_of("x", created_epoch, 7)), ERR_BUSY);
}

static void older_clusters_know_no_moves(void **state)
{
    struct fixture *f = *state;

    assert_err(apply(f, move_of("x", 1, 11)), ERR_UNSUPPORTED);
    assert_err(apply(f, moved_of("x", 1)), ERR_UNSUPPORTED);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_machine, tear_down_machine)
    const struct CMUnitTest tests[] = {
        TEST(old_replicas_are_in_force_until_the_next_have_it),
        TEST(the_newest_move_counts),
        TEST(a_move_is_of_one_sandbox),
        TEST(conflict_copies_move_too),
        TEST(a_recovery_ends_a_move),
        TEST(the_source_of_a_merge_ends_its_moves),
        TEST(older_clusters_know_no_moves),
    };

    return cmocka_run_group_tests_name("command_homes", tests, NULL, NULL);
}
