/* SPDX-License-Identifier: Apache-2.0
 * The bytes of the messages about entries, which members of earlier releases
 * send and read. */
#include "command/entry_message.h"
#include "lib/test.h"

enum { REQUEST = 130, ANSWER = 131, SLOTS = 8 };

struct layout {
    struct entry_message message;
    uint8_t tag;
    uint8_t kind;
    uint8_t flag;
    uint64_t slots[SLOTS];
};

#define VIEW .is_answer = true, .store = {2, 4, 5, 6, 7, 8}

static const struct layout layouts[] = {
    {{.kind = ENTRIES_READ}, REQUEST, 0, 0, {0}},
    {{.kind = ENTRIES_READ, .read = {true}}, REQUEST, 0, 0, {1}},
    {{.kind = ENTRIES_SCAN, .scan = {9}}, REQUEST, 1, 0, {9}},
    {{.kind = ENTRIES_BUCKET, .bucket = {9}}, REQUEST, 2, 0, {9}},
    {{.kind = ENTRIES_ALARMS, .alarms = {.after_ms = 8, .until_ms = 9}},
     REQUEST,
     3,
     0,
     {8, 9}},
    {{.kind = ENTRIES_CHANGES, .changes = {9}}, REQUEST, 4, 0, {9}},
    {{.kind = ENTRIES_WRITE, .write = {9}}, REQUEST, 5, 0, {9}},
    {{.kind = ENTRIES_FETCH, .fetch = {true, 9}}, REQUEST, 6, 0, {1, 9}},
    {{.kind = ENTRIES_REPORT,
      .report = {.applied = 1,
                 .compared = 2,
                 .failed_sets = 3,
                 .synced = 7,
                 .has_writes = true}},
     REQUEST,
     7,
     1,
     {1, 2, 3, 0, 0, 0, 7, 0}},
    {{.kind = ENTRIES_WIPE, .wipe = {9}}, REQUEST, 16, 0, {9}},
    {{.kind = ENTRIES_SCAN, .has_more = true, VIEW},
     ANSWER,
     1,
     1,
     {0, 2, 0, 4, 5, 6, 7, 8}},
    {{.kind = ENTRIES_CHANGES, VIEW, .last_change = 9},
     ANSWER,
     4,
     0,
     {9, 2, 0, 4, 5, 6, 7, 8}},
    {{.kind = ENTRIES_WRITE, VIEW, .is_behind = true},
     ANSWER,
     5,
     1,
     {0, 2, 0, 4, 5, 6, 7, 8}},
    {{.kind = ENTRIES_SCRUB, VIEW, .damaged_count = 9},
     ANSWER,
     10,
     0,
     {9, 2, 0, 4, 5, 6, 7, 8}},
};

static void put_expected(struct buf *out, const struct layout *layout,
                         const struct entry_message *message)
{
    buf_put_u8(out, layout->tag);
    buf_put_u8(out, 1); /* ERR_BUSY */
    buf_put_u8(out, layout->kind);
    buf_put_u8(out, layout->flag);
    buf_put_u32(out, message->limit);
    buf_put_u64(out, message->ticket);
    buf_put_u64(out, message->epoch);
    for (size_t i = 0; i < SLOTS; i++) {
        buf_put_u64(out, layout->slots[i]);
    }
    buf_put_block(out, message->id);
    buf_put_block(out, message->prefix);
    buf_put_bytes(out, message->items);
}

static void assert_encodes_as(const struct entry_message *message,
                              const struct buf *expected)
{
    struct buf out;

    buf_init(&out, ENTRIES_MESSAGE_SIZE_MAX);
    entry_message_encode(&out, message);
    assert_int_equal(out.size, expected->size);
    assert_memory_equal(out.data, expected->data, out.size);
    buf_close(&out);
}

static void each_field_keeps_its_place(void **state)
{
    (void)state;
    for (size_t i = 0; i < sizeof(layouts) / sizeof(layouts[0]); i++) {
        struct entry_message message = layouts[i].message;
        struct entry_message decoded;
        struct buf expected;

        message.rv = ERR_BUSY;
        message.limit = 11;
        message.ticket = 12;
        message.epoch = 13;
        message.id = bytes_of_string("id");
        message.prefix = bytes_of_string("prefix");
        message.items = bytes_of_string("items");
        buf_init(&expected, ENTRIES_MESSAGE_SIZE_MAX);
        put_expected(&expected, &layouts[i], &message);
        assert_encodes_as(&message, &expected);
        assert_ok(entry_message_decode(buf_bytes(&expected), &decoded));
        assert_encodes_as(&decoded, &expected);
        buf_close(&expected);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_field_keeps_its_place),
    };

    return cmocka_run_group_tests_name("entry_message", tests, NULL, NULL);
}
