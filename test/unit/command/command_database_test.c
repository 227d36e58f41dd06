/* SPDX-License-Identifier: Apache-2.0
 * The database in the log: its binding, adoption, and a recovery. */
#include "command/backup_record.h"
#include "command/modes.h"
#include "command/worker_record.h"
#include "registry/evicted.h"
#include "stepping.h"

enum { KEY = 3, OWNER = 5, FORMER = 7, BIRTH = 500, FLOOR = 1000000 };

static int act(struct fixture *f, enum database_action action,
               uint64_t generation)
{
    return step(f, (struct command){.type = COMMAND_DATABASE,
                                    .epoch = generation,
                                    .database = {.action = (uint8_t)action,
                                                 .key = KEY + generation,
                                                 .owner = OWNER,
                                                 .timeline = 2,
                                                 .is_synchronous = 1,
                                                 .number = 9}});
}

static int begin(struct fixture *f)
{
    return step(
        f, (struct command){
               .type = COMMAND_ADOPT_BEGIN,
               .epoch = FLOOR,
               .database = {.key = KEY, .owner = OWNER, .number = FORMER}});
}

static int adopt(struct fixture *f, struct backup_record record)
{
    struct command command = {
        .type = COMMAND_ADOPT,
        .replica_count = 1,
        .replicas = {DATABASE_REPLICA},
        .checked = f->machine.registry.evicted == NULL
                       ? 0
                       : command_epoch(&f->machine, f->machine.applied_index),
        .backup.run = f->machine.registry.evicted == NULL ||
                              f->machine.registry.is_incomplete
                          ? OWNER
                          : 0};
    struct buf encoded;
    int rv;

    buf_init(&encoded, BACKUP_RECORD_SIZE_MAX);
    backup_record_encode(&encoded, &record);
    command.backup.record = buf_bytes(&encoded);
    rv = step(f, command);
    buf_close(&encoded);
    return rv;
}

static struct backup_record sandbox_record(uint64_t created_epoch)
{
    return (struct backup_record){.kind = BACKUP_SANDBOX,
                                  .id = text("a"),
                                  .created_epoch = created_epoch,
                                  .sandbox.status = BACKUP_SLEEPING};
}

static void late_steps_change_nothing(void **state)
{
    struct fixture *f = *state;
    const struct database *database = &f->machine.database;
    uint64_t first;

    assert_int_equal(act(f, DATABASE_SUSPECT, 0), ERR_NOT_FOUND);
    assert_ok(act(f, DATABASE_BIND, 0));
    first = database->generation;
    assert_int_equal(act(f, DATABASE_BIND, 0), ERR_STALE_EPOCH);
    assert_false(database->server.is_synchronous);
    assert_ok(act(f, DATABASE_NOTE, first));
    assert_ok(act(f, DATABASE_TO_POSTGRES, first));
    assert_ok(act(f, DATABASE_SUSPECT, first));
    assert_true(database->is_suspect && database->server.is_synchronous);
    assert_int_equal(database->beat, 9);

    assert_ok(act(f, DATABASE_BIND, first));
    assert_int_equal(act(f, DATABASE_SUSPECT, first), ERR_STALE_EPOCH);
    assert_false(database->is_suspect || database->server.is_synchronous);
    assert_int_equal(database->beat, 0);
    assert_int_equal(database->key, KEY);
    assert_int_equal(database->target, STORE_POSTGRES);
}

static void adoption_keeps_births_and_raises_epochs(void **state)
{
    const struct backup_record copy = {
        .kind = BACKUP_COPY, .id = text("a"), .created_epoch = BIRTH + 1};
    struct fixture *f = *state;
    const struct sandbox *sandbox;

    assert_int_equal(adopt(f, sandbox_record(BIRTH)), ERR_IN_USE);
    assert_ok(begin(f));
    assert_false(mode_may_place(&f->machine));
    assert_int_equal(adopt(f, sandbox_record(2 * FLOOR)), ERR_BADARG);
    for (int i = 0; i < 2; i++) {
        assert_ok(adopt(f, sandbox_record(BIRTH)));
        assert_ok(adopt(f, copy));
    }
    assert_int_equal(begin(f), ERR_EXISTS);
    assert_ok(act(f, DATABASE_ADOPTED, f->machine.database.generation));
    assert_true(mode_may_place(&f->machine));
    assert_int_equal(f->machine.database.former_owner, FORMER);
    assert_int_equal(f->machine.registry.copy_count, 1);
    sandbox = registry_sandbox(&f->machine.registry, text("a"));
    assert_int_equal(sandbox->created_epoch, BIRTH);
    assert_int_equal(sandbox->status, SANDBOX_SLEEPING);
    assert_true(sandbox->epoch > FLOOR && sandbox->replica_set > FLOOR);
}

