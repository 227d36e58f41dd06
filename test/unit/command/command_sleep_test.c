/* SPDX-License-Identifier: Apache-2.0 */
#include "base/err.h"
#include "cluster/worker_process.h"
#include "command/command_snapshot.h"
#include "command/snapshot_load.h"
#include "dump.h"
#include "machine.h"
#include "registry/alarms.h"
#include "registry/relocations.h"

static const uint8_t handed_over[] = "w\10shutdown";
static const uint8_t killed[] = "w\6killed";

static struct command sleep_of(const char *id, uint64_t epoch)
{
    return (struct command){
        .type = COMMAND_SLEEP, .id = text(id), .epoch = epoch};
}

static struct command wake_of(const char *id)
{
    return (struct command){.type = COMMAND_WAKE, .id = text(id)};
}

static struct command returned_of(const char *id, uint64_t epoch,
                                  const uint8_t *reason)
{
    return (struct command){.type = COMMAND_RETURN,
                            .id = text(id),
                            .epoch = epoch,
                            .report.reason =
                                bytes_of_string((const char *)reason)};
}

/* "s" runs at a, and is to sleep; gives its epoch. */
static uint64_t given_falling_asleep(struct fixture *f, uint64_t *ret_a)
{
    uint64_t epoch;

    *ret_a = given_worker(f, "a");
    epoch = given_running(f, "s", "a", *ret_a);
    assert_ok(apply(f, sleep_of("s", epoch)));
    assert_events(f, "yielding s a\n");
    return epoch;
}

static uint64_t given_sleeping(struct fixture *f, uint64_t *ret_a)
{
    uint64_t epoch = given_falling_asleep(f, ret_a);

    assert_ok(apply(f, returned_of("s", epoch, handed_over)));
    assert_events(f, "unplaced s a\n");
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_SLEEPING);
    return epoch;
}

static void it_has_no_room_and_wakes_anywhere(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t epoch = given_sleeping(f, &a);
    uint64_t b = given_worker(f, "b");

    assert_int_equal(worker_of(f, "a")->sandbox_count, 0);
    assert_int_equal(f->machine.registry.sleeping_count, 1);
    assert_int_equal(f->machine.registry.unplaced_count, 0);
    /* Nobody places it, and its owner has said everything. */
    assert_err(apply(f, place_of("s", epoch, "b", b)), ERR_STALE_EPOCH);
    assert_err(apply(f, started_of("s", epoch, "pid")), ERR_STALE_EPOCH);
    assert_err(apply(f, claim_of("s", "b", b)), ERR_EXISTS);
    assert_ok(apply(f, sleep_of("s", epoch)));
    assert_events(f, "");
    assert_ok(apply(f, wake_of("s")));
    assert_events(f, "unplaced s\n");
    assert_ok(apply(f, wake_of("s")));
    assert_events(f, "");
    assert_int_equal(f->machine.registry.sleeping_count, 0);
    assert_ok(apply(f, place_of("s", epoch, "b", b)));
    assert_true(sandbox_of(f, "s")->epoch > epoch);
}

static void woken_before_it_sleeps_it_runs_on(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t epoch = given_falling_asleep(f, &a);

    assert_ok(apply(f, wake_of("s")));
    assert_events(f, "");
    assert_true(sandbox_of(f, "s")->is_moving);
    assert_ok(apply(f, returned_of("s", epoch, handed_over)));
    assert_events(f, "unplaced s a\n");
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
}

/* Its state may lack something, so it continues instead. */
static void only_an_orderly_end_lets_it_sleep(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t epoch = given_falling_asleep(f, &a);

    assert_ok(apply(f, returned_of("s", epoch, killed)));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
    epoch = given_running(f, "t", "a", a);
    assert_ok(apply(f, sleep_of("t", epoch)));
    assert_ok(apply(f, failed_of("t", epoch, "reason")));
    assert_int_equal(sandbox_of(f, "t")->status, SANDBOX_UNPLACED);
    assert_int_equal(sandbox_of(f, "t")->failures, 0);
    epoch = given_running(f, "u", "a", a);
    assert_ok(apply(f, sleep_of("u", epoch)));
    assert_ok(apply(f, lease_of(COMMAND_RELEASE, "a", a)));
    assert_int_equal(sandbox_of(f, "u")->status, SANDBOX_UNPLACED);
    assert_false(sandbox_of(f, "u")->falls_asleep);
    assert_int_equal(f->machine.registry.sleeping_count, 0);
}

