/* SPDX-License-Identifier: Apache-2.0
 * Commands as bytes: round trips, limits, every truncation. */
#include "base/buf.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "command/command.h"
#include "lib/test.h"

#include <stdio.h>
#include <string.h>

enum { BATCH_SIZE_MAX = 1 << 20 };

static struct bytes text(const char *string)
{
    return bytes_of_string(string);
}

#define CLOCK    UINT64_C(0x2233445566778899)
#define MEMBER   UINT64_C(0x445566778899aabb)
#define EPOCH    UINT64_C(0x5566778899aabbcc)
#define INSTANCE UINT64_C(0x66778899aabbccdd)

static struct command_agent full_agent(void)
{
    return (struct command_agent){.incarnation = text("0123456789abcdef"),
                                  .clock = CLOCK,
                                  .term_ms = 6000,
                                  .extension_ms = 7000,
                                  .renewed_index = 0x33445566778899aa,
                                  .member = MEMBER,
                                  .capacity = {.cpu = 1000, .memory = 2000},
                                  .sandboxes_max = 3000,
                                  .process = text("the process"),
                                  .serves = SERVES_NONE};
}

static struct command_merge full_merge(void)
{
    return (struct command_merge){.cluster = 0x99aabbccddeeff00,
                                  .attempt = 0x1abbccddeeff0011,
                                  .last_epoch = EPOCH,
                                  .count = 7000,
                                  .merged = text("the wards"),
                                  .spec = text("the spec"),
                                  .options = text("the options"),
                                  .need = {.cpu = 4000, .memory = 5000},
                                  .priority = 9,
                                  .has_run = 1,
                                  .time_s = CLOCK,
                                  .size = 6000,
                                  .about = text("the about")};
}

static struct command_deployment full_deployment(void)
{
    return (struct command_deployment){
        .incarnation = text("0123456789abcdef"),
        .releases = text("the offer"),
        .text = text("the reason"),
        .table = text("the table"),
        .rules = {7, 1000, 2000, 3000, 50, 1, 1, 1},
        .time_ms = CLOCK,
        .writes = 4000,
        .run = INSTANCE,
        .share = 500,
        .step = STEP_FINISH,
        .is_automatic = 1};
}

static bool is_one_of(enum command_type type, const char *names)
{
    char word[32];

    (void)snprintf(word, sizeof(word), " %s ", command_name(type));
    return strstr(names, word) != NULL;
}

/* A command with all fields of its subject set; only those of its type may be
 * encoded. */
static struct command full_command(enum command_type t)
{
    struct command c = {.type = t,
                        .worker = text("worker@host"),
                        .lease = 0x1122334455667788,
                        .id = text("sandbox"),
                        .epoch = EPOCH,
                        .replica_count = 7,
                        .replicas = {1, 2, 3, 4, 5, 6, 7}};

