/* SPDX-License-Identifier: Apache-2.0
 * Final backups and restores in the log. The machine goes through a snapshot
 * after every command. */
#include "command/backup_record.h"
#include "registry/alarms.h"
#include "registry/troubles.h"
#include "stepping.h"

enum { RUN = 11, OLD_CLUSTER = 0x42, FLOOR = 1000000 };

static int begin(struct fixture *f, uint64_t run, const char *name)
{
    return step(f, (struct command){.type = COMMAND_IMPORT_BEGIN,
                                    .epoch = FLOOR,
                                    .backup = {.run = run,
                                               .name = text(name),
                                               .ancestors = bytes_of(
                                                   "\0\0\0\0\0\0\0\x42", 8)}});
}

static int end(struct fixture *f, uint64_t run, uint64_t sandboxes,
               uint64_t copies)
{
    return step(f, (struct command){.type = COMMAND_IMPORT_END,
                                    .backup = {.run = run,
                                               .time_ms = 5,
                                               .sandboxes = sandboxes,
                                               .copies = copies}});
}

static struct backup_record record_of(const char *id, enum backup_status status)
{
    return (struct backup_record){
        .kind = BACKUP_SANDBOX,
        .id = text(id),
        .sandbox = {.spec = text("spec"),
                    .options = text("options"),
                    .reason = text(status >= BACKUP_FAILED ? "why" : ""),
                    .need = {.cpu = 3, .memory = 4},
                    .status = status,
                    .priority = 7,
                    .failures = status >= BACKUP_FAILED ? 5 : 0,
                    .has_run = true,
                    .is_pinned = true}};
}

static int send_record(struct fixture *f, enum command_type type, uint64_t run,
                       const struct backup_record *record)
{
    struct buf bytes;
    int rv;

    buf_init(&bytes, BACKUP_RECORD_SIZE_MAX);
    backup_record_encode(&bytes, record);
    rv = step(f, (struct command){
                     .type = type,
                     .id = record->id,
                     .replica_count = 1,
                     .replicas = {7},
                     .backup = {.run = run, .record = buf_bytes(&bytes)}});
    buf_close(&bytes);
    return rv;
}

static void import(struct fixture *f, uint64_t run, struct backup_record record)
{
    assert_ok(send_record(f, COMMAND_IMPORT, run, &record));
    record.created_epoch = f->result.epoch;
    assert_ok(send_record(f, COMMAND_IMPORTED, run, &record));
}

static uint64_t attach(struct fixture *f, const char *incarnation, int expected)
{
    struct command command = attach_of("w", incarnation);

    command.type = COMMAND_ATTACH_PROCESS;
    assert_err(step(f, command), expected);
    return worker_of(f, "w")->lease;
}

static void a_restored_sandbox_has_the_record_of_the_backup(void **state)
{
    static const char *const ids[] = {"active", "sleeps", "failed", "poison"};
    struct fixture *f = *state;

    assert_ok(begin(f, RUN, "one"));
    for (int i = BACKUP_ACTIVE; i <= BACKUP_QUARANTINED; i++) {
        struct backup_record sent = record_of(ids[i], (enum backup_status)i);
        struct backup_record found;
        struct buf expected;
        struct buf actual;

        import(f, RUN, sent);
        found = backup_record_of_sandbox(&f->machine.registry,
                                         sandbox_of(f, ids[i]));
        assert_true(found.created_epoch > FLOOR);
        sent.created_epoch = found.created_epoch;
        buf_init(&expected, BACKUP_RECORD_SIZE_MAX);
        buf_init(&actual, BACKUP_RECORD_SIZE_MAX);
        backup_record_encode(&expected, &sent);
        backup_record_encode(&actual, &found);
        assert_bytes(buf_bytes(&actual), expected.data, expected.size);
        buf_close(&expected);
        buf_close(&actual);
    }
    assert_int_equal(f->machine.registry.quarantined_count, 1);
    assert_int_equal(f->machine.registry.sleeping_count, 1);
    assert_int_equal(f->machine.registry.unplaced_count, 1);
}

static void a_sleeping_sandbox_with_timers_wakes(void **state)
{
    static const char options[] = "t\0\0\0\1w\6timersw\4true";
    struct fixture *f = *state;
    struct backup_record record = record_of("reminder", BACKUP_SLEEPING);

    record.sandbox.options = bytes_of(options, sizeof(options) - 1);
    assert_ok(begin(f, RUN, "one"));
    import(f, RUN, record);
    assert_int_equal(sandbox_of(f, "reminder")->status, SANDBOX_UNPLACED);
}