/* As when its state can't be saved. */
static void it_can_stay(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t epoch = given_falling_asleep(f, &a);

    assert_ok(apply(f, relocate_of("s", epoch, "a", a)));
    assert_events(f, "staying s a\n");
    assert_false(sandbox_of(f, "s")->falls_asleep);
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_RUNNING);
    assert_ok(apply(f, returned_of("s", epoch, handed_over)));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
}

static void refusals(void **state)
{
    struct fixture *f = *state;
    uint64_t a = given_worker(f, "a");
    uint64_t b = given_worker(f, "b");
    uint64_t epoch = given_starting(f, "s", "a", a);
    const struct command pin = {
        .type = COMMAND_PIN, .id = text("s"), .sandbox.is_pinned = 1};
    const struct command unpin = {.type = COMMAND_PIN, .id = text("s")};

    assert_err(apply(f, sleep_of("x", epoch)), ERR_NOT_FOUND);
    assert_err(apply(f, wake_of("x")), ERR_NOT_FOUND);
    assert_err(apply(f, sleep_of("s", epoch)), ERR_BUSY);
    assert_ok(apply(f, started_of("s", epoch, "pid")));
    assert_err(apply(f, sleep_of("s", epoch + 1)), ERR_STALE_EPOCH);
    assert_ok(apply(f, pin));
    assert_err(apply(f, sleep_of("s", epoch)), ERR_BUSY);
    assert_ok(apply(f, unpin));
    assert_ok(apply(f, relocate_of("s", epoch, "b", b)));
    assert_err(apply(f, sleep_of("s", epoch)), ERR_BUSY);
    assert_ok(apply(f, relocate_of("s", epoch, "a", a)));
    assert_ok(apply(f, sleep_of("s", epoch)));
    assert_err(apply(f, relocate_of("s", epoch, "b", b)), ERR_IN_USE);
    assert_ok(apply(f, stop_of("s")));
    assert_err(apply(f, sleep_of("s", epoch)), ERR_NOT_FOUND);
    assert_err(apply(f, wake_of("s")), ERR_NOT_FOUND);
    assert_ok(apply(f, returned_of("s", epoch, handed_over)));
    assert_null(sandbox_of(f, "s"));
}

static void it_can_be_stopped_retried_and_restored(void **state)
{
    struct fixture *f = *state;
    const struct command retry = {.type = COMMAND_RETRY, .id = text("s")};
    uint64_t a;
    uint64_t epoch = given_sleeping(f, &a);

    assert_ok(apply(f, retry));
    assert_events(f, "unplaced s\n");
    assert_ok(apply(f, place_of("s", epoch, "a", a)));
    epoch = f->index;
    assert_ok(apply(f, started_of("s", epoch, "pid")));
    assert_ok(apply(f, sleep_of("s", epoch)));
    assert_ok(apply(f, returned_of("s", epoch, handed_over)));
    assert_ok(apply(f, keep_of("s", epoch)));
    assert_ok(apply(f, restore_of("s", f->machine.registry.copy_number_last)));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
    buf_clear(&f->trace);
    assert_ok(apply(f, stop_of("s")));
    assert_events(f, "removed s\n");
    epoch = given_running(f, "t", "a", a);
    assert_ok(apply(f, sleep_of("t", epoch)));
    assert_ok(apply(f, returned_of("t", epoch, handed_over)));
    assert_int_equal(f->machine.registry.sleeping_count, 1);
    assert_ok(apply(f, stop_of("t")));
    assert_int_equal(f->machine.registry.sleeping_count, 0);
}

/* Its only replica was on a lost member. */
static void without_its_state_it_has_failed(void **state)
{
    struct fixture *f = *state;
    uint64_t a;

    (void)given_sleeping(f, &a);
    assert_ok(apply(f, (struct command){.type = COMMAND_RECOVER,
                                        .recovery.member = 9,
                                        .recovery.jump = COMMAND_EPOCH_JUMP,
                                        .recovery.cluster = 5,
                                        .replica_count = 1,
                                        .replicas = {9}}));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_FAILED);
}