    if (is_one_of(t, " attach attach_process renew extend expire serve ")) {
        c.agent = full_agent();
    } else if (is_one_of(t, " cordon label ")) {
        c.standing = (struct command_standing){.value = WORKER_DRAINING,
                                               .since = EPOCH,
                                               .drain_until = CLOCK,
                                               .labels = text("the meta")};
    } else if (is_one_of(t, " claim change pin ")) {
        c.sandbox =
            (struct command_sandbox){.spec = text("the spec"),
                                     .options = text("the options"),
                                     .need = {.cpu = 4000, .memory = 5000},
                                     .priority = 9,
                                     .is_pinned = 1};
    } else if (is_one_of(t, " started failed stopped return ")) {
        c.report = (struct command_report){.pid = text("the pid"),
                                           .reason = text("the reason")};
    } else if (is_one_of(t, " register unregister update_meta ")) {
        c.name = (struct command_name){.key = text("the name"),
                                       .pid = text("the pid"),
                                       .meta = text("the meta")};
    } else if (is_one_of(t, " keep discard restore restored ")) {
        c.copy = (struct command_copy){.number = 0x8899aabbccddeeff,
                                       .time_s = CLOCK,
                                       .size = 6000,
                                       .about = text("the about"),
                                       .outcome = text("the reason"),
                                       .how = 2};
    } else if (is_one_of(t, " move moved ")) {
        c.replica_set = (struct command_replica_set){.created_epoch = EPOCH,
                                                     .number = EPOCH};
    } else if (is_one_of(t, " mark evict load bury move_evicted bucket "
                            "void_entries ")) {
        c.eviction = (struct command_eviction){text("items"), MEMBER, 9, 1, 2};
    } else if (t == COMMAND_SET_LABEL) {
        c.label = (struct command_label){text("the key"), text("the value")};
    } else if (t == COMMAND_KEPT_STATES) {
        c.kept = (struct command_kept){text("items"), MEMBER, KEPT_STEP_ERASE};
    } else if (t == COMMAND_TAKE_OVER) {
        c.takeover = (struct command_takeover){MEMBER, INSTANCE, 1};
    } else if (is_one_of(t, " put_member drop_member open_session ")) {
        c.member = (struct command_member){.id = MEMBER,
                                           .node = text("m@host"),
                                           .address = text("host:1"),
                                           .instance = INSTANCE,
                                           .nonce = 0x778899aabbccddee};
    } else if (is_one_of(t, " raise await begin pause ")) {
        c.cluster = (struct command_cluster){.version = 7,
                                             .awaited = 7000,
                                             .unused = text("the wards"),
                                             .epoch_base = EPOCH,
                                             .paused_until = CLOCK};
    } else if (is_one_of(t, " note_repository backup_note backup_stop "
                            "import_begin import "
                            "imported import_end adopt set_alarm ")) {
        c.backup = (struct command_backup){.run = INSTANCE,
                                           .time_ms = CLOCK,
                                           .duration_ms = 1000,
                                           .sandboxes = 2000,
                                           .copies = 3000,
                                           .size = 4000,
                                           .name = text("the name"),
                                           .ancestors = text("ancestor"),
                                           .place = 5000,
                                           .location = text("the location"),
                                           .record = text("the record"),
                                           .job = BACKUPS_DRILL,
                                           .has_failed = 1};
    } else if (is_one_of(t, " database adopt_begin succeed lease_rule ")) {
        c.database = (struct command_database){.key = MEMBER,
                                               .time_ms = 3000,
                                               .restored_ms = 4000,
                                               .was_released = 1,
                                               .rule = LEASE_RULE_RELEASED,
                                               .owner = INSTANCE,
                                               .system = CLOCK,
                                               .number = 1000,
                                               .ancestor = 2000,
                                               .timeline = 3,
                                               .is_synchronous = 1,
                                               .action = DATABASE_ADOPTED};
    } else if (t == COMMAND_IMPORT_POLICIES || t == COMMAND_IMPORT_WORKERS) {
        c.backup = (struct command_backup){.record = text("the table")};
    } else if (t == COMMAND_LOCK || t == COMMAND_LOCK_EPHEMERAL ||
               t == COMMAND_UNLOCK) {
        c.lock = (struct command_lock){.holder = text("the holder"),
                                       .ttl_ms = 7000,
                                       .rf = 5,
                                       .is_acquisition = 1,
                                       .is_lost = 1};
    } else if (t == COMMAND_REVOKE) {
        c.revocation = (struct command_revocation){
            .time_s = CLOCK, .entries = text("the entries")};
    } else if (is_one_of(t, " configure ")) {
        c.config = (struct command_config){.expected = EPOCH,
                                           .time_ms = CLOCK,
                                           .items = text("the items"),
                                           .action = CONFIG_RESTORE};
    } else if (is_one_of(t, " offer deploy deploy_step deploy_import ")) {
        c.deployment = full_deployment();
    } else if (is_one_of(t, " recover ")) {
        c.recovery = (struct command_recovery){
            .member = MEMBER, .cluster = INSTANCE, .jump = EPOCH};
    } else if (t >= COMMAND_RECEIVE && t <= COMMAND_STAY) {
        c.merge = full_merge();
    }
    return c;
}