static void given_a_bucket(struct fixture *f, enum bucket_condition condition)
{
    uint32_t bucket = evicted_bucket_of(text("a"));
    struct registry *registry = &f->machine.registry;

    if (registry->evicted == NULL) {
        f->machine.version = COMMAND_VERSION_5;
        assert_ok(evicted_open(registry, 1));
    }
    evicted_put_condition(registry->evicted, ENTRIES_DATABASE, bucket,
                          condition);
}

static void only_a_lost_bucket_takes_back_a_row(void **state)
{
    struct fixture *f = *state;

    assert_ok(act(f, DATABASE_BIND, 0));
    given_a_bucket(f, BUCKET_SOUND);
    assert_int_equal(adopt(f, sandbox_record(2)), ERR_IN_USE);
    given_a_bucket(f, BUCKET_UNCHECKED);
    assert_int_equal(adopt(f, sandbox_record(2)), ERR_IN_USE);
    given_a_bucket(f, BUCKET_LOST);
    assert_int_equal(adopt(f, sandbox_record(FLOOR)), ERR_BADARG);
    assert_ok(adopt(f, sandbox_record(2)));
    assert_int_equal(
        registry_sandbox(&f->machine.registry, text("a"))->created_epoch, 2);
}

/* Returns the bucket of "a", which the log has found lost in this version. */
static const struct bucket *given_a_loss(struct fixture *f, uint32_t version)
{
    const uint32_t bucket = evicted_bucket_of(text("a"));

    assert_ok(act(f, DATABASE_BIND, 0));
    given_a_bucket(f, BUCKET_SOUND);
    assert_ok(step(f, (struct command){.type = COMMAND_RAISE,
                                       .cluster.version = version}));
    assert_ok(
        step(f, (struct command){.type = COMMAND_BUCKET,
                                 .epoch = command_epoch(&f->machine, f->index),
                                 .eviction = {.store = ENTRIES_DATABASE,
                                              .bucket = bucket,
                                              .step = BUCKET_STEP_LOST}}));
    return &f->machine.registry.evicted->buckets[ENTRIES_DATABASE][bucket];
}

static void a_loss_is_dated_and_its_adoption_marks(void **state)
{
    struct fixture *f = *state;
    const struct bucket *bucket = given_a_loss(f, COMMAND_VERSION_9);

    assert_int_equal(bucket->lost_until, command_epoch(&f->machine, f->index));
    assert_ok(adopt(f, sandbox_record(2)));
    assert_ok(step(f, (struct command){.type = COMMAND_STOP, .id = text("a")}));
    assert_int_equal(evicted_removal(&f->machine.registry, text("a"))->store,
                     ENTRIES_DATABASE);
}

static void version_8_neither_dates_nor_marks(void **state)
{
    struct fixture *f = *state;

    assert_int_equal(given_a_loss(f, COMMAND_VERSION_8)->lost_until, 0);
    assert_ok(adopt(f, sandbox_record(2)));
    assert_ok(step(f, (struct command){.type = COMMAND_STOP, .id = text("a")}));
    assert_null(evicted_removal(&f->machine.registry, text("a")));
}

static void a_recovery_keeps_the_states_and_fences(void **state)
{
    struct fixture *f = *state;
    const struct sandbox *sandbox;
    uint64_t generation;

    assert_ok(begin(f));
    assert_ok(adopt(f, sandbox_record(BIRTH)));
    generation = f->machine.database.generation;
    assert_ok(act(f, DATABASE_ADOPTED, generation));
    assert_ok(
        step(f, (struct command){.type = COMMAND_RECOVER,
                                 .replica_count = 1,
                                 .replicas = {1},
                                 .recovery = {.member = 1, .jump = FLOOR}}));
    sandbox = registry_sandbox(&f->machine.registry, text("a"));
    assert_int_equal(sandbox->status, SANDBOX_SLEEPING);
    assert_true(database_is_among(sandbox->replicas, sandbox->replica_count));
    assert_true(f->machine.database.generation > generation + FLOOR);
}