static void assert_survives_a_snapshot(struct fixture *f)
{
    struct command_snapshot snapshot;
    struct snapshot_load restored;
    struct command_machine copy;
    struct buf before;
    struct buf after;

    command_snapshot_init(&snapshot);
    assert_ok(command_snapshot_begin(&snapshot, &f->machine, 1 << 20));
    buf_init(&before, 1 << 20);
    buf_init(&after, 1 << 20);
    dump_machine(&before, &f->machine);
    /* What comes after its begin is not in it. */
    assert_ok(apply(f, wake_of("s")));
    assert_ok(command_snapshot_make(&snapshot, SIZE_MAX));
    snapshot_load_begin(&restored, &copy, 1);
    assert_ok(snapshot_load_feed(&restored, buf_bytes(&snapshot.bytes)));
    assert_ok(snapshot_load_finish(&restored));
    snapshot_load_close(&restored);
    registry_check(&copy.registry);
    dump_machine(&after, &copy);
    assert_true(bytes_equal(buf_bytes(&before), buf_bytes(&after)));
    buf_close(&before);
    buf_close(&after);
    command_snapshot_close(&snapshot);
    command_machine_close(&copy);
}

static void snapshots_have_it(void **state)
{
    struct fixture *f = *state;
    uint64_t a;
    uint64_t epoch = given_falling_asleep(f, &a);

    assert_survives_a_snapshot(f);
    assert_ok(apply(f, relocate_of("s", epoch, "a", a)));
    assert_ok(apply(f, sleep_of("s", epoch)));
    assert_ok(apply(f, returned_of("s", epoch, handed_over)));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_SLEEPING);
    assert_survives_a_snapshot(f);
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_version_3, tear_down_machine)

/* --- Timers --------------------------------------------------------------- */

#define TERM(literal) bytes_of(literal, sizeof(literal) - 1)
#define WITH_TIMERS   TERM("t\0\0\0\1w\6timersw\4true")

static const uint8_t until_99[] = "h\2w\10shutdownh\2w\5sleepac";

/* "s" has timers, and starts at a; gives its epoch. */
static uint64_t given_timers(struct fixture *f)
{
    struct command attach = attach_of("a", INCARNATION_1);
    struct command claim;
    struct buf process;

    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_4}));
    buf_init(&process, 256);
    worker_process_encode(
        &process, &(struct worker_process){.features = WORKER_READS_CHAINS});
    attach.type = COMMAND_ATTACH_PROCESS;
    attach.agent.process = buf_bytes(&process);
    assert_ok(apply(f, attach));
    buf_close(&process);
    claim = claim_of("s", "a", f->index);
    claim.sandbox.options = WITH_TIMERS;
    assert_ok(apply(f, claim));
    return f->index;
}

static void give_back(struct fixture *f, uint64_t epoch, const uint8_t *reason)
{
    assert_ok(apply(f, started_of("s", epoch, "pid")));
    assert_ok(apply(f, sleep_of("s", epoch)));
    assert_ok(apply(f, returned_of("s", epoch, reason)));
}

static void with_timers_it_sleeps_only_with_their_time(void **state)
{
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;
    uint64_t epoch = given_timers(f);

    give_back(f, epoch, handed_over);
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
    assert_ok(apply(f, place_of("s", epoch, "a", worker_of(f, "a")->lease)));
    give_back(f, f->index, until_99);
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_SLEEPING);
    assert_int_equal(registry_alarm_ms(registry, sandbox_of(f, "s")), 99);
    assert_ok(apply(f, wake_of("s")));
    assert_null(registry_next_alarm(registry));
}

static void stopping_it_removes_its_alarm(void **state)
{
    struct fixture *f = *state;

    give_back(f, given_timers(f), until_99);
    assert_ok(apply(f, stop_of("s")));
    assert_null(registry_next_alarm(&f->machine.registry));
}

