/* SPDX-License-Identifier: Apache-2.0
 * The bytes that members store and send. Other versions of the program read
 * them, so they never change. */
#include "base/mem.h"
#include "command/cluster_tables.h"
#include "command/snapshot_extras.h"
#include "command/worker_record.h"
#include "journal/record.h"
#include "machine.h"
#include "registry/releases.h"
#include "state/inventory.h"

static void assert_hex(const struct buf *bytes, const char *expected)
{
    struct buf hex;

    buf_init(&hex, 1 << 16);
    for (size_t i = 0; i < bytes->size; i++) {
        buf_printf(&hex, "%02x", bytes->data[i]);
    }
    buf_put_u8(&hex, 0);
    assert_string_equal((const char *)hex.data, expected);
    buf_close(&hex);
}

static void commands_of_version_5(void **state)
{
    const struct command commands[] = {
        {COMMAND_TAKE_OVER, .epoch = 1,
         .takeover = {.from = 2, .to = 3, .step = TAKEOVER_CANCEL}},
        {COMMAND_REMOVE_POLICY, .request = {1, 2, 3}, .id = text("a")},
        {COMMAND_IMPORT_POLICIES, .backup.record = text("table")},
        {COMMAND_SET_ALARM, .id = text("a"), .epoch = 4, .backup.time_ms = 5},
        {COMMAND_NOTE_REPOSITORY, .backup = {.run = 6,
                                             .place = 7,
                                             .location = text("/b"),
                                             .name = text("n")}},
    };
    struct buf *out = &((struct fixture *)*state)->trace;

    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        command_encode(out, &commands[i]);
    }
    assert_hex(
        out, "0000001a4c000000000000000100000000000000020000000000000003020000"
             "001ec80000000000000001000000000000000200000000000000030000000161"
             "0000000a49000000057461626c65000000164a00000001610000000000000004"
             "00000000000000050000001c4b000000016e0000000000000006000000000000"
             "0007000000022f62");
}

static void commands_of_evictions(void **state)
{
    const struct command commands[] = {
        {COMMAND_MARK, .replica_count = 1, .replicas = {1},
         .eviction.items = text("i")},
        {COMMAND_EVICT, .epoch = 2, .eviction.items = text("i")},
        {COMMAND_LOAD, .id = text("a"), .checked = 3,
         .eviction.items = text("i")},
        {COMMAND_BURY, .epoch = 4, .eviction.items = text("i")},
        {COMMAND_MOVE_EVICTED, .epoch = 5, .eviction = {.set = 6, .step = 1}},
        {COMMAND_BUCKET, .epoch = 7,
         .eviction = {.bucket = 8, .store = 1, .step = 2}},
        {COMMAND_VOID_ENTRIES, .eviction.items = text("i")},
    };
    struct buf *out = &((struct fixture *)*state)->trace;

    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        command_encode(out, &commands[i]);
    }
    assert_hex(out, "0000000f4e0100000000000000010000000169"
                    "0000000e4f00000000000000020000000169"
                    "0000001350000000016100000001690000000000000003"
                    "0000000e5100000000000000040000000169"
                    "0000001352000000000000000500000000000000000601"
                    "0000000f530000000000000007010000000802"
                    "00000006540000000169");
}

static void commands_of_takeovers(void **state)
{
    const struct command commands[] = {
        {COMMAND_LEASE_RULE, .epoch = 1, .database.rule = LEASE_RULE_RELEASED},
        {COMMAND_SUCCEED, .epoch = 2,
         .database = {.key = 3,
                      .owner = 4,
                      .system = 5,
                      .timeline = 6,
                      .number = 7,
                      .ancestor = 8,
                      .time_ms = 9,
                      .restored_ms = 10,
                      .was_released = 1}},
        {COMMAND_ADOPT_OPEN, .epoch = 11},
        {COMMAND_IMPORT_WORKERS, .backup.record = text("table")},
    };
    struct buf *out = &((struct fixture *)*state)->trace;

    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        command_encode(out, &commands[i]);
    }
    assert_hex(out, "0000000a59000000000000000102"
                    "000000485a000000000000000200"
                    "000000000000000300000000000000040000000000000005"
                    "000000060000000000000000070000000000000008"
                    "0000000000000009000000000000000a01"
                    "000000095b000000000000000b"
                    "0000000a5c000000057461626c65");
}

static void commands_of_locks(void **state)
{
    const struct command commands[] = {
        {COMMAND_LOCK, .id = text("s"), .replica_count = 1, .replicas = {9},
         .lock = {.ttl_ms = 1000,
                  .holder = text("j"),
                  .rf = 3,
                  .is_acquisition = 1}},
        {COMMAND_UNLOCK, .id = text("s"), .epoch = 2, .lock.is_lost = 1},
        {COMMAND_RESUME_LOCKS, .epoch = 3},
        {COMMAND_LOCK_EPHEMERAL, .id = text("s"), .replica_count = 1,
         .replicas = {9}, .lock = {.ttl_ms = 1000, .is_acquisition = 1}},
    };
    struct buf *out = &((struct fixture *)*state)->trace;

    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        command_encode(out, &commands[i]);
    }
    assert_hex(out, "0000001a5d0000000173000003e8000000016a0301"
                    "010000000000000009"
                    "0000000f5e0000000173000000000000000201"
                    "000000095f0000000000000003"
                    "00000019600000000173000003e8000000000001"
                    "010000000000000009");
}