static int set_rule(struct fixture *f, enum lease_rule rule)
{
    return step(f, (struct command){.type = COMMAND_LEASE_RULE,
                                    .epoch = f->machine.database.generation,
                                    .database.rule = (uint8_t)rule});
}

static void raise_to_7(struct fixture *f)
{
    assert_ok(step(f, (struct command){.type = COMMAND_RAISE,
                                       .cluster.version = COMMAND_VERSION_7}));
}

static void a_lease_prevents_the_release(void **state)
{
    struct fixture *f = *state;

    raise_to_7(f);
    assert_ok(set_rule(f, LEASE_RULE_ON));
    assert_ok(act(f, DATABASE_BIND, 0));
    assert_int_equal(f->machine.database.rule, LEASE_RULE_ON);
    assert_ok(set_rule(f, LEASE_RULE_RELEASED));
    assert_ok(set_rule(f, LEASE_RULE_ON));
    assert_ok(
        step(f, (struct command){.type = COMMAND_ATTACH,
                                 .worker = text("w"),
                                 .agent.incarnation = text("0123456789abcdef"),
                                 .agent.member = 1}));
    assert_int_equal(set_rule(f, LEASE_RULE_RELEASED), ERR_IN_USE);
    assert_int_equal(f->machine.database.rule, LEASE_RULE_ON);
}

static void a_successor_continues_its_predecessor(void **state)
{
    struct fixture *f = *state;
    const struct command succeed = {.type = COMMAND_SUCCEED,
                                    .epoch = FLOOR,
                                    .database = {.key = KEY,
                                                 .owner = OWNER,
                                                 .number = FORMER,
                                                 .time_ms = 2000,
                                                 .restored_ms = 1000}};

    raise_to_7(f);
    assert_ok(
        step(f, (struct command){.type = COMMAND_AWAIT, .cluster.awaited = 3}));
    assert_ok(step(f, succeed));
    assert_false(mode_awaits_members(&f->machine));
    assert_int_equal(f->machine.database.rule, LEASE_RULE_ON);
    assert_int_equal(step(f, succeed), ERR_EXISTS);
    assert_ok(act(f, DATABASE_ADOPTED, f->machine.database.generation));
    assert_true(mode_may_place(&f->machine));
    assert_int_equal(f->machine.backups.restored_ms, 1000);
}

static int open_adoption(struct fixture *f)
{
    return step(f, (struct command){.type = COMMAND_ADOPT_OPEN,
                                    .epoch = f->machine.database.generation});
}

static void only_a_successor_opens_its_adoption(void **state)
{
    struct fixture *f = *state;

    raise_to_7(f);
    assert_ok(begin(f));
    assert_int_equal(open_adoption(f), ERR_STALE_EPOCH);
    assert_false(mode_may_place(&f->machine));
}

static void given_open_adoption(struct fixture *f)
{
    raise_to_7(f);
    assert_ok(
        step(f, (struct command){
                    .type = COMMAND_SUCCEED,
                    .epoch = FLOOR,
                    .database = {.key = KEY, .owner = OWNER, .time_ms = 1}}));
    assert_ok(open_adoption(f));
}

static void an_open_adoption_proves_no_absence(void **state)
{
    const struct backup_record copy = {
        .kind = BACKUP_COPY, .id = text("a"), .created_epoch = BIRTH + 1};
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;

    given_open_adoption(f);
    assert_int_equal(open_adoption(f), ERR_STALE_EPOCH);
    assert_true(mode_may_place(&f->machine));
    assert_false(registry_has_no_sandbox(registry));
    assert_int_equal(registry_presence(registry, text("a"), 0),
                     PRESENCE_UNREAD);
    assert_int_equal(adopt(f, copy), ERR_IN_USE);
    assert_int_not_equal(
        step(f, (struct command){.type = COMMAND_BACKUP_STOP, .backup.run = 1}),
        0);

    /* A late ADOPT doesn't undo a removal. */
    assert_ok(adopt(f, sandbox_record(BIRTH)));
    assert_non_null(registry_sandbox(registry, text("a")));
    assert_ok(step(f, (struct command){.type = COMMAND_STOP, .id = text("a")}));
    assert_non_null(evicted_removal(registry, text("a")));
    assert_ok(adopt(f, sandbox_record(BIRTH)));
    assert_null(registry_sandbox(registry, text("a")));

    assert_ok(act(f, DATABASE_ADOPTED, f->machine.database.generation));
    assert_int_equal(registry_presence(registry, text("b"), 0),
                     PRESENCE_ABSENT);
}