static void assert_decoded(const struct command *c, const struct command *want)
{
    struct buf actual;
    struct buf expected;

    buf_init(&actual, BATCH_SIZE_MAX);
    buf_init(&expected, BATCH_SIZE_MAX);
    command_encode(&actual, c);
    command_encode(&expected, want);
    assert_ok(buf_error(&expected));
    assert_bytes(buf_bytes(&actual), expected.data, expected.size);
    buf_close(&actual);
    buf_close(&expected);
}

/* The checksums of the same commands as encoded by the last release of cluster
 * version 3. */
static void released_commands_keep_their_bytes(void **state)
{
    static const uint32_t crcs[COMMAND_WAKE] = {
        0x9af281a5, 0x66b43841, 0x097f8e38, 0x3c58c9e6, 0x6c1b6827, 0x86bc95e9,
        0xd409c598, 0xb0f4fb9d, 0xcbcf2042, 0x4d1dec3f, 0x6085ba2f, 0x67b4cace,
        0xd4b3ec46, 0x9438d758, 0x4f3bf682, 0xdbd661f7, 0x03e73126, 0x53d6d190,
        0x0ff8b55e, 0x313621d0, 0xef73f4e7, 0x2daf501d, 0x304219d2, 0x967aa052,
        0x38cd8d8b, 0x81748401, 0x069273ac, 0x26507ca1, 0xf67d63b5, 0xecde5ae5,
        0x537a44fd, 0x91d95933, 0x954f0019, 0xb3c35f8b, 0xec2783d4, 0x7675e0b8,
        0x29913ce7, 0x50cc8774, 0x210d1138, 0xfcb43853, 0xa7103470, 0x3d277bf9,
        0x18d98cce, 0x3cf4c3a4, 0xfaf5ddaa, 0x89c9cabd, 0xf0588ca7, 0x8b9e9a9e,
        0x162657a5, 0x7a358e8e, 0x0c343766,
    };
    struct buf batch;

    (void)state;
    buf_init(&batch, BATCH_SIZE_MAX);
    for (int type = COMMAND_ATTACH; type <= COMMAND_WAKE; type++) {
        struct command full = full_command((enum command_type)type);

        buf_clear(&batch);
        command_encode(&batch, &full);
        assert_int_equal(crc32c(0, buf_bytes(&batch)), crcs[type - 1]);
    }
    buf_close(&batch);
}

static void every_command_comes_through(void **state)
{
    struct buf batch;
    struct cursor cursor;
    struct command command;

    (void)state;
    buf_init(&batch, BATCH_SIZE_MAX);
    for (int type = COMMAND_ATTACH; type <= COMMAND_TYPE_LAST; type++) {
        struct command full = full_command((enum command_type)type);

        command_encode(&batch, &full);
    }
    assert_ok(buf_error(&batch));
    cursor = cursor_of(buf_bytes(&batch));
    for (int type = COMMAND_ATTACH; type <= COMMAND_TYPE_LAST; type++) {
        struct command full = full_command((enum command_type)type);

        assert_ok(command_decode(&cursor, &command));
        assert_decoded(&command, &full);
    }
    assert_err(command_decode(&cursor, &command), ERR_NOT_FOUND);
    buf_close(&batch);
}

static void bytes_are_what_the_log_has(void **state)
{
    struct buf batch;
    struct command renew = {.type = COMMAND_RENEW,
                            .worker = text("w@h"),
                            .lease = 5,
                            .agent.clock = 0x0102};

    (void)state;
    buf_init(&batch, BATCH_SIZE_MAX);
    command_encode(&batch, &renew);
    assert_bytes(buf_bytes(&batch),
                 "\0\0\0\x18\2\0\0\0\3w@h"
                 "\0\0\0\0\0\0\0\5\0\0\0\0\0\0\1\2",
                 28);
    buf_close(&batch);
}