static int set_alarm(struct fixture *f, const char *id, uint64_t epoch,
                     uint64_t at_ms)
{
    return step(f, (struct command){.type = COMMAND_SET_ALARM,
                                    .id = text(id),
                                    .epoch = epoch,
                                    .backup.time_ms = at_ms});
}

static void since_version_5_it_sleeps_until_its_alarm_is_read(void **state)
{
    static const char options[] = "t\0\0\0\1w\6timersw\4true";
    static const char *const ids[] = {"due", "idle", "called"};
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;
    uint64_t epochs[3];

    assert_ok(step(f, (struct command){.type = COMMAND_RAISE,
                                       .cluster.version = COMMAND_VERSION_5}));
    for (size_t i = 0; i < 3; i++) {
        struct backup_record record = record_of(ids[i], BACKUP_SLEEPING);

        record.sandbox.options = bytes_of(options, sizeof(options) - 1);
        import(f, 0, record);
        epochs[i] = sandbox_of(f, ids[i])->epoch;
    }
    assert_int_equal(registry->sleeping_count, 3);
    assert_null(registry_next_alarm(registry));
    assert_non_null(registry_next_unread_alarm(registry));

    assert_err(set_alarm(f, "due", epochs[0] - 1, 0), ERR_STALE_EPOCH);
    assert_ok(set_alarm(f, "due", epochs[0], 99));
    assert_err(set_alarm(f, "due", epochs[0], 0), ERR_STALE_EPOCH);
    assert_ok(set_alarm(f, "idle", epochs[1], 0));
    assert_ok(
        step(f, (struct command){.type = COMMAND_WAKE, .id = text("called")}));
    assert_err(set_alarm(f, "called", epochs[2], 99), ERR_STALE_EPOCH);

    assert_int_equal(registry->sleeping_count, 2);
    assert_int_equal(registry->alarms.count, 1);
    assert_int_equal(registry_next_alarm(registry)->at_ms, 99);
    assert_null(registry_next_unread_alarm(registry));
}

static void nothing_runs_before_the_restore_is_complete(void **state)
{
    struct fixture *f = *state;
    struct backup_record late = record_of("late", BACKUP_ACTIVE);
    uint64_t lease = attach(f, INCARNATION_1, 0);
    uint64_t first_created_epoch;

    assert_ok(begin(f, RUN, "one"));
    import(f, RUN, record_of("x", BACKUP_ACTIVE));
    assert_err(step(f, claim_of("new", "w", lease)), ERR_BUSY);
    assert_err(step(f, place_of("x", sandbox_of(f, "x")->epoch, "w", lease)),
               ERR_BUSY);
    assert_err(end(f, RUN, 2, 0), ERR_NOT_FOUND);

    assert_ok(send_record(f, COMMAND_IMPORT, RUN, &late));
    first_created_epoch = f->result.epoch;
    assert_ok(
        step(f, (struct command){.type = COMMAND_RETRY, .id = text("late")}));
    assert_true(backup_is_importing(sandbox_of(f, "late")));
    assert_err(end(f, RUN, 2, 0), ERR_NOT_FOUND);

    /* Another command continues, and shuts out the first command. */
    assert_ok(begin(f, RUN + 1, "one"));
    late.created_epoch = first_created_epoch;
    assert_err(send_record(f, COMMAND_IMPORTED, RUN, &late), ERR_IN_USE);
    assert_ok(send_record(f, COMMAND_IMPORT, RUN + 1, &late));
    assert_err(send_record(f, COMMAND_IMPORTED, RUN + 1, &late), ERR_NOT_FOUND);
    import(f, RUN + 1, late);
    assert_err(send_record(f, COMMAND_IMPORT, RUN + 1, &late), ERR_EXISTS);
    assert_err(end(f, RUN, 2, 0), ERR_IN_USE);
    assert_ok(end(f, RUN + 1, 2, 0));
    assert_ok(end(f, RUN + 1, 2, 0));
    assert_ok(step(f, place_of("x", sandbox_of(f, "x")->epoch, "w", lease)));
    assert_err(begin(f, RUN, "one"), ERR_EXISTS);
}

static void sandboxes_of_another_backup_do_not_count(void **state)
{
    struct fixture *f = *state;

    assert_ok(begin(f, RUN, "one"));
    import(f, RUN, record_of("x", BACKUP_ACTIVE));
    assert_ok(begin(f, RUN, "two"));
    assert_err(end(f, RUN, 1, 0), ERR_NOT_FOUND);
    assert_ok(step(f, stop_of("x")));
    import(f, RUN, record_of("x", BACKUP_ACTIVE));
    assert_ok(end(f, RUN, 1, 0));
}

