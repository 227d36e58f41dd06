/* SPDX-License-Identifier: Apache-2.0 */
#include "base/fields.h"
#include "lib/test.h"

struct sample {
    uint32_t small;
    uint16_t port;
    bool is_set;
    struct bytes borrowed;
    char text[3];
    uint8_t raw[2];
    uint8_t block[1];
    uint32_t count;
    uint64_t ids[2];
};

static const struct field table[] = {
    FIELD_U8_IN(sample, small, 1, 9),
    FIELD_U16(sample, port),
    FIELD_BOOL(sample, is_set),
    FIELD_BYTES(sample, borrowed, 1, 2),
    FIELD_TEXT(sample, text),
    FIELD_RAW(sample, raw),
    FIELD_BLOCK(sample, block),
    FIELD_LIST(sample, ids, count, 0, u64_item),
    {0},
};

static const char encoded[] =
    "\7\1\2\1\0\0\0\1b\0\0\0\2txrw\0\0\0\1k\1\1\2\3\4\5\6\7\10";

static void a_table_reads_and_writes_the_same_bytes(void **state)
{
    struct fields fields = fields_of(bytes_of(encoded, sizeof(encoded) - 1));
    struct sample sample = {.text = {1, 1, 1}};
    struct buf out;

    (void)state;
    assert_true(fields_take(&fields, table, &sample) && fields_end(&fields));
    assert_int_equal(sample.small, 7);
    assert_int_equal(sample.port, 0x102);
    assert_string_equal(sample.text, "tx");
    assert_int_equal(sample.ids[0], 0x0102030405060708);
    buf_init(&out, sizeof(encoded));
    fields_put(&out, table, &sample);
    assert_true(
        bytes_equal(buf_bytes(&out), bytes_of(encoded, sizeof(encoded) - 1)));
    buf_close(&out);
}

static void every_prefix_is_truncated(void **state)
{
    (void)state;
    for (size_t size = 0; size < sizeof(encoded) - 1; size++) {
        struct fields fields = fields_of(bytes_of(encoded, size));
        struct sample sample;

        assert_false(fields_take(&fields, table, &sample));
        assert_err(fields.rv, ERR_TRUNCATED);
    }
}

static void nothing_is_read_after_a_broken_limit(void **state)
{
    static const uint8_t changes[][2] = {{0, 0},  {0, 10}, {7, 0},  {7, 3},
                                         {12, 3}, {20, 0}, {20, 2}, {22, 3}};

    (void)state;
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++) {
        uint8_t changed[sizeof(encoded)] = {0};
        struct fields fields = fields_of(bytes_of(changed, sizeof(changed)));
        struct sample sample = {.count = 1};

        memcpy(changed, encoded, sizeof(encoded));
        changed[changes[i][0]] = changes[i][1];
        assert_false(fields_take(&fields, table, &sample));
        assert_int_equal(sample.count, 0);
        assert_int_equal(take_rest(&fields).size, 0);
        assert_err(fields.rv, ERR_MALFORMED);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_table_reads_and_writes_the_same_bytes),
        cmocka_unit_test(every_prefix_is_truncated),
        cmocka_unit_test(nothing_is_read_after_a_broken_limit),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