static void a_request_id_comes_through(void **state)
{
    const struct request_id id = {.member = 1, .session = 2, .number = 3};
    struct command full;
    struct command command;
    struct buf batch;
    struct cursor cursor;

    (void)state;
    buf_init(&batch, BATCH_SIZE_MAX);
    for (int type = COMMAND_ATTACH; type < COMMAND_OPEN_SESSION; type++) {
        full = full_command((enum command_type)type);
        full.request = id;
        command_encode(&batch, &full);
    }
    assert_ok(buf_error(&batch));
    cursor = cursor_of(buf_bytes(&batch));
    for (int type = COMMAND_ATTACH; type < COMMAND_OPEN_SESSION; type++) {
        full = full_command((enum command_type)type);
        full.request = id;
        assert_ok(command_decode(&cursor, &command));
        assert_decoded(&command, &full);
        assert_memory_equal(&command.request, &id, sizeof(id));
    }
    buf_clear(&batch);
    command_encode(&batch, &(struct command){.type = COMMAND_STOP,
                                             .request = id,
                                             .id = text("s")});
    assert_bytes(buf_bytes(&batch),
                 "\0\0\0\x1e\x89\0\0\0\0\0\0\0\1\0\0\0\0\0\0\0\2"
                 "\0\0\0\0\0\0\0\3\0\0\0\1s",
                 34);
    buf_close(&batch);
}

/* The first `size` bytes, in a block of their own so that sanitizers see a
 * read beyond. */
static int decode_copy(struct bytes bytes, size_t size)
{
    uint8_t *copy = mem_copy(bytes.data, size);
    struct cursor cursor = cursor_of(bytes_of(copy, size));
    struct cursor before = cursor;
    struct command command = {.epoch = 77};
    int rv = command_decode(&cursor, &command);

    if (rv != 0) {
        assert_ptr_equal(cursor.next, before.next);
        assert_int_equal(command.epoch, 77);
    }
    mem_free(copy);
    return rv;
}

static void every_truncation_is_an_error(void **state)
{
    struct buf batch;

    (void)state;
    buf_init(&batch, BATCH_SIZE_MAX);
    for (int type = COMMAND_ATTACH; type <= COMMAND_TYPE_LAST; type++) {
        struct command full = full_command((enum command_type)type);

        if (type < COMMAND_OPEN_SESSION && type % 2 == 0) {
            full.request = (struct request_id){1, 2, 3};
        }
        buf_clear(&batch);
        command_encode(&batch, &full);
        assert_ok(decode_copy(buf_bytes(&batch), batch.size));
        assert_err(decode_copy(buf_bytes(&batch), 0), ERR_NOT_FOUND);
        for (size_t size = 1; size < batch.size; size++) {
            assert_err(decode_copy(buf_bytes(&batch), size), ERR_TRUNCATED);
            if (size >= 4) {
                /* A block that is whole, with a command that is not. */
                buf_patch_u32(&batch, 0, (uint32_t)size - 4);
                assert_err(decode_copy(buf_bytes(&batch), size), ERR_MALFORMED);
                buf_patch_u32(&batch, 0, (uint32_t)batch.size - 4);
            }
        }
        buf_put_u8(&batch, 0);
        buf_patch_u32(&batch, 0, (uint32_t)batch.size - 4);
        assert_err(decode_copy(buf_bytes(&batch), batch.size), ERR_MALFORMED);
    }
    buf_close(&batch);
}

static void unknown_types_are_malformed(void **state)
{
    (void)state;
    assert_err(decode_copy(bytes_of("\0\0\0\0", 4), 4), ERR_MALFORMED);
    assert_err(decode_copy(bytes_of("\0\0\0\1\0", 5), 5), ERR_MALFORMED);
    assert_err(decode_copy(bytes_of("\0\0\0\1\177", 5), 5), ERR_MALFORMED);
    assert_err(decode_copy(bytes_of("\0\0\0\1\377", 5), 5), ERR_MALFORMED);
}

