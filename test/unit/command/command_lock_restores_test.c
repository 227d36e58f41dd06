/* SPDX-License-Identifier: Apache-2.0
 * Locks in merges, restores of conflict copies, and recoveries; and when an
 * ephemeral lock is removed. */
#include "base/err.h"
#include "command/backup_record.h"
#include "machine.h"
#include "registry/conflict_copies.h"
#include "registry/locks.h"
#include "registry/lost_states.h"

enum { SOURCE = 77, SELF = 9, OTHER = 8, SOURCE_EPOCH = 500 };

/* Unlike apply(), these allow epochs that are above the index. */
static int run_same_entry(struct fixture *f, struct command command)
{
    f->machine.event_cb = NULL;
    assert_int_equal(command_validate(&command), 0);
    assert_ok(command_apply(&f->machine, f->index, &command, &f->result));
    registry_check(&f->machine.registry);
    return f->result.rv;
}

static int run(struct fixture *f, struct command command)
{
    f->index++;
    return run_same_entry(f, command);
}

static int set_up_version_7(void **state)
{
    int rv = set_up_version_3(state);

    assert_ok(run(
        *state, (struct command){.type = COMMAND_RAISE, .cluster.version = 7}));
    return rv;
}

static int set_up(void **state)
{
    int rv = set_up_version_7(state);

    assert_ok(run(
        *state, (struct command){.type = COMMAND_RAISE, .cluster.version = 8}));
    return rv;
}

static struct command lock_of(const char *id, uint64_t replica)
{
    return (struct command){.type = COMMAND_LOCK,
                            .id = text(id),
                            .lock.is_acquisition = 1,
                            .lock.ttl_ms = LOCK_TTL_MS_DEFAULT,
                            .replica_count = 1,
                            .replicas = {replica}};
}

static struct command named(const struct fixture *f, enum command_type type,
                            const char *id)
{
    return (struct command){
        .type = type,
        .id = text(id),
        .epoch = registry_sandbox(&f->machine.registry, text(id))->epoch};
}

static void put_options(struct buf *options, bool is_held, uint32_t ttl_ms)
{
    const struct lock_option option = {.ttl_ms = ttl_ms,
                                       .holder = lock_stand_in(is_held),
                                       .was_acquired = true};

    buf_init(options, REGISTRY_OPTIONS_SIZE_MAX);
    assert_ok(lock_put_options(bytes_of(NULL, 0), &option, 0, options));
}

/* --- Merges --------------------------------------------------------------- */

static struct command step_of(enum command_type type)
{
    return (struct command){
        .type = type, .merge.cluster = SOURCE, .merge.attempt = 1};
}

static int bring(struct fixture *f, const char *id, bool is_held)
{
    struct command command = step_of(COMMAND_BRING);
    struct buf options;
    int rv;

    assert_ok(run(f, step_of(COMMAND_RECEIVE)));
    put_options(&options, is_held, LOCK_TTL_MS_MAX);
    command.id = text(id);
    command.merge.spec = lock_spec();
    command.merge.options = buf_bytes(&options);
    command.merge.about = text("j");
    command.merge.has_run = 1;
    command.replica_count = 1;
    command.replicas[0] = SELF;
    rv = run(f, command);
    buf_close(&options);
    return rv;
}

static struct command admit_of(uint32_t count, uint64_t last_epoch)
{
    struct command command = step_of(COMMAND_ADMIT);

    command.merge.count = count;
    command.merge.last_epoch = last_epoch;
    return command;
}

static int restored(struct fixture *f, const char *id)
{
    struct command command = named(f, COMMAND_RESTORED, id);

    command.copy.number =
        registry_restoring(&f->machine.registry, sandbox_of(f, id))->number;
    command.copy.outcome = text("j");
    return run(f, command);
}

static void only_a_held_lock_outlasts_its_restore(void **state)
{
    struct fixture *f = *state;

    assert_ok(bring(f, "held", true));
    assert_ok(bring(f, "free", false));
    assert_ok(bring(f, "released", true));
    assert_ok(run(f, admit_of(3, SOURCE_EPOCH)));
    assert_ok(run(f, named(f, COMMAND_UNLOCK, "released")));
    through_a_snapshot(f, NULL);
    assert_err(run(f, lock_of("free", SELF)), ERR_IN_USE);
    assert_err(run(f, lock_of("released", SELF)), ERR_IN_USE);
    assert_ok(restored(f, "held"));
    assert_ok(restored(f, "free"));
    assert_ok(restored(f, "released"));
    assert_true(sandbox_of(f, "held")->epoch > SOURCE_EPOCH);
    assert_err(run(f, lock_of("held", SELF)), ERR_IN_USE);
    assert_ok(run(f, lock_of("free", SELF)));
    assert_ok(run(f, lock_of("released", SELF)));
    assert_int_equal(f->machine.registry.copy_count, 0);
    assert_int_equal(f->machine.registry.unplaced_count, 0);
}