static void copies_keep_their_numbers(void **state)
{
    struct fixture *f = *state;
    const struct backup_record copy = {
        .kind = BACKUP_COPY,
        .created_epoch = 77,
        .id = text("gone"),
        .copy = {.epoch = 70, .size = 9, .about = text("about")}};

    assert_err(send_record(f, COMMAND_IMPORT, 0, &copy), ERR_BADARG);
    assert_ok(begin(f, RUN, "one"));
    assert_ok(send_record(f, COMMAND_IMPORT, RUN, &copy));
    assert_ok(send_record(f, COMMAND_IMPORT, RUN, &copy));
    assert_int_equal(registry_copy(&f->machine.registry, 77)->epoch, 70);
    assert_err(end(f, RUN, 0, 0), ERR_NOT_FOUND);
    assert_ok(end(f, RUN, 0, 1));
}

/* A provisional sandbox leaves one when it meets the restored record. */
static void a_new_copy_does_not_block_the_restore(void **state)
{
    struct fixture *f = *state;

    for (uint32_t version = COMMAND_VERSION_5; version <= COMMAND_VERSION_9;
         version++) {
        assert_ok(step(f, (struct command){.type = COMMAND_RAISE,
                                           .cluster.version = version}));
    }
    assert_ok(begin(f, RUN, "one"));
    import(f, RUN, record_of("a", BACKUP_FAILED));
    assert_ok(step(f, keep_of("a", 0)));
    assert_err(end(f, RUN, 1, 1), ERR_NOT_FOUND);
    assert_ok(end(f, RUN, 1, 0));
}

static void a_restored_cluster_never_merges_with_its_ancestor(void **state)
{
    struct fixture *f = *state;
    struct command merge = {.merge = {.cluster = OLD_CLUSTER, .attempt = 1}};

    assert_ok(begin(f, RUN, "one"));
    assert_ok(end(f, RUN, 0, 0));
    merge.type = COMMAND_SUSPEND;
    assert_err(step(f, merge), ERR_BUSY);
    merge.type = COMMAND_RECEIVE;
    assert_err(step(f, merge), ERR_BUSY);
    merge.merge.cluster++;
    assert_ok(step(f, merge));
}

static void a_stopped_cluster_grants_nothing(void **state)
{
    struct fixture *f = *state;
    const struct command stop = {.type = COMMAND_BACKUP_STOP,
                                 .backup.run = RUN};
    struct command other = stop;
    struct command resume = {.type = COMMAND_BACKUP_RESUME};
    uint64_t lease = attach(f, INCARNATION_1, 0);

    assert_ok(step(f, claim_of("x", "w", lease)));
    assert_ok(step(f, stop));
    assert_ok(step(f, stop));
    other.backup.run++;
    assert_err(step(f, other), ERR_IN_USE);
    assert_err(step(f, claim_of("y", "w", lease)), ERR_BUSY);
    assert_err(step(f, register_of("name", "w", "pid")), ERR_BUSY);
    assert_err(step(f, stop_of("x")), ERR_BUSY);
    assert_err(begin(f, RUN, "one"), ERR_BUSY);
    /* The worker has time to hand back. */
    assert_ok(step(f, lease_of(COMMAND_RENEW, "w", lease)));
    assert_int_equal(attach(f, INCARNATION_1, 0), lease);
    assert_ok(step(f, lease_of(COMMAND_RELEASE, "w", lease)));
    assert_int_equal(attach(f, INCARNATION_2, ERR_BUSY), 0);
    assert_err(step(f, resume), ERR_STALE_EPOCH);
    resume.epoch = f->machine.backups.since;
    assert_ok(step(f, resume));
    assert_int_not_equal(attach(f, INCARNATION_2, 0), 0);
}

/* Returns the ADMIT of a source that has brought one sandbox. */
static struct command given_source(struct fixture *f, uint64_t cluster,
                                   const char *id)
{
    struct command command = {.type = COMMAND_RECEIVE,
                              .merge = {.cluster = cluster, .attempt = 1}};
    struct command bring = command;

    assert_ok(step(f, command));
    bring.type = COMMAND_BRING;
    bring.id = text(id);
    bring.epoch = 1;
    bring.merge.spec = text("spec");
    bring.merge.options = text("options");
    bring.merge.about = text("about");
    bring.replica_count = 1;
    bring.replicas[0] = 7;
    assert_ok(step(f, bring));
    command.type = COMMAND_ADMIT;
    command.merge.count = 1;
    command.merge.last_epoch = 1;
    return command;
}

