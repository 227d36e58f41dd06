/* SPDX-License-Identifier: Apache-2.0
 * Appends in the state store. The value of write N is the first bytes of one
 * text. */
#include "state_db_fixture.h"

enum { STEP = 100, TEXT_SIZE = 512 * 1024 };

static uint8_t text[TEXT_SIZE];
static size_t first_size;

static struct bytes value_of(uint64_t seq)
{
    return bytes_of(text, first_size + (seq - 1) * STEP);
}

static struct state_message append_of(uint64_t base, uint64_t seq)
{
    struct state_message write = make_write("a", 1, seq, value_of(seq));
    size_t size = value_of(base).size;

    write.base = (struct state_base){
        .seq = base, .size = (uint32_t)size, .crc = crc32c(0, value_of(base))};
    write.value = bytes_of(text + size, write.value.size - size);
    return write;
}

static void given_value(struct fixture *fixture, size_t size)
{
    for (size_t i = 0; i < TEXT_SIZE; i++) {
        text[i] = (uint8_t)(i * i / 7);
    }
    first_size = size;
    assert_int_equal(write_value(fixture, "a", 1, 1, value_of(1)),
                     STATE_STATUS_OK);
}

static void append_and_reopen(struct fixture *fixture, size_t size)
{
    given_value(fixture, size);
    for (uint64_t seq = 2; seq <= 12; seq++) {
        assert_int_equal(ask(fixture, append_of(seq - 1, seq)),
                         STATE_STATUS_OK);
        if (seq % 4 == 0) {
            reopen_db(fixture, MAP_SIZE);
        }
        if (seq % 3 != 0) {
            assert_stored(fixture, "a", 1, seq, value_of(seq));
        }
    }
    assert_int_equal(promise(fixture, "a", 2), STATE_STATUS_OK);
    assert_true(bytes_equal(fixture->answer.value, value_of(12)));
    assert_int_equal(ask(fixture, append_of(12, 13)), STATE_STATUS_STALE_EPOCH);
    /* A whole value replaces the pieces, too. */
    assert_int_equal(write_value(fixture, "a", 2, 1, value_of(2)),
                     STATE_STATUS_OK);
    reopen_db(fixture, MAP_SIZE);
    assert_stored(fixture, "a", 2, 1, value_of(2));
}

static void a_small_value_grows(void **state)
{
    append_and_reopen(*state, 10);
}

static void a_large_value_grows(void **state)
{
    append_and_reopen(*state, TEXT_SIZE - 20 * STEP);
}

static void a_replica_needs_a_version_in_the_range(void **state)
{
    struct fixture *fixture = *state;
    struct state_message other;

    first_size = 10;
    assert_int_equal(ask(fixture, append_of(1, 2)), STATE_STATUS_NO_BASE);
    given_value(fixture, 10);
    assert_int_equal(ask(fixture, append_of(2, 3)), STATE_STATUS_NO_BASE);
    assert_int_equal(fixture->answer.stamp.version.seq, 1);
    assert_int_equal(ask(fixture, append_of(1, 3)), STATE_STATUS_OK);
    assert_int_equal(ask(fixture, append_of(1, 3)), STATE_STATUS_OK);
    assert_int_equal(ask(fixture, append_of(2, 5)), STATE_STATUS_OK);
    assert_int_equal(ask(fixture, append_of(3, 4)), STATE_STATUS_STALE_VERSION);
    assert_stored(fixture, "a", 1, 5, value_of(5));
    /* Equal bytes of another epoch are no base, nor are other bytes. */
    other = append_of(5, 6);
    other.stamp.version.epoch = 2;
    assert_int_equal(ask(fixture, other), STATE_STATUS_NO_BASE);
    text[0] ^= 1;
    assert_int_equal(ask(fixture, append_of(5, 6)), STATE_STATUS_NO_BASE);
}

/* They share a transaction, or wait for each other. */
static void appends_are_submitted_at_once(void **state)
{
    struct fixture *fixture = *state;

    given_value(fixture, 10);
    for (uint64_t seq = 2; seq <= 50; seq++) {
        struct state_message write = append_of(seq - 1, seq);

        assert_ok(submit(fixture, &write));
    }
    for (uint64_t seq = 2; seq <= 50; seq++) {
        take(fixture);
        assert_int_equal(fixture->answer.status, STATE_STATUS_OK);
    }
    assert_stored(fixture, "a", 1, 50, value_of(50));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_small_value_grows),
        TEST(a_large_value_grows),
        TEST_PLACED(a_large_value_grows),
        TEST(a_replica_needs_a_version_in_the_range),
        TEST(appends_are_submitted_at_once),
    };

    return cmocka_run_group_tests_name("state_pieces", tests, NULL, NULL);
}