/* Under the same epoch, its holder could release the source's lock. */
static void a_lock_of_the_same_entry_is_fenced(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch;

    assert_ok(bring(f, "s", true));
    assert_ok(run(f, lock_of("s", SELF)));
    epoch = f->result.epoch;
    assert_ok(run_same_entry(f, admit_of(1, 1)));
    assert_true(sandbox_of(f, "s")->epoch > epoch);
    assert_int_equal(registry_lock(&f->machine.registry, text("s"))->ttl_ms,
                     LOCK_TTL_MS_MAX);
}

/* --- Conflict copies ------------------------------------------------------ */

static struct command given_copy(struct fixture *f, const char *id)
{
    struct command keep = named(f, COMMAND_KEEP, id);

    keep.copy.about = text("j");
    keep.replica_count = 1;
    keep.replicas[0] = SELF;
    assert_ok(run(f, keep));
    return (struct command){
        .type = COMMAND_RESTORE,
        .id = text(id),
        .copy = {.number = f->result.epoch, .how = COPY_TAKE}};
}

static void each_restore_has_its_own_epoch(void **state)
{
    struct fixture *f = *state;
    struct command first;
    struct command second;

    assert_ok(run(f, lock_of("s", SELF)));
    first = given_copy(f, "s");
    second = given_copy(f, "s");
    assert_err(run(f, first), ERR_IN_USE);
    assert_ok(run(f, named(f, COMMAND_UNLOCK, "s")));
    assert_ok(run(f, first));
    assert_err(run_same_entry(f, second), ERR_BUSY);
    assert_ok(run(f, second));
    assert_int_equal(sandbox_of(f, "s")->epoch, f->index);
    /* Its copy may be unreadable, so a restore doesn't prevent a deletion. */
    assert_ok(run(f, stop_of("s")));
}

/* --- Recoveries ----------------------------------------------------------- */

static uint64_t recover(struct fixture *f)
{
    assert_ok(run(f, (struct command){.type = COMMAND_RECOVER,
                                      .recovery.member = SELF,
                                      .recovery.jump = COMMAND_EPOCH_JUMP,
                                      .recovery.cluster = 1,
                                      .replica_count = 1,
                                      .replicas = {SELF}}));
    return f->machine.held_epoch;
}

static void a_recovery_ends_and_pauses_locks(void **state)
{
    struct fixture *f = *state;
    struct command resume = {.type = COMMAND_RESUME};
    uint64_t before;

    assert_ok(run(f, lock_of("held", SELF)));
    assert_ok(run(f, lock_of("lost", OTHER)));
    assert_ok(run(f, lock_of("lost asleep", OTHER)));
    assert_ok(run(f, named(f, COMMAND_UNLOCK, "lost asleep")));
    assert_ok(bring(f, "arriving", true));
    assert_ok(run(f, admit_of(1, 1)));
    before = sandbox_of(f, "arriving")->epoch;
    resume.epoch = recover(f);
    assert_int_equal(sandbox_of(f, "held")->status, SANDBOX_SLEEPING);
    assert_true(lost_state_is_recorded(sandbox_of(f, "lost")));
    assert_true(lost_state_is_recorded(sandbox_of(f, "lost asleep")));
    assert_ok(run(f, resume));
    assert_true(sandbox_of(f, "arriving")->epoch > before + COMMAND_EPOCH_JUMP);
    assert_ok(restored(f, "arriving"));
    through_a_snapshot(f, NULL);
    assert_err(run(f, lock_of("held", SELF)), ERR_CLOSED);
    assert_err(run(f, lock_of("new", SELF)), ERR_CLOSED);
    resume.type = COMMAND_RESUME_LOCKS;
    assert_ok(run(f, resume));
    assert_ok(run(f, lock_of("held", SELF)));
    assert_ok(run(f, lock_of("arriving", SELF)));
    /* The end of one pause doesn't end the next. */
    (void)recover(f);
    assert_err(run(f, resume), ERR_STALE_EPOCH);
}