/* Must be refused by validation and by encoding, with the batch as it was. */
static void assert_refused(const struct command *command)
{
    struct command good = full_command(COMMAND_STOP);
    struct buf batch;
    size_t size;

    buf_init(&batch, BATCH_SIZE_MAX);
    command_encode(&batch, &good);
    size = batch.size;
    assert_err(command_validate(command), ERR_LIMIT);
    command_encode(&batch, command);
    assert_err(buf_error(&batch), ERR_LIMIT);
    assert_int_equal(batch.size, size);
    buf_close(&batch);
}

struct size_case {
    enum command_type type;
    size_t offset; /* of a struct bytes in struct command */
    size_t min;
    size_t max;
};

#define AT(member) offsetof(struct command, member)

static void sizes_have_limits(void **state)
{
    static const uint8_t zeros[REGISTRY_SPEC_SIZE_MAX + 1];
    static const struct size_case cases[] = {
        {COMMAND_ATTACH, AT(worker), 1, 255},
        {COMMAND_ATTACH, AT(agent.incarnation), 16, 16},
        {COMMAND_CLAIM, AT(id), 1, 255},
        {COMMAND_CLAIM, AT(sandbox.spec), 0, 65536},
        {COMMAND_CLAIM, AT(sandbox.options), 0, 16384},
        {COMMAND_STARTED, AT(report.pid), 1, 512},
        {COMMAND_REGISTER, AT(name.pid), 1, 512},
        {COMMAND_UNREGISTER, AT(name.pid), 0, 512},
        {COMMAND_FAILED, AT(report.reason), 0, 1024},
        {COMMAND_STOPPED, AT(report.reason), 0, 1024},
        {COMMAND_REGISTER, AT(name.key), 1, 255},
        {COMMAND_REGISTER, AT(name.meta), 0, 16384},
        {COMMAND_PUT_MEMBER, AT(member.node), 1, 255},
        {COMMAND_PUT_MEMBER, AT(member.address), 0, 255},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct command command = full_command(cases[i].type);
        struct bytes bytes = bytes_of(zeros, cases[i].max);
        uint8_t *at = (uint8_t *)&command + cases[i].offset;

        memcpy(at, &bytes, sizeof(bytes));
        assert_ok(command_validate(&command));
        bytes.size = cases[i].min;
        memcpy(at, &bytes, sizeof(bytes));
        assert_ok(command_validate(&command));
        bytes.size = cases[i].max + 1;
        memcpy(at, &bytes, sizeof(bytes));
        assert_refused(&command);
        if (cases[i].min > 0) {
            bytes.size = cases[i].min - 1;
            memcpy(at, &bytes, sizeof(bytes));
            assert_refused(&command);
        }
    }
}

static void numbers_have_limits(void **state)
{
    struct command command = full_command(COMMAND_CLAIM);

    (void)state;
    command.sandbox.priority = 10;
    assert_refused(&command);
    command = full_command(COMMAND_CLAIM);
    command.replica_count = 8;
    assert_refused(&command);
    command = full_command(COMMAND_CLAIM);
    command.replicas[6] = 0;
    assert_refused(&command);
    command.replicas[6] = command.replicas[0];
    assert_refused(&command);
    command.replica_count = 6; /* the seventh does not count then */
    assert_ok(command_validate(&command));
    command = full_command(COMMAND_ATTACH);
    command.agent.member = 0;
    assert_refused(&command);
    command = full_command(COMMAND_OPEN_SESSION);
    command.member.nonce = 0;
    assert_refused(&command);
}

