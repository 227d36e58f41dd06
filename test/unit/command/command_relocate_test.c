/* SPDX-License-Identifier: Apache-2.0 */
#include "base/err.h"
#include "command/command_snapshot.h"
#include "command/snapshot_load.h"
#include "dump.h"
#include "machine.h"
#include "registry/relocations.h"

static const uint8_t normal[] = "w\6normal";
static const uint8_t restore[] = "w\7restore";

static struct command returned_of(const char *id, uint64_t epoch)
{
    struct command command = failed_of(id, epoch, "reason");

    command.type = COMMAND_RETURN;
    return command;
}

/* "s" runs at a and is to move to b; gives its epoch. */
static uint64_t given_moving(struct fixture *f, uint64_t *ret_a,
                             uint64_t *ret_b)
{
    uint64_t epoch;

    *ret_a = given_worker(f, "a");
    *ret_b = given_worker(f, "b");
    epoch = given_running(f, "s", "a", *ret_a);
    assert_ok(apply(f, relocate_of("s", epoch, "b", *ret_b)));
    assert_events(f, "yielding s a\n");
    return epoch;
}

static void end_begins_at_the_target(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t b;
    uint64_t epoch = given_moving(f, &a, &b);

    assert_int_equal(worker_of(f, "b")->awaited_count, 1);
    assert_ok(apply(f, returned_of("s", epoch)));
    assert_events(f, "unplaced s a\nclaimed s b\n");
    assert_int_equal(sandbox_of(f, "s")->epoch, f->index);
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_STARTING);
    assert_int_equal(worker_of(f, "b")->awaited_count, 0);
    /* It is told once more, and means nothing any more. */
    assert_err(apply(f, returned_of("s", epoch)), ERR_STALE_EPOCH);
}

/* An older agent reports the end as one for a restore. */
static void any_end_counts_but_its_own(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t b;
    uint64_t epoch = given_moving(f, &a, &b);

    assert_ok(apply(f, stopped_of("s", epoch, bytes_of(restore, 9))));
    assert_events(f, "unplaced s a\nclaimed s b\n");
    epoch = f->index;
    assert_ok(apply(f, relocate_of("s", epoch, "a", a)));
    assert_ok(apply(f, failed_of("s", epoch, "reason")));
    assert_events(f, "yielding s b\nunplaced s b\nclaimed s a\n");
    assert_int_equal(sandbox_of(f, "s")->failures, 0);
    epoch = f->index;
    assert_ok(apply(f, relocate_of("s", epoch, "b", b)));
    assert_ok(apply(f, stopped_of("s", epoch, bytes_of(normal, 8))));
    assert_events(f, "yielding s a\nremoved s a\n");
}

static void it_can_stay(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t b;
    uint64_t epoch = given_moving(f, &a, &b);

    assert_ok(apply(f, relocate_of("s", epoch, "a", a)));
    assert_events(f, "staying s a\n");
    assert_ok(apply(f, relocate_of("s", epoch, "a", a)));
    assert_events(f, "");
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_RUNNING);
    assert_int_equal(worker_of(f, "b")->awaited_count, 0);
    /* If its agent had begun to end it, it is placed again. */
    assert_ok(apply(f, returned_of("s", epoch)));
    assert_events(f, "unplaced s a\n");
}

static void refusals(void **state)
{
    struct fixture *f = *state;
    uint64_t a = given_worker(f, "a");
    uint64_t b = given_worker(f, "b");
    uint64_t c = given_worker(f, "c");
    uint64_t epoch = given_running(f, "s", "a", a);
    struct command full = attach_of("c", INCARNATION_1);

    assert_err(apply(f, relocate_of("x", epoch, "b", b)), ERR_NOT_FOUND);
    assert_err(apply(f, relocate_of("s", epoch + 1, "b", b)), ERR_STALE_EPOCH);
    assert_err(apply(f, relocate_of("s", epoch, "b", b + 1)), ERR_CLOSED);
    assert_err(apply(f, relocate_of("s", epoch, "d", b)), ERR_CLOSED);
    full.agent.sandboxes_max = 1;
    assert_ok(apply(f, full));
    (void)given_starting(f, "t", "c", c);
    assert_err(apply(f, relocate_of("s", epoch, "c", c)), ERR_NO_CAPACITY);
    assert_ok(apply(f, relocate_of("s", epoch, "b", b)));
    assert_ok(apply(f, relocate_of("s", epoch, "b", b)));
    assert_err(apply(f, relocate_of("s", epoch, "c", c)), ERR_IN_USE);
    assert_ok(apply(f, stop_of("s")));
    assert_err(apply(f, relocate_of("s", epoch, "b", b)), ERR_NOT_FOUND);
    assert_ok(apply(f, returned_of("s", epoch)));
    assert_null(sandbox_of(f, "s"));
}

