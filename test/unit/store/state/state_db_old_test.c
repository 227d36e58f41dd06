/* SPDX-License-Identifier: Apache-2.0
 * The two files of the state store are of different times. */
#include "io/sys.h"
#include "store/state/state_writer.h"
#include "unit/store/state/state_db_fixture.h"

static void copy(const struct fixture *fixture, const char *name,
                 struct buf *ret_content)
{
    char path[2 * PATH_MAX_SIZE];

    file_path(fixture, name, path);
    buf_init(ret_content, MAP_SIZE);
    assert_ok(sys_read_file(path, MAP_SIZE, ret_content));
}

static void put_back(const struct fixture *fixture, const char *name,
                     struct buf *content)
{
    char path[2 * PATH_MAX_SIZE];

    file_path(fixture, name, path);
    assert_ok(sys_write_file(path, buf_bytes(content)));
    buf_close(content);
}

static void close_db(struct fixture *fixture)
{
    state_db_close(fixture->db);
    fixture->db = NULL;
}

static void an_older_table_is_refused(void **state)
{
    const struct bytes value = bytes_of_string("value");
    struct fixture *fixture = *state;
    struct buf early;
    struct buf late;

    close_db(fixture);
    copy(fixture, "state.mdb", &early);
    open_db(fixture, MAP_SIZE);
    assert_int_equal(write_value(fixture, "a", 3, 1, value), STATE_STATUS_OK);
    close_db(fixture);
    copy(fixture, "state.mdb", &late);
    put_back(fixture, "state.mdb", &early);
    assert_err(try_open_db(fixture, MAP_SIZE), ERR_CORRUPT);
    put_back(fixture, "state.mdb", &late);
    open_db(fixture, MAP_SIZE);
    assert_stored(fixture, "a", 3, 1, value);
}

static void an_older_journal_undoes_nothing(void **state)
{
    const struct bytes value = bytes_of_string("value");
    struct fixture *fixture = *state;
    struct buf early;

    assert_int_equal(write_value(fixture, "a", 3, 1, value), STATE_STATUS_OK);
    copy(fixture, "state.journal", &early);
    reopen_db(fixture, MAP_SIZE);
    assert_int_equal(write_value(fixture, "a", 3, 2, value), STATE_STATUS_OK);
    close_db(fixture);
    put_back(fixture, "state.journal", &early);
    open_db(fixture, MAP_SIZE);
    assert_stored(fixture, "a", 3, 2, value);
}

static void a_damaged_first_record_is_not_torn(void **state)
{
    struct fixture *fixture = *state;
    struct state_wal journal;
    struct buf content;

    close_db(fixture);
    assert_ok(state_wal_open(&journal, fixture->dir, NULL));
    journal.committed = 7;
    journal.generation = 8;
    for (int i = 0; i < 2; i++) {
        state_wal_begin(&journal);
        assert_ok(state_wal_write(&journal));
    }
    state_wal_close(&journal);
    copy(fixture, "state.journal", &content);
    memset(content.data, 0, STATE_WAL_PAGE);
    put_back(fixture, "state.journal", &content);
    assert_ok(state_wal_open(&journal, fixture->dir, NULL));
    assert_err(state_wal_check(&journal, 7), ERR_CORRUPT);
    assert_ok(state_wal_check(&journal, 8));
    state_wal_close(&journal);
}

/* Writes four records, of which the table gets the first `committed`. The
 * second is then overwritten, as by the second page of the next generation's
 * first record. */
static void lose_second_record(struct fixture *fixture, uint64_t committed)
{
    struct state_writer *writer = mem_alloc(sizeof(*writer));
    struct state_txn txn;
    struct buf journal;
    struct buf table;

    assert_non_null(writer);
    close_db(fixture);
    assert_ok(state_writer_open(writer, fixture->dir, MAP_SIZE, NULL));
    while (writer->journal.number < 4) {
        state_wal_begin(&writer->journal);
        assert_ok(state_wal_write(&writer->journal));
    }
    assert_ok(state_txn_begin(&writer->env, false, &txn));
    assert_ok(state_writer_commit(writer, &txn, committed));
    copy(fixture, "state.journal", &journal);
    copy(fixture, "state.mdb", &table);
    state_writer_close(writer);
    mem_free(writer);
    memset(journal.data + STATE_WAL_PAGE, 'x', STATE_WAL_PAGE);
    put_back(fixture, "state.journal", &journal);
    put_back(fixture, "state.mdb", &table);
}

/* The second start finds the same log, as after another power failure. */
static void a_gap_in_committed_records_is_no_damage(void **state)
{
    const struct bytes value = bytes_of_string("value");
    struct fixture *fixture = *state;
    struct buf journal;

    assert_int_equal(write_value(fixture, "a", 3, 1, value), STATE_STATUS_OK);
    lose_second_record(fixture, 4);
    for (int start = 0; start < 2; start++) {
        copy(fixture, "state.journal", &journal);
        open_db(fixture, MAP_SIZE);
        assert_stored(fixture, "a", 3, 1, value);
        close_db(fixture);
        put_back(fixture, "state.journal", &journal);
    }
}

static void a_gap_before_an_uncommitted_record_is_damage(void **state)
{
    lose_second_record(*state, 3);
    assert_err(try_open_db(*state, MAP_SIZE), ERR_CORRUPT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(an_older_table_is_refused),
        TEST(an_older_journal_undoes_nothing),
        TEST(a_damaged_first_record_is_not_torn),
        TEST(a_gap_in_committed_records_is_no_damage),
        TEST(a_gap_before_an_uncommitted_record_is_damage),
    };

    return cmocka_run_group_tests_name("state_db_old", tests, NULL, NULL);
}