static int import_workers(struct fixture *f, const char *table, size_t size)
{
    return step(f, (struct command){.type = COMMAND_IMPORT_WORKERS,
                                    .backup.record = bytes_of(table, size)});
}

static void workers_are_imported_before_they_attach(void **state)
{
    static const char table[] = "\0\0\0\1w\1\0\0\0\5t\0\0\0\0";
    const size_t size = sizeof(table) - 1;
    struct fixture *f = *state;

    raise_to_7(f);
    assert_int_equal(import_workers(f, table, size - 1), ERR_BADARG);
    assert_ok(import_workers(f, table, size));
    through_a_snapshot(f, NULL);
    buf_clear(&f->trace);
    worker_records_encode(&f->machine.registry, &f->trace);
    assert_true(bytes_equal(buf_bytes(&f->trace), bytes_of(table, size)));

    /* A repeated import doesn't undo what an operator has done since. */
    assert_ok(step(f, (struct command){.type = COMMAND_CORDON,
                                       .worker = text("w"),
                                       .standing.value = WORKER_OPEN}));
    assert_ok(import_workers(f, table, size));
    assert_int_equal(worker_of(f, "w")->standing, WORKER_OPEN);
}

static int bury(struct fixture *f, uint64_t version)
{
    struct command command = {.type = COMMAND_BURY, .epoch = version};
    struct buf ids;
    int rv;

    buf_init(&ids, COMMAND_ITEMS_SIZE_MAX);
    buf_put_block(&ids, text("a"));
    command.eviction.items = buf_bytes(&ids);
    rv = step(f, command);
    buf_close(&ids);
    return rv;
}

static void a_second_removal_needs_a_newer_tombstone(void **state)
{
    const struct command stop = {.type = COMMAND_STOP, .id = text("a")};
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;
    struct command claim;
    uint64_t first;

    given_open_adoption(f);
    assert_ok(adopt(f, sandbox_record(BIRTH)));
    assert_ok(step(f, stop));
    first = evicted_removal(registry, text("a"))->epoch;

    assert_ok(step(f, attach_of("w", INCARNATION_1)));
    claim = claim_of("a", "w", worker_of(f, "w")->lease);
    claim.replica_count = 1;
    claim.replicas[0] = DATABASE_REPLICA;
    assert_ok(step(f, claim));
    assert_ok(step(f, stop));
    assert_ok(
        step(f, stopped_of("a", sandbox_of(f, "a")->epoch, text("stop"))));
    assert_null(registry_sandbox(registry, text("a")));

    assert_ok(bury(f, first));
    assert_non_null(evicted_removal(registry, text("a")));
    assert_ok(bury(f, evicted_removal(registry, text("a"))->epoch));
    assert_null(evicted_removal(registry, text("a")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(late_steps_change_nothing, set_up,
                                        tear_down_machine),
        cmocka_unit_test_setup_teardown(a_loss_is_dated_and_its_adoption_marks,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(version_8_neither_dates_nor_marks,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(only_a_lost_bucket_takes_back_a_row,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(adoption_keeps_births_and_raises_epochs,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(a_recovery_keeps_the_states_and_fences,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(a_lease_prevents_the_release, set_up,
                                        tear_down_machine),
        cmocka_unit_test_setup_teardown(a_successor_continues_its_predecessor,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(only_a_successor_opens_its_adoption,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(an_open_adoption_proves_no_absence,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(workers_are_imported_before_they_attach,
                                        set_up, tear_down_machine),
        cmocka_unit_test_setup_teardown(
            a_second_removal_needs_a_newer_tombstone, set_up,
            tear_down_machine),
    };

    return cmocka_run_group_tests_name("command_database", tests, NULL, NULL);
}