static void an_old_worker_gets_no_chain(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_timers(f);
    uint64_t old = given_worker(f, "old");
    struct command claim = claim_of("t", "old", old);
    struct command change = {.type = COMMAND_CHANGE,
                             .id = text("t"),
                             .sandbox.options = WITH_TIMERS};

    assert_ok(apply(f, started_of("s", epoch, "pid")));
    assert_err(apply(f, relocate_of("s", epoch, "old", old)), ERR_UNSUPPORTED);
    give_back(f, epoch, handed_over);
    assert_err(apply(f, place_of("s", epoch, "old", old)), ERR_UNSUPPORTED);
    claim.sandbox.options = WITH_TIMERS;
    assert_err(apply(f, claim), ERR_UNSUPPORTED);
    claim.sandbox.options = TERM("t\0\0\0\0");
    assert_ok(apply(f, claim));
    assert_err(apply(f, change), ERR_UNSUPPORTED);
}

/* --- Servers that end themselves ------------------------------------------ */

static const uint8_t asleep_99[] = "h\2w\10shutdownh\2w\6asleepac";
static const uint8_t asleep_unsure[] = "h\2w\10shutdownh\2w\6asleepw\7unknown";

static void raise_to_5(struct fixture *f)
{
    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_5}));
}

/* Returns its next epoch. */
static uint64_t assert_runs_again(struct fixture *f, uint64_t epoch,
                                  const uint8_t *reason)
{
    assert_ok(apply(f, returned_of("s", epoch, reason)));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
    assert_ok(apply(f, place_of("s", epoch, "a", worker_of(f, "a")->lease)));
    buf_clear(&f->trace);
    return f->index;
}

static void a_server_sleeps_with_one_entry(void **state)
{
    struct fixture *f = *state;
    uint64_t first = given_timers(f);
    uint64_t epoch;

    assert_ok(apply(f, started_of("s", first, "pid")));
    epoch = assert_runs_again(f, first, asleep_99); /* in version 4 */
    raise_to_5(f);
    epoch = assert_runs_again(f, epoch, asleep_99); /* still starting */
    assert_ok(apply(f, started_of("s", epoch, "pid")));
    epoch = assert_runs_again(f, epoch, asleep_unsure);
    assert_ok(apply(f, started_of("s", epoch, "pid")));
    assert_ok(apply(f, sleep_of("s", epoch)));
    assert_ok(apply(f, wake_of("s")));
    epoch = assert_runs_again(f, epoch, asleep_99);
    assert_ok(apply(f, started_of("s", epoch, "pid")));
    assert_err(apply(f, returned_of("s", first, asleep_99)), ERR_STALE_EPOCH);
    assert_ok(apply(f, returned_of("s", epoch, asleep_99)));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_SLEEPING);
    assert_int_equal(
        registry_alarm_ms(&f->machine.registry, sandbox_of(f, "s")), 99);
}

static void a_move_a_pin_or_a_stop_came_first(void **state)
{
    struct fixture *f = *state;
    uint64_t a = given_worker(f, "a");
    uint64_t b = given_worker(f, "b");
    uint64_t epoch = given_running(f, "s", "a", a);
    const struct command plans[] = {
        relocate_of("s", epoch, "b", b),
        {.type = COMMAND_PIN, .id = text("s"), .sandbox.is_pinned = 1}};

    raise_to_5(f);
    for (size_t i = 0; i < 2; i++) {
        assert_ok(apply(f, plans[i]));
        assert_ok(apply(f, returned_of("s", epoch, asleep_unsure)));
        assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_STARTING);
        assert_ptr_equal(sandbox_of(f, "s")->worker, worker_of(f, "b"));
        epoch = f->index;
        assert_ok(apply(f, started_of("s", epoch, "pid")));
    }
    assert_ok(apply(f, stop_of("s")));
    assert_ok(apply(f, returned_of("s", epoch, asleep_unsure)));
    assert_null(sandbox_of(f, "s"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(it_has_no_room_and_wakes_anywhere),
        TEST(woken_before_it_sleeps_it_runs_on),
        TEST(only_an_orderly_end_lets_it_sleep),
        TEST(it_can_stay),
        TEST(refusals),
        TEST(it_can_be_stopped_retried_and_restored),
        TEST(without_its_state_it_has_failed),
        TEST(snapshots_have_it),
        TEST(with_timers_it_sleeps_only_with_their_time),
        TEST(stopping_it_removes_its_alarm),
        TEST(an_old_worker_gets_no_chain),
        TEST(a_server_sleeps_with_one_entry),
        TEST(a_move_a_pin_or_a_stop_came_first),
    };

    return cmocka_run_group_tests_name("command_sleep", tests, NULL, NULL);
}
