/* SPDX-License-Identifier: Apache-2.0
 * Brief questions to the state store, for a version without its value: they
 * are answered while the disk is busy, and miss nothing. */
#include "unit/store/state/state_db_fixture.h"

#include <errno.h>
#include <stdatomic.h>
#include <sys/syscall.h>

enum { HELD_BACK = 3, MANY = 40000 };

static pthread_mutex_t disk = PTHREAD_MUTEX_INITIALIZER;
static atomic_bool is_failing;

/* Takes the place of the C library's: a disk that takes its time, or fails. */
int fdatasync(int fd)
{
    (void)pthread_mutex_lock(&disk);
    (void)pthread_mutex_unlock(&disk);
    if (is_failing) {
        errno = EIO;
        return -1;
    }
    return (int)syscall(SYS_fdatasync, fd);
}

static enum state_status ask_briefly(struct fixture *fixture, const char *id,
                                     uint64_t created_epoch)
{
    enum state_status status =
        ask(fixture, (struct state_message){.kind = STATE_KIND_READ,
                                            .is_brief = true,
                                            .created_epoch = created_epoch,
                                            .id = bytes_of_string(id)});

    assert_false(fixture->answer.has_value);
    return status;
}

static void assert_version(struct fixture *fixture, const char *id,
                           uint64_t epoch, uint64_t seq)
{
    assert_int_equal(ask_briefly(fixture, id, 0), STATE_STATUS_OK);
    assert_true(fixture->answer.has_version);
    assert_int_equal(fixture->answer.stamp.version.epoch, epoch);
    assert_int_equal(fixture->answer.stamp.version.seq, seq);
}

static void a_brief_question_gets_the_newest_version(void **state)
{
    struct fixture *fixture = *state;
    struct bytes value = bytes_of_string("value");

    assert_int_equal(ask_briefly(fixture, "a", 0), STATE_STATUS_OK);
    assert_false(fixture->answer.has_version);
    for (uint64_t seq = 1; seq <= 3; seq++) {
        assert_int_equal(write_value(fixture, "a", 5, seq, value),
                         STATE_STATUS_OK);
        assert_version(fixture, "a", 5, seq);
    }
    assert_int_equal(ask_briefly(fixture, "a", 6), STATE_STATUS_OK);
    assert_false(fixture->answer.has_version);
    assert_int_equal(write_value(fixture, "a", 5, 1, value),
                     STATE_STATUS_STALE_VERSION);
    assert_version(fixture, "a", 5, 3);
    assert_int_equal(promise(fixture, "a", 8), STATE_STATUS_OK);
    assert_version(fixture, "a", 5, 3);
    assert_int_equal(fixture->answer.promised, 8);
    assert_int_equal(write_value(fixture, "a", 8, 0, value), STATE_STATUS_OK);
    assert_version(fixture, "a", 8, 0);
    assert_ok(state_db_delete(fixture->db, bytes_of_string("a"), 8));
    assert_nothing(fixture, "a");
    assert_int_equal(ask_briefly(fixture, "a", 0), STATE_STATUS_OK);
    assert_false(fixture->answer.has_version);
    reopen_db(fixture, MAP_SIZE);
    assert_int_equal(ask_briefly(fixture, "a", 0), STATE_STATUS_OK);
    assert_false(fixture->answer.has_version);
}

static void it_does_not_wait_for_the_disk(void **state)
{
    struct fixture *fixture = *state;
    struct state_message write =
        make_write("a", 5, 1, bytes_of_string("value"));

    assert_int_equal(ask(fixture, write), STATE_STATUS_OK);
    (void)pthread_mutex_lock(&disk);
    for (uint64_t i = 0; i < HELD_BACK; i++) {
        write.ticket = 1000 + i;
        write.stamp.version.seq = 2 + i;
        assert_ok(submit(fixture, &write));
    }
    /* The writes that wait have their numbers. */
    assert_version(fixture, "a", 5, 1 + HELD_BACK);
    (void)pthread_mutex_unlock(&disk);
    for (uint64_t i = 0; i < HELD_BACK; i++) {
        take(fixture);
        assert_int_equal(fixture->answer.ticket, 1000 + i);
        assert_int_equal(fixture->answer.status, STATE_STATUS_OK);
    }
    assert_version(fixture, "a", 5, 1 + HELD_BACK);
}

/* The repair asks this way whether the replica is current. */
static void a_refused_write_leaves_no_version(void **state)
{
    struct fixture *fixture = *state;
    struct bytes value = bytes_of_string("value");
    enum state_status status;

    assert_int_equal(write_value(fixture, "a", 5, 1, value), STATE_STATUS_OK);
    is_failing = true;
    status = write_value(fixture, "a", 5, 2, value);
    is_failing = false;
    assert_int_equal(status, STATE_STATUS_IO);
    /* A repetition of the first write brings the record back into memory. */
    assert_int_equal(write_value(fixture, "a", 5, 1, value), STATE_STATUS_OK);
    assert_version(fixture, "a", 5, 1);
}

/* More ids than are kept in memory; each question has the answer of its own
 * id. */
static void many_ids_are_told_apart(void **state)
{
    struct fixture *fixture = *state;
    char id[32];

    for (uint64_t i = 1; i <= MANY; i++) {
        struct state_message write;

        (void)snprintf(id, sizeof(id), "id-%llu", (unsigned long long)i);
        write = make_write(id, i, 1, bytes_of_string("x"));
        assert_ok(submit(fixture, &write));
        if (i % 1000 == 0) {
            for (int k = 0; k < 1000; k++) {
                take(fixture);
                assert_int_equal(fixture->answer.status, STATE_STATUS_OK);
            }
        }
    }
    for (uint64_t i = 1; i <= MANY; i += 97) {
        (void)snprintf(id, sizeof(id), "id-%llu", (unsigned long long)i);
        assert_version(fixture, id, i, 1);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_brief_question_gets_the_newest_version),
        TEST(it_does_not_wait_for_the_disk),
        TEST(a_refused_write_leaves_no_version),
        TEST(many_ids_are_told_apart),
    };

    return cmocka_run_group_tests_name("state_recent", tests, NULL, NULL);
}