/* Of a successor that serves while it adopts. */
static void snapshot_extras_of_takeovers(void **state)
{
    struct fixture *f = *state;
    struct command_machine *machine = &f->machine;
    struct buf *out = &f->trace;

    machine->database.rule = LEASE_RULE_ON;
    machine->database.succeeded_ms = 2;
    machine->database.was_released = true;
    machine->registry.is_incomplete = true;
    extras_put(machine, out, machine_extras, machine);
    assert_hex(out, "aa0000000a01000000000000000201"
                    "ab0000000101");
    machine->registry.is_incomplete = false;
}

static void the_table_of_workers(void **state)
{
    struct fixture *f = *state;
    const struct bytes labels = bytes_of("t\0\0\0\0", 5);

    assert_ok(apply(f, (struct command){COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_7}));
    assert_ok(apply(
        f, (struct command){COMMAND_IMPORT_WORKERS,
                            .backup.record =
                                bytes_of("\0\0\0\1a\1\0\0\0\5t\0\0\0\0", 15)}));
    assert_int_equal(worker_of(f, "a")->standing, WORKER_CORDONED);
    assert_true(bytes_equal(worker_of(f, "a")->labels, labels));
    buf_clear(&f->trace);
    worker_records_encode(&f->machine.registry, &f->trace);
    assert_hex(&f->trace, "000000016101000000057400000000");
}

static void the_journal_record_of_a_takeover(void **state)
{
    struct buf *out = &((struct fixture *)*state)->trace;

    journal_record_encode(out,
                          &(struct journal_record){.type = JOURNAL_SUCCEEDED,
                                                   .index = 1,
                                                   .text = text("released"),
                                                   .cluster = 2,
                                                   .other = 3});
    assert_hex(out, "e20203590021260000000000000000"
                    "00000000000000010872656c6561736564"
                    "00000000000000020000000000000003");
}

static void inventories(void **state)
{
    struct buf *out = &((struct fixture *)*state)->trace;

    inventory_begin(out, 1);
    inventory_put(out, text("a"),
                  &(struct state_replica){.promised = 2, .crc = 3, .size = 4});
    inventory_end(out, INVENTORY_END, 0);
    inventory_put_request(
        out, &(struct inventory_request){5, 6, 7, .after = text("a")});
    assert_hex(
        out, "8101000000000000000101610000000436a83a1db8a438238000000000000000"
             "050000000000000006000000000000000761");
}

static void given_all_tables(struct fixture *f)
{
    struct command_machine *machine = &f->machine;
    struct buf bytes;

    assert_ok(apply(f, (struct command){COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_5}));
    buf_init(&bytes, 256);
    config_item_put(
        &bytes, &(struct config_item){.key = text("k"), .value = text("a\1")});
    assert_ok(
        apply(f, (struct command){COMMAND_CONFIGURE,
                                  .config = {.time_ms = 9,
                                             .action = CONFIG_SET,
                                             .items = buf_bytes(&bytes)}}));
    buf_clear(&bytes);
    revocation_put(&bytes, &(struct revocation){serial_of(text("s")), 8});
    assert_ok(revocations_add(&machine->revocations, buf_bytes(&bytes), 0));
    buf_close(&bytes);
    buf_put(&machine->enforced.table, "\1p\0\5t\0\0\0\0", 9);
    assert_ok(enforced_read(&machine->enforced));
    machine->registry.releases = mem_alloc(sizeof(struct releases));
    assert_non_null(machine->registry.releases);
    machine->registry.releases->revision = 1;
    machine->registry.releases->number_last = 2;
    machine->registry.releases->deployment_count = 1;
    machine->registry.releases->deployments[0] =
        (struct deployment){.number = 2,
                            .app = "shop",
                            .from = {"1", {3}, 4},
                            .to = {"2", {5}, 6},
                            .rules = {7, 8, 9, 10, 11, 1, 0, 1},
                            .phase = DEPLOYMENT_REVERTED,
                            .share = 12,
                            .overruled = 13,
                            .has_failed = true,
                            .reason = "why",
                            .started_ms = 14,
                            .changed_ms = 15,
                            .widened_ms = 16,
                            .sandboxes = 17,
                            .writes = 18};
}

