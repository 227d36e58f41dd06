/* SPDX-License-Identifier: Apache-2.0
 * The member 9 takes over from 7. Sandboxes begin with the replicas 7 and 8. */
#include "stepping.h"

static struct command step_of(enum takeover_step which, uint64_t number)
{
    return (struct command){.type = COMMAND_TAKE_OVER,
                            .epoch = number,
                            .takeover = {7, 9, (uint8_t)which}};
}

static void given_sandboxes(struct fixture *f)
{
    uint64_t lease = given_worker(f, "w");

    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_5}));
    assert_ok(apply(f, claim_of("x", "w", lease)));
    assert_ok(apply(f, claim_of("y", "w", lease)));
    assert_ok(apply(f, claim_of("z", "w", lease)));
}

static uint64_t begun(struct fixture *f)
{
    assert_ok(apply(f, step_of(TAKEOVER_BEGIN, 0)));
    return f->index;
}

/* To 7 and another member. */
static void move(struct fixture *f, const char *id, uint64_t other, bool ends)
{
    assert_ok(apply(f, (struct command){.type = COMMAND_MOVE,
                                        .id = text(id),
                                        .replica_set.created_epoch =
                                            sandbox_of(f, id)->created_epoch,
                                        .replica_count = 2,
                                        .replicas = {7, other}}));
    if (ends) {
        assert_ok(apply(f, (struct command){.type = COMMAND_MOVED,
                                            .id = text(id),
                                            .replica_set.number = f->index}));
    }
}

static void all_replicas_change_in_short_steps(void **state)
{
    struct fixture *f = *state;
    struct command_result result;
    struct command command;
    uint32_t work = 0;
    int steps = 0;

    given_sandboxes(f);
    assert_ok(apply(f, keep_of("x", sandbox_of(f, "x")->epoch)));
    command = step_of(TAKEOVER_FINISH, begun(f));
    through_a_snapshot(f, NULL);
    f->index++;
    while (command_apply_some(&f->machine, f->index, &command, &work,
                              &result) == ERR_BUSY) {
        steps++;
    }
    assert_int_equal(steps, 3);
    assert_int_equal(registry_states_at(&f->machine.registry, 7), 0);
    assert_int_equal(registry_states_at(&f->machine.registry, 9), 4);
    assert_int_equal(sandbox_of(f, "x")->replica_set, 0);
    through_a_snapshot(f, NULL);
    assert_err(apply(f, command), ERR_STALE_EPOCH);
    command.takeover = (struct command_takeover){8, 7, TAKEOVER_BEGIN};
    assert_err(apply(f, command), ERR_REFUSED);
}

static void states_that_were_not_copied_keep_their_replicas(void **state)
{
    struct fixture *f = *state;
    uint64_t number;

    given_sandboxes(f);
    move(f, "x", 9, true);
    move(f, "x", 8, false);
    assert_err(apply(f, step_of(TAKEOVER_BEGIN, 0)), ERR_BUSY);
    move(f, "x", 9, true);
    number = begun(f);
    move(f, "y", 8, true);
    move(f, "z", 8, false);
    assert_ok(apply(f, step_of(TAKEOVER_FINISH, number)));
    assert_int_equal(registry_states_at(&f->machine.registry, 9), 1);
    assert_int_equal(sandbox_of(f, "x")->replicas[0], 7);
}

static void a_cancelled_takeover_never_finishes(void **state)
{
    struct fixture *f = *state;
    uint64_t number;

    given_sandboxes(f);
    number = begun(f);
    assert_err(apply(f, step_of(TAKEOVER_BEGIN, 0)), ERR_BUSY);
    assert_ok(apply(f, step_of(TAKEOVER_CANCEL, number)));
    through_a_snapshot(f, NULL);
    assert_err(apply(f, step_of(TAKEOVER_FINISH, number)), ERR_STALE_EPOCH);
    assert_err(apply(f, step_of(TAKEOVER_FINISH, 0)), ERR_STALE_EPOCH);
    assert_err(apply(f, step_of(TAKEOVER_BEGIN, 0)), ERR_REFUSED);
    assert_int_equal(registry_states_at(&f->machine.registry, 7), 3);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_machine, tear_down_machine)
    const struct CMUnitTest tests[] = {
        TEST(all_replicas_change_in_short_steps),
        TEST(states_that_were_not_copied_keep_their_replicas),
        TEST(a_cancelled_takeover_never_finishes),
    };

    return cmocka_run_group_tests_name("command_takeover", tests, NULL, NULL);
}