/* A source runs nothing until it has its answer. */
static void a_stopped_cluster_answers_a_waiting_source(void **state)
{
    struct fixture *f = *state;
    const struct command early = given_source(f, 1, "early");
    const struct command late = given_source(f, 2, "late");
    const struct command empty = {.type = COMMAND_ADMIT,
                                  .merge = {.cluster = 3, .attempt = 1}};

    assert_ok(step(f, early));
    assert_ok(step(
        f, (struct command){.type = COMMAND_BACKUP_STOP, .backup.run = RUN}));
    assert_err(step(f, late), ERR_CLOSED);
    assert_ok(step(f, early));
    assert_ok(step(f, empty));
    assert_ok(step(f, (struct command){.type = COMMAND_BACKUP_RESUME,
                                       .epoch = f->machine.backups.since}));
    assert_err(step(f, late), ERR_CLOSED);
    assert_null(sandbox_of(f, "late"));
}

static void a_failure_keeps_the_last_success(void **state)
{
    struct fixture *f = *state;
    const struct backups_result *last = &f->machine.backups.last[BACKUPS_DRILL];
    struct command note = {
        .type = COMMAND_BACKUP_NOTE,
        .backup = {.job = BACKUPS_DRILL, .time_ms = 10, .name = text("one")}};

    assert_ok(step(f, note));
    note.backup.has_failed = 1;
    note.backup.time_ms = 20;
    assert_ok(step(f, note));
    assert_int_equal(last->time_ms, 10);
    assert_int_equal(last->failed_ms, 20);
    assert_string_equal(last->name, "one");
    note.backup.has_failed = 0;
    assert_ok(step(f, note));
    assert_int_equal(last->failed_ms, 0);
    assert_int_equal(f->machine.backups.first_ms, 10);
}

static void note_repository(struct fixture *f, char letter, uint64_t id)
{
    char location[BACKUPS_LOCATION_SIZE_MAX];

    memset(location, letter, sizeof(location));
    assert_ok(step(
        f, (struct command){
               .type = COMMAND_NOTE_REPOSITORY,
               .backup = {.run = id,
                          .place = id + 1,
                          .name = text("12345678901234567890123456789012"),
                          .location = bytes_of(location, sizeof(location))}}));
}

static void the_latest_repositories_are_kept(void **state)
{
    struct fixture *f = *state;
    const struct backups_repositories *used = &f->machine.repositories;

    assert_ok(step(f, (struct command){.type = COMMAND_RAISE,
                                       .cluster.version = COMMAND_VERSION_5}));
    for (uint64_t i = 0; i < 50; i++) {
        note_repository(f, '/', 100 + i);
        note_repository(f, (char)('A' + i), i);
        assert_int_equal(used->count,
                         size_min(i + 2, BACKUPS_REPOSITORIES_MAX));
        assert_int_equal(used->entries[0].place, i + 1);
        assert_int_equal(used->entries[1].id, 100 + i);
    }
    assert_int_equal(used->entries[used->count - 1].id,
                     51 - BACKUPS_REPOSITORIES_MAX);
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up, tear_down_machine)

static void revocations_are_kept_also_by_a_stopped_cluster(void **state)
{
    static const uint8_t entry[REVOCATION_SIZE] = {[19] = 7, [20] = 1};
    struct fixture *f = *state;

    assert_ok(step(
        f, (struct command){.type = COMMAND_BACKUP_STOP, .backup.run = RUN}));
    assert_ok(step(f, (struct command){.type = COMMAND_REVOKE,
                                       .revocation.entries =
                                           bytes_of(entry, sizeof(entry))}));
    assert_err(step(f, (struct command){.type = COMMAND_REVOKE,
                                        .revocation.entries = text("cut")}),
               ERR_MALFORMED);
    assert_bytes(revocations_bytes(&f->machine.revocations), entry,
                 sizeof(entry));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(revocations_are_kept_also_by_a_stopped_cluster),
        TEST(a_restored_sandbox_has_the_record_of_the_backup),
        TEST(a_sleeping_sandbox_with_timers_wakes),
        TEST(since_version_5_it_sleeps_until_its_alarm_is_read),
        TEST(nothing_runs_before_the_restore_is_complete),
        TEST(sandboxes_of_another_backup_do_not_count),
        TEST(copies_keep_their_numbers),
        TEST(a_new_copy_does_not_block_the_restore),
        TEST(the_latest_repositories_are_kept),
        TEST(a_restored_cluster_never_merges_with_its_ancestor),
        TEST(a_stopped_cluster_grants_nothing),
        TEST(a_stopped_cluster_answers_a_waiting_source),
        TEST(a_failure_keeps_the_last_success),
    };

    return cmocka_run_group_tests_name("command_backups", tests, NULL, NULL);
}