/* --- Ephemeral locks ------------------------------------------------------ */

static int set_up_version_9(void **state)
{
    int rv = set_up(state);

    assert_ok(run(
        *state, (struct command){.type = COMMAND_RAISE, .cluster.version = 9}));
    return rv;
}

static struct command ephemeral_of(const char *id, uint64_t replica)
{
    struct command command = lock_of(id, replica);

    command.type = COMMAND_LOCK_EPHEMERAL;
    return command;
}

/* Returns whether the record has vanished with its lock. */
static bool vanishes(struct fixture *f, const char *id)
{
    through_a_snapshot(f, NULL);
    assert_ok(run(f, named(f, COMMAND_UNLOCK, id)));
    return registry_sandbox(&f->machine.registry, text(id)) == NULL;
}

static void only_an_absent_id_becomes_ephemeral(void **state)
{
    struct fixture *f = *state;
    struct command checked = ephemeral_of("doubted", SELF);
    struct bucket *bucket;

    assert_ok(run(f, ephemeral_of("new", SELF)));
    assert_err(run(f, lock_of("new", SELF)), ERR_IN_USE);
    assert_true(vanishes(f, "new"));
    assert_ok(run(f, lock_of("old", SELF)));
    assert_false(vanishes(f, "old"));
    assert_ok(run(f, ephemeral_of("old", SELF)));
    assert_false(vanishes(f, "old"));
    /* Its entry may be evicted, and then lost. */
    assert_ok(evicted_open(&f->machine.registry, f->index));
    bucket = &f->machine.registry.evicted
                  ->buckets[ENTRIES_MEMBERS][evicted_bucket_of(checked.id)];
    bucket->condition = BUCKET_LOST;
    checked.checked = ++f->index;
    assert_ok(command_apply(&f->machine, ++f->index, &checked, &f->result));
    assert_ok(f->result.rv);
    assert_false(lock_is_ephemeral(sandbox_of(f, "doubted")));
}

static void an_entry_grants_an_ephemeral_id_once(void **state)
{
    struct fixture *f = *state;

    assert_ok(run(f, ephemeral_of("s", SELF)));
    assert_ok(run(f, named(f, COMMAND_UNLOCK, "s")));
    assert_ok(run_same_entry(f, ephemeral_of("s", SELF)));
    assert_ok(run_same_entry(f, named(f, COMMAND_UNLOCK, "s")));
    assert_err(run_same_entry(f, ephemeral_of("s", SELF)), ERR_BUSY);
}

static void bring_marked(struct fixture *f, const char *id, bool has_run)
{
    const struct lock_option option = {.ttl_ms = LOCK_TTL_MS_MAX,
                                       .holder = lock_stand_in(true),
                                       .was_acquired = true,
                                       .is_ephemeral = true};
    struct command command = step_of(COMMAND_BRING);
    struct buf options;

    assert_ok(run(f, step_of(COMMAND_RECEIVE)));
    buf_init(&options, REGISTRY_OPTIONS_SIZE_MAX);
    assert_ok(lock_put_options(bytes_of(NULL, 0), &option, 0, &options));
    command.id = text(id);
    command.merge.spec = lock_spec();
    command.merge.options = buf_bytes(&options);
    command.merge.about = text("j");
    command.merge.has_run = has_run;
    command.replica_count = 1;
    command.replicas[0] = SELF;
    assert_ok(run(f, command));
    buf_close(&options);
}

static void bring_ephemeral(struct fixture *f, const char *id)
{
    bring_marked(f, id, false);
}

static void a_merge_keeps_every_state(void **state)
{
    struct fixture *f = *state;

    assert_ok(run(f, ephemeral_of("both", SELF)));
    assert_ok(run(f, ephemeral_of("their state", SELF)));
    assert_ok(run(f, lock_of("our state", SELF)));
    bring_ephemeral(f, "both");
    bring_ephemeral(f, "new");
    bring_ephemeral(f, "our state");
    assert_ok(bring(f, "their state", true));
    assert_ok(run(f, admit_of(4, SOURCE_EPOCH)));
    assert_err(run(f, lock_of("new", SELF)), ERR_IN_USE);
    assert_true(sandbox_of(f, "both")->epoch > SOURCE_EPOCH);
    assert_ok(restored(f, "their state"));
    assert_true(vanishes(f, "both"));
    assert_true(vanishes(f, "new"));
    assert_false(vanishes(f, "our state"));
    assert_false(vanishes(f, "their state"));
}