static void request_ids_are_whole(void **state)
{
    static const struct request_id cases[] = {{0, 0, 1}, {0, 1, 0}, {1, 0, 0},
                                              {0, 1, 1}, {1, 0, 1}, {1, 1, 0}};
    struct command command = full_command(COMMAND_OPEN_SESSION);
    struct buf batch;

    (void)state;
    command.request = (struct request_id){1, 1, 1};
    assert_refused(&command);
    buf_init(&batch, BATCH_SIZE_MAX);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        command = full_command(COMMAND_STOP);
        command.request = cases[i];
        assert_refused(&command);
        command.request = (struct request_id){1, 1, 1};
        buf_clear(&batch);
        command_encode(&batch, &command);
        batch.data[5 + 7] = (uint8_t)cases[i].member;
        batch.data[5 + 15] = (uint8_t)cases[i].session;
        batch.data[5 + 23] = (uint8_t)cases[i].number;
        assert_err(decode_copy(buf_bytes(&batch), batch.size), ERR_MALFORMED);
    }
    /* None at all has another form. */
    memset(batch.data + 5, 0, 24);
    assert_err(decode_copy(buf_bytes(&batch), batch.size), ERR_MALFORMED);
    buf_close(&batch);
}

static void limits_are_checked_when_decoding(void **state)
{
    struct command claim = full_command(COMMAND_CLAIM);
    struct buf batch;
    size_t at;

    (void)state;
    buf_init(&batch, BATCH_SIZE_MAX);
    command_encode(&batch, &claim);
    /* The end: priority, count, 7 replicas. */
    at = batch.size - 2 - 7 * 8;
    assert_int_equal(batch.data[at], 9);
    batch.data[at] = 10;
    assert_err(decode_copy(buf_bytes(&batch), batch.size), ERR_MALFORMED);
    batch.data[at] = 9;
    batch.data[at + 1] = 8;
    assert_err(decode_copy(buf_bytes(&batch), batch.size), ERR_MALFORMED);
    batch.data[at + 1] = 7;
    assert_ok(decode_copy(buf_bytes(&batch), batch.size));
    batch.data[batch.size - 1] = 1; /* twice the same replica */
    assert_err(decode_copy(buf_bytes(&batch), batch.size), ERR_MALFORMED);
    buf_close(&batch);
}

static void full_batch_keeps_what_it_has(void **state)
{
    struct command stop = full_command(COMMAND_STOP);
    struct buf batch;
    struct cursor cursor;
    struct command command;

    (void)state;
    /* 4 + 1 + 4 + 7 bytes each. */
    buf_init(&batch, 16 + 15);
    command_encode(&batch, &stop);
    assert_ok(buf_error(&batch));
    command_encode(&batch, &stop);
    assert_err(buf_error(&batch), ERR_LIMIT);
    command_encode(&batch, &stop);
    assert_int_equal(batch.size, 16);
    cursor = cursor_of(buf_bytes(&batch));
    assert_ok(command_decode(&cursor, &command));
    assert_err(command_decode(&cursor, &command), ERR_NOT_FOUND);
    buf_close(&batch);
}

static void no_memory_is_the_batch_error(void **state)
{
    struct command stop = full_command(COMMAND_STOP);
    struct buf batch;

    (void)state;
    buf_init(&batch, BATCH_SIZE_MAX);
    mem_fail_after(0);
    command_encode(&batch, &stop);
    mem_fail_after(UINT64_MAX);
    assert_err(buf_error(&batch), ERR_NOMEM);
    assert_int_equal(batch.size, 0);
    buf_close(&batch);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_command_comes_through),
        cmocka_unit_test(released_commands_keep_their_bytes),
        cmocka_unit_test(bytes_are_what_the_log_has),
        cmocka_unit_test(a_request_id_comes_through),
        cmocka_unit_test(every_truncation_is_an_error),
        cmocka_unit_test(unknown_types_are_malformed),
        cmocka_unit_test(sizes_have_limits),
        cmocka_unit_test(numbers_have_limits),
        cmocka_unit_test(request_ids_are_whole),
        cmocka_unit_test(limits_are_checked_when_decoding),
        cmocka_unit_test(full_batch_keeps_what_it_has),
        cmocka_unit_test(no_memory_is_the_batch_error),
    };

    return cmocka_run_group_tests_name("command_codec", tests, NULL, NULL);
}