static void a_snapshot_of_version_5(void **state)
{
    struct fixture *f = *state;
    struct command_snapshot snapshot = {0};

    given_all_tables(f);
    (void)given_running(f, "x", "a", given_worker(f, "a"));
    worker_of(f, "a")->ordered_epoch = 3;
    worker_of(f, "a")->loss_tag = 4;
    sandbox_of(f, "x")->loss_tag = 5;
    f->machine.loss_tags = (struct command_loss_tags){6, {7}};
    f->machine.takeover = (struct takeover){1, 2, 3, 4, .leavers = {5}};
    f->machine.repositories =
        (struct backups_repositories){{{1, 2, "/b", "n"}}, 1};
    f->machine.database = (struct database){.key = 1,
                                            .owner = 2,
                                            .former_owner = 3,
                                            .generation = 4,
                                            .server = {5, 6, true},
                                            .beat = 7,
                                            .is_adopting = true,
                                            .target = STORE_POSTGRES};
    through_a_snapshot(f, NULL);
    assert_ok(command_snapshot_begin(&snapshot, &f->machine, 1 << 20));
    assert_ok(command_snapshot_make(&snapshot, 1 << 20));
    assert_hex(
        &snapshot.bytes,
        "0000004101000000040000000000000005000000000000000000000000000000"
        "0100000000000000000000000000000000000000000000000100000001000000"
        "00000000000000000d0b000000050000000000000001000000200e0000000000"
        "0000000000000000000000000000000000000000000000000000000000720300"
        "0000016100000010696e6361726e6174696f6e2d303030310000000000000003"
        "0000000000000003000000000000006400000000000000070000000000000000"
        "0000000000000000000000000000000000000000000000000000000000000000"
        "00001e000000090000000000000003040000028b101e00000021060700000000"
        "0000000000000000000000000000000000000000000000000000003c000000b7"
        "0000000000000001000000000000000200000000000000000000000000000000"
        "000100000000000000020000000473686f700000000131030000000000000000"
        "0000000000000000000004000000013205000000000000000000000000000000"
        "000000060000000700000008000000090000000a0000000b010001030000000c"
        "0000010000000003776879000000000000000e000000000000000f0000000000"
        "000011000000000000001200000000000000100000000d46000000200000001c"
        "0000000000000000000000000000000000000073000000000000000850000000"
        "3800000000000000010000000000000002000000000000000300000000000000"
        "0400000000000000050000000601000000000000000700010264000001200000"
        "0000000000010000000000000002000000000000000300000000000000040000"
        "0000000000050000000000000000000000000000000000000000000000000000"
        "0000000000000000000000000000000000000000000000000000000000000000"
        "0000000000000000000000000000000000000000000000000000000000000000"
        "0000000000000000000000000000000000000000000000000000000000000000"
        "0000000000000000000000000000000000000000000000000000000000000000"
        "0000000000000000000000000000000000000000000000000000000000000000"
        "0000000000000000000000000000000000000000000000000000000000000000"
        "0000000000000000000000000000000000000000000000000000000000007300"
        "00001c0100000000000000010000000000000002000000016e000000022f6200"
        "00000e46000000090170000574000000000000001d3200000018000000016b00"
        "0000000000000000000002000000000261010000001a33000000000000000200"
        "000000000000000000000000000009010000001b3200000016000000016b0000"
        "0000000000000000000000000000000000007c04000000017800000004737065"
        "63000000076f7074696f6e730000000370696400000000000000010000000000"
        "0000040000000000000004000000000000000100000000000000000100000200"
        "000000000000070000000000000008000100000000000000000000000000001e"
        "0000000500000002002000000001050000000906000000000000000a");
    command_snapshot_close(&snapshot);
}

/* A new table of the cluster needs a value in given_all_tables(). */
static void each_table_survives_and_can_be_imported(void **state)
{
    struct fixture *f = *state;
    uint32_t items = 0;

    given_all_tables(f);
    through_a_snapshot(f, NULL);
    for (size_t i = 0; i < cluster_table_count; i++) {
        const struct cluster_table *table = &cluster_tables[i];
        struct table_import import = {.run = 1, .time_ms = 1};
        struct command command;

        assert_in_range(strlen(table->name), 1, CLUSTER_TABLE_NAME_SIZE_MAX);
        assert_int_not_equal(strlen(table->name), 8);
        assert_int_not_equal(table->revision(&f->machine), 0);
        buf_clear(&f->trace);
        table->encode(&f->machine, &f->trace);
        import.bytes = buf_bytes(&f->trace);
        assert_true(import.bytes.size > 0 && table->import(&import, &command));
        assert_int_equal(command_since(command.type), table->since);
        items |= 1U << table->manifest_item;
    }
    /* Manifests number them from 5 on, without a gap. */
    assert_int_equal(items, ((1U << cluster_table_count) - 1) << 5);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_machine, tear_down_machine)
    const struct CMUnitTest tests[] = {
        TEST(commands_of_version_5),
        TEST(commands_of_evictions),
        TEST(commands_of_takeovers),
        TEST(commands_of_locks),
        TEST(snapshot_extras_of_takeovers),
        TEST(the_table_of_workers),
        TEST(the_journal_record_of_a_takeover),
        TEST(inventories),
        TEST(a_snapshot_of_version_5),
        TEST(each_table_survives_and_can_be_imported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