/* The last place is kept for the one that moves. */
static void room_is_reserved(void **state)
{
    struct fixture *f = *state;
    uint64_t a = given_worker(f, "a");
    uint64_t b = given_worker(f, "b");
    uint64_t epoch = given_running(f, "s", "a", a);
    struct command one = attach_of("b", INCARNATION_1);

    one.agent.sandboxes_max = 1;
    assert_ok(apply(f, one));
    assert_ok(apply(f, relocate_of("s", epoch, "b", b)));
    assert_err(apply(f, claim_of("t", "b", b)), ERR_NO_CAPACITY);
    assert_ok(apply(f, returned_of("s", epoch)));
    assert_true(bytes_is(sandbox_of(f, "s")->worker->name, "b"));
}

static void lost_workers(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t b;
    uint64_t epoch = given_moving(f, &a, &b);

    assert_ok(apply(f, lease_of(COMMAND_RELEASE, "b", b)));
    assert_events(f, "ended b\n");
    assert_ok(apply(f, returned_of("s", epoch)));
    assert_events(f, "unplaced s a\n");
    assert_ok(apply(f, place_of("s", epoch, "a", a)));
    epoch = f->index;
    assert_ok(apply(f, attach_of("b", INCARNATION_2)));
    b = f->index;
    assert_ok(apply(f, relocate_of("s", epoch, "b", b)));
    buf_clear(&f->trace);
    assert_ok(apply(f, lease_of(COMMAND_RELEASE, "a", a)));
    assert_events(f, "ended a\nunplaced s a\n");
    assert_int_equal(worker_of(f, "b")->awaited_count, 0);
}

static void snapshots_have_moves(void **state)
{
    struct fixture *f = *state;
    struct command_snapshot snapshot;
    struct snapshot_load restored;
    struct command_machine copy;
    struct buf before;
    struct buf after;
    uint64_t a;
    uint64_t b;
    uint64_t epoch = given_moving(f, &a, &b);

    (void)epoch;
    command_snapshot_init(&snapshot);
    assert_ok(command_snapshot_begin(&snapshot, &f->machine, 1 << 20));
    buf_init(&before, 1 << 20);
    buf_init(&after, 1 << 20);
    dump_machine(&before, &f->machine);
    /* The end of its target comes after the snapshot. */
    assert_ok(apply(f, lease_of(COMMAND_RELEASE, "b", b)));
    assert_ok(command_snapshot_make(&snapshot, SIZE_MAX));
    snapshot_load_begin(&restored, &copy, 1);
    assert_ok(snapshot_load_feed(&restored, buf_bytes(&snapshot.bytes)));
    assert_ok(snapshot_load_finish(&restored));
    snapshot_load_close(&restored);
    registry_check(&copy.registry);
    dump_machine(&after, &copy);
    assert_true(bytes_equal(buf_bytes(&before), buf_bytes(&after)));
    assert_non_null(registry_relocation(
        &copy.registry, registry_sandbox(&copy.registry, text("s"))));
    buf_close(&before);
    buf_close(&after);
    command_snapshot_close(&snapshot);
    command_machine_close(&copy);
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_version_3, tear_down_machine)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(end_begins_at_the_target),
        TEST(any_end_counts_but_its_own),
        TEST(it_can_stay),
        TEST(refusals),
        TEST(room_is_reserved),
        TEST(lost_workers),
        TEST(snapshots_have_moves),
    };

    return cmocka_run_group_tests_name("command_relocate", tests, NULL, NULL);
}
