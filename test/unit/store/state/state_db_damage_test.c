/* SPDX-License-Identifier: Apache-2.0
 * Bits of the state store's file that turned over: nothing of it is taken for
 * a state, nor for a promise that was never made, and a coordinator can repair
 * it. */
#include "unit/store/state/state_db_fixture.h"

/* Flips a bit in each place of the file where `pattern` is. */
static void damage(const struct fixture *fixture, struct bytes pattern,
                   size_t offset)
{
    char path[2 * PATH_MAX_SIZE];
    struct stat stat_of;
    uint8_t *bytes;
    uint8_t *found;
    size_t size;
    size_t hits = 0;
    FILE *file;

    file_path(fixture, "state.mdb", path);
    assert_int_equal(stat(path, &stat_of), 0);
    size = (size_t)stat_of.st_size;
    bytes = mem_alloc(size);
    file = fopen(path, "r+");
    assert_non_null(file);
    assert_int_equal(fread(bytes, 1, size, file), size);
    found = bytes;
    while ((found = memmem(found, size - (size_t)(found - bytes), pattern.data,
                           pattern.size)) != NULL) {
        found[offset] ^= 0x20;
        found++;
        hits++;
    }
    assert_true(hits > 0);
    rewind(file);
    assert_int_equal(fwrite(bytes, 1, size, file), size);
    assert_int_equal(fclose(file), 0);
    mem_free(bytes);
}

static void a_damaged_value_is_told_and_can_be_replaced(void **state)
{
    struct fixture *fixture = *state;
    struct bytes one = bytes_of_string("a value that will be damaged");
    struct bytes two = bytes_of_string("a value that stays whole");
    uint64_t epoch = 0;
    uint64_t seq = 0;
    struct buf buf;

    buf_init(&buf, 1024);
    assert_int_equal(write_value(fixture, "a", 3, 1, one), STATE_STATUS_OK);
    assert_int_equal(write_value(fixture, "b", 3, 1, two), STATE_STATUS_OK);
    state_db_close(fixture->db);
    damage(fixture, one, 3);
    open_db(fixture, MAP_SIZE);
    assert_int_equal(read_value(fixture, "a", 0), STATE_STATUS_CORRUPT);
    assert_int_equal(promise(fixture, "a", 4), STATE_STATUS_CORRUPT);
    /* The promise counts, and the version is known. */
    assert_int_equal(fixture->answer.promised, 4);
    assert_true(fixture->answer.has_version);
    assert_int_equal(fixture->answer.stamp.version.seq, 1);
    assert_int_equal(write_value(fixture, "a", 3, 2, two),
                     STATE_STATUS_STALE_EPOCH);
    assert_err(get_settled(fixture, "a", 0, &epoch, &seq, &buf), ERR_CORRUPT);
    assert_int_equal(buf.size, 0);
    assert_stored(fixture, "b", 3, 1, two);
    assert_int_equal(write_value(fixture, "a", 4, 1, one), STATE_STATUS_OK);
    assert_stored(fixture, "a", 4, 1, one);
    buf_close(&buf);
}

/* From the coordinator, which has it from another replica. */
static void a_damaged_value_is_repaired_by_its_own_version(void **state)
{
    struct fixture *fixture = *state;
    struct bytes one = bytes_of_string("a value that will be damaged");

    assert_int_equal(write_value(fixture, "a", 3, 1, one), STATE_STATUS_OK);
    state_db_close(fixture->db);
    damage(fixture, one, 3);
    open_db(fixture, MAP_SIZE);
    assert_int_equal(read_value(fixture, "a", 0), STATE_STATUS_CORRUPT);
    assert_int_equal(write_value(fixture, "a", 3, 1, one), STATE_STATUS_OK);
    assert_stored(fixture, "a", 3, 1, one);
    reopen_db(fixture, MAP_SIZE);
    assert_stored(fixture, "a", 3, 1, one);
}

static void a_damaged_record_is_refused_not_forgotten(void **state)
{
    /* The id, the end of its key, the format and the flags of its record. */
    static const char record[] = "the damaged id\0\1\3";
    struct fixture *fixture = *state;
    struct state_message write =
        make_write("the damaged id", 9, 2, bytes_of_string("mended"));
    const struct state_db_log log = {.may_mend = true, .epoch = 9};
    struct buf mending;

    assert_int_equal(
        write_value(fixture, "the damaged id", 3, 1, bytes_of_string("one")),
        STATE_STATUS_OK);
    state_db_close(fixture->db);
    damage(fixture, bytes_of(record, sizeof(record) - 1), sizeof(record) + 8);
    open_db(fixture, MAP_SIZE);
    assert_int_equal(read_value(fixture, "the damaged id", 0),
                     STATE_STATUS_CORRUPT);
    assert_int_equal(
        write_value(fixture, "the damaged id", 9, 1, bytes_of_string("two")),
        STATE_STATUS_CORRUPT);
    assert_ok(
        state_db_delete(fixture->db, bytes_of_string("the damaged id"), 9));
    assert_int_equal(promise(fixture, "the damaged id", 9),
                     STATE_STATUS_CORRUPT);
    /* Where the only other replica knows what was promised. */
    buf_init(&mending, STATE_MESSAGE_SIZE_MAX);
    assert_ok(state_message_encode(&write, &mending));
    assert_ok(state_db_submit_shared(fixture->db, 7, buf_bytes(&mending),
                                     bytes_of(NULL, 0), NULL, log));
    buf_close(&mending);
    take(fixture);
    assert_int_equal(fixture->answer.status, STATE_STATUS_OK);
    assert_stored(fixture, "the damaged id", 9, 2, write.value);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_damaged_value_is_told_and_can_be_replaced),
        TEST(a_damaged_value_is_repaired_by_its_own_version),
        TEST(a_damaged_record_is_refused_not_forgotten),
    };

    return cmocka_run_group_tests_name("state_db_damage", tests, NULL, NULL);
}
