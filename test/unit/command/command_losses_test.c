/* SPDX-License-Identifier: Apache-2.0
 * The log keeps the loss of a state until RETRY accepts it. */
#include "machine.h"
#include "registry/database.h"
#include "registry/lost_states.h"

#define NO_OPTIONS bytes_of("t\0\0\0\0", 5)

static void raise_to(struct fixture *f, uint32_t version)
{
    while (f->machine.version < version) {
        assert_ok(apply(
            f, (struct command){.type = COMMAND_RAISE,
                                .cluster.version = f->machine.version + 1}));
    }
}

static struct command saved_of(uint64_t epoch)
{
    return (struct command){
        .type = COMMAND_SAVED, .id = text("a"), .epoch = epoch};
}

/* Returns its epoch. */
static uint64_t given_saved(struct fixture *f, uint32_t version)
{
    struct command claim;

    raise_to(f, version);
    claim = claim_of("a", "w", given_worker(f, "w"));
    claim.sandbox.options = NO_OPTIONS;
    assert_ok(apply(f, claim));
    assert_ok(apply(f, saved_of(sandbox_of(f, "a")->epoch)));
    return sandbox_of(f, "a")->epoch;
}

static void given_lost(struct fixture *f, uint32_t version)
{
    assert_ok(
        apply(f, failed_of("a", given_saved(f, version), "w\012state_lost")));
    assert_true(lost_state_is_recorded(sandbox_of(f, "a")));
}

static void change_spec(struct fixture *f)
{
    assert_ok(apply(f, (struct command){.type = COMMAND_CHANGE,
                                        .id = text("a"),
                                        .sandbox.spec = text("j"),
                                        .sandbox.options = NO_OPTIONS}));
    assert_int_equal(sandbox_of(f, "a")->status, SANDBOX_UNPLACED);
}

static void a_retry_accepts_the_loss(void **state)
{
    struct fixture *f = *state;

    given_lost(f, COMMAND_VERSION_7);
    through_a_snapshot(f, trace_event);
    assert_true(lost_state_if_absent(sandbox_of(f, "a")));
    assert_ok(
        apply(f, (struct command){.type = COMMAND_RETRY, .id = text("a")}));
    assert_false(lost_state_if_absent(sandbox_of(f, "a")));
}

static void a_new_specification_does_not(void **state)
{
    struct fixture *f = *state;

    given_lost(f, COMMAND_VERSION_7);
    change_spec(f);
    assert_true(lost_state_if_absent(sandbox_of(f, "a")));
}

static void entries_of_version_6_keep_their_meaning(void **state)
{
    struct fixture *f = *state;

    given_lost(f, COMMAND_VERSION_6);
    change_spec(f);
    assert_false(sandbox_of(f, "a")->has_state);
}

static void a_state_is_expected_after_a_move_into_a_database(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_saved(f, COMMAND_VERSION_7);

    assert_ok(apply(f, (struct command){.type = COMMAND_MOVE,
                                        .id = text("a"),
                                        .replica_set.created_epoch = epoch,
                                        .replica_count = 1,
                                        .replicas = {DATABASE_REPLICA}}));
    assert_ok(apply(f, (struct command){.type = COMMAND_MOVED,
                                        .id = text("a"),
                                        .replica_set.number = f->index}));
    assert_true(lost_state_if_absent(sandbox_of(f, "a")));
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_machine, tear_down_machine)
    const struct CMUnitTest tests[] = {
        TEST(a_retry_accepts_the_loss),
        TEST(a_new_specification_does_not),
        TEST(entries_of_version_6_keep_their_meaning),
        TEST(a_state_is_expected_after_a_move_into_a_database),
    };

    return cmocka_run_group_tests_name("command_losses", tests, NULL, NULL);
}