/* Otherwise its release would delete that state. */
static void a_lock_that_receives_a_state_is_no_longer_ephemeral(void **state)
{
    struct fixture *f = *state;

    assert_ok(run(f, ephemeral_of("ours", SELF)));
    bring_marked(f, "ours", true);
    bring_marked(f, "new", true);
    assert_ok(run(f, admit_of(2, SOURCE_EPOCH)));
    assert_false(lock_is_ephemeral(sandbox_of(f, "ours")));
    assert_false(lock_is_ephemeral(sandbox_of(f, "new")));
    assert_ok(restored(f, "ours"));
    assert_ok(restored(f, "new"));
    assert_false(vanishes(f, "ours"));
    assert_false(vanishes(f, "new"));
}

static void a_merging_source_keeps_its_records(void **state)
{
    struct fixture *f = *state;

    assert_ok(run(f, ephemeral_of("s", SELF)));
    assert_ok(run(f, step_of(COMMAND_SUSPEND)));
    assert_err(run(f, named(f, COMMAND_UNLOCK, "s")), ERR_BUSY);
    assert_ok(run(f, step_of(COMMAND_REMAIN)));
    assert_true(vanishes(f, "s"));
}

static void a_recovery_removes_ephemeral_locks(void **state)
{
    struct fixture *f = *state;

    assert_ok(run(f, ephemeral_of("a", SELF)));
    assert_ok(run(f, ephemeral_of("b", OTHER)));
    assert_ok(run(f, lock_of("c", SELF)));
    assert_ok(run(f, ephemeral_of("d", OTHER)));
    (void)recover(f);
    assert_int_equal(f->machine.registry.lock_record_count, 1);
    assert_err(run(f, ephemeral_of("a", SELF)), ERR_CLOSED);
}

/* Members of 0.12.0 drop the mark too. */
static void version_8_has_no_ephemeral_lock(void **state)
{
    struct fixture *f = *state;

    assert_err(run(f, ephemeral_of("s", SELF)), ERR_UNSUPPORTED);
    bring_ephemeral(f, "s");
    assert_ok(run(f, admit_of(1, SOURCE_EPOCH)));
    assert_false(vanishes(f, "s"));
}

/* --- Cluster version 7 ---------------------------------------------------- */

static void version_7_takes_no_lock(void **state)
{
    struct fixture *f = *state;
    struct backup_record record = {
        .kind = BACKUP_SANDBOX, .id = text("s"), .sandbox.spec = lock_spec()};
    struct command import = {.type = COMMAND_IMPORT,
                             .id = record.id,
                             .replica_count = 1,
                             .replicas = {SELF}};
    struct buf options;
    struct buf encoded;

    put_options(&options, true, LOCK_TTL_MS_MAX);
    record.sandbox.options = buf_bytes(&options);
    buf_init(&encoded, BACKUP_RECORD_SIZE_MAX);
    backup_record_encode(&encoded, &record);
    import.backup.record = buf_bytes(&encoded);
    assert_err(run(f, import), ERR_UNSUPPORTED);
    assert_err(bring(f, "s", true), ERR_UNSUPPORTED);
    (void)recover(f);
    assert_int_equal(f->machine.locks_paused_epoch, 0);
    buf_close(&options);
    buf_close(&encoded);
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up, tear_down_machine)
#define TEST_9(name) \
    cmocka_unit_test_setup_teardown(name, set_up_version_9, tear_down_machine)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_a_held_lock_outlasts_its_restore),
        TEST(a_lock_of_the_same_entry_is_fenced),
        TEST(each_restore_has_its_own_epoch),
        TEST(a_recovery_ends_and_pauses_locks),
        TEST_9(only_an_absent_id_becomes_ephemeral),
        TEST_9(an_entry_grants_an_ephemeral_id_once),
        TEST_9(a_merge_keeps_every_state),
        TEST_9(a_lock_that_receives_a_state_is_no_longer_ephemeral),
        TEST_9(a_merging_source_keeps_its_records),
        TEST_9(a_recovery_removes_ephemeral_locks),
        TEST(version_8_has_no_ephemeral_lock),
        cmocka_unit_test_setup_teardown(version_7_takes_no_lock,
                                        set_up_version_7, tear_down_machine),
    };

    return cmocka_run_group_tests_name("command_lock_restores", tests, NULL,
                                       NULL);
}
