/* SPDX-License-Identifier: Apache-2.0
 * The state store on a disk that is full or fails for a while: reads, promises
 * and deletes continue, writes come back without a restart, and no block that
 * cannot be read ends the process. */
#include "unit/store/state/state_db_fixture.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/uio.h>

enum {
    DISK_SIZE = 9 * 1024 * 1024, /* the journal fits, with little else */
    VALUE_SIZE = 3000000,
    SMALL_SIZE = 4000,
    PATIENCE = 2000, /* times 10 ms */
};

static atomic_int journal_failures; /* writes of the journal to fail */
static atomic_int meta_failures;    /* writes of LMDB's meta page to fail */
static atomic_int journal_writes;   /* that worked */

/* After a failed write, the disk may have either version of a meta page. */
static _Atomic ino_t file_in_doubt;
static atomic_int pages_written_in_doubt;

static ino_t inode_of(int fd)
{
    struct stat file;

    return fstat(fd, &file) == 0 ? file.st_ino : (ino_t)-1;
}

/* These three take the place of the C library's, for LMDB too. */
int fdatasync(int fd)
{
    if (inode_of(fd) == file_in_doubt) {
        file_in_doubt = 0;
    }
    return (int)syscall(SYS_fdatasync, fd);
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    pages_written_in_doubt += inode_of(fd) == file_in_doubt;
    return syscall(SYS_writev, fd, parts, count);
}

ssize_t pwrite(int fd, const void *data, size_t size, off_t offset)
{
    bool is_journal = size >= 4 && memcmp(data, "QJO1", 4) == 0;
    bool is_meta = !is_journal && size < 4096 && offset < 2L * 4096;
    atomic_int *failures = is_journal ? &journal_failures : &meta_failures;

    if ((is_journal || is_meta) && atomic_load(failures) > 0) {
        file_in_doubt = is_meta ? inode_of(fd) : file_in_doubt;
        atomic_fetch_sub(failures, 1);
        errno = EIO;
        return -1;
    }
    pages_written_in_doubt += !is_meta && inode_of(fd) == file_in_doubt;
    atomic_fetch_add(&journal_writes, is_journal ? 1 : 0);
    return syscall(SYS_pwrite64, fd, data, size, offset);
}

static struct bytes text(const char *value)
{
    return bytes_of_string(value);
}

/* So many bytes that no other `letter` has. */
static struct bytes big(uint8_t *room, char letter, size_t size)
{
    memset(room, letter, size);
    return bytes_of(room, size);
}

static struct rlimit limit_files(rlim_t size)
{
    struct rlimit before;
    struct rlimit limit;

    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    limit = before;
    limit.rlim_cur = size;
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &limit), 0);
    return before;
}

/* Writes until it is taken. */
static void await_written(struct fixture *fixture, const char *id,
                          uint64_t epoch, struct bytes value)
{
    for (int i = 0; i < PATIENCE; i++) {
        if (write_value(fixture, id, epoch, 1, value) == STATE_STATUS_OK) {
            return;
        }
        (void)poll(NULL, 0, 10);
    }
    fail_msg("writes do not come back");
}

/* Writes big values until there is no capacity for another one; how many. */
static char fill_disk(struct fixture *fixture, uint8_t *room)
{
    for (char letter = 'a'; letter <= 'z'; letter++) {
        char id[2] = {letter, 0};
        enum state_status status =
            write_value(fixture, id, 1, 1, big(room, letter, VALUE_SIZE));

        if (status != STATE_STATUS_OK) {
            assert_int_equal(status, STATE_STATUS_NO_SPACE);
            return letter;
        }
        /* What is in the journal goes into the table, if it fits. */
        (void)poll(NULL, 0, 100);
    }
    fail_msg("the disk never was full");
    return 0;
}

static void assert_all(struct fixture *fixture, uint8_t *room, char end)
{
    for (char letter = 'a'; letter < end; letter++) {
        char id[2] = {letter, 0};

        assert_stored(fixture, id, 1, 1, big(room, letter, VALUE_SIZE));
    }
}

static void a_full_disk_reads_promises_and_deletes(void **state)
{
    struct fixture *fixture = *state;
    uint8_t *room = mem_alloc(VALUE_SIZE);
    struct rlimit before;
    char end;

    assert_non_null(room);
    assert_int_equal(write_value(fixture, "old", 1, 1, text("old")),
                     STATE_STATUS_OK);
    before = limit_files(DISK_SIZE);
    end = fill_disk(fixture, room);
    assert_true(end > 'a');
    assert_all(fixture, room, end);
    assert_stored(fixture, "old", 1, 1, text("old"));
    assert_int_equal(promise(fixture, "a", 5), STATE_STATUS_OK);
    assert_int_equal(write_value(fixture, "a", 4, 1, text("late")),
                     STATE_STATUS_STALE_EPOCH);
    assert_ok(state_db_delete(fixture->db, text("old"), 1));
    assert_nothing(fixture, "old");
    /* An empty value is one that was deleted. */
    assert_int_equal(write_value(fixture, "a", 5, 1, text("")),
                     STATE_STATUS_OK);
    assert_stored(fixture, "a", 5, 1, text(""));
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    await_written(fixture, "more", 1, big(room, 'm', VALUE_SIZE));
    reopen_db(fixture, MAP_SIZE);
    assert_stored(fixture, "more", 1, 1, big(room, 'm', VALUE_SIZE));
    assert_stored(fixture, "a", 5, 1, text(""));
    assert_nothing(fixture, "old");
    mem_free(room);
}

static void a_delete_makes_room_on_a_full_disk(void **state)
{
    struct fixture *fixture = *state;
    uint8_t *room = mem_alloc(VALUE_SIZE);
    struct rlimit before = limit_files(DISK_SIZE);
    char end;

    assert_non_null(room);
    end = fill_disk(fixture, room);
    for (char letter = 'a'; letter < end; letter++) {
        char id[2] = {letter, 0};

        assert_ok(state_db_delete(fixture->db, text(id), 1));
    }
    await_written(fixture, "more", 1, big(room, 'm', SMALL_SIZE));
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    mem_free(room);
}

static void starts_on_a_full_disk(void **state)
{
    struct fixture *fixture = *state;
    uint8_t *room = mem_alloc(VALUE_SIZE);
    struct rlimit before = limit_files(DISK_SIZE);
    char end;

    assert_non_null(room);
    end = fill_disk(fixture, room);
    reopen_db(fixture, MAP_SIZE);
    assert_all(fixture, room, end);
    assert_int_equal(promise(fixture, "new", 5), STATE_STATUS_OK);
    reopen_db(fixture, MAP_SIZE);
    assert_all(fixture, room, end);
    assert_int_equal(write_value(fixture, "new", 4, 1, text("late")),
                     STATE_STATUS_STALE_EPOCH);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    await_written(fixture, "more", 1, big(room, 'm', VALUE_SIZE));
    assert_all(fixture, room, end);
    mem_free(room);
}

static void a_failed_write_of_the_meta_page_is_no_end(void **state)
{
    struct fixture *fixture = *state;
    uint8_t room[SMALL_SIZE];

    for (int failures = 1; failures <= 4; failures++) {
        char id[2] = {(char)('0' + failures), 0};

        atomic_store(&meta_failures, failures);
        /* The write before may be what meets them. */
        await_written(fixture, id, 3, text("one"));
        for (int i = 0; atomic_load(&meta_failures) > 0; i++) {
            assert_true(i < PATIENCE);
            (void)poll(NULL, 0, 10);
        }
        assert_stored(fixture, id, 3, 1, text("one"));
        /* Other bytes than before: the same need no capacity. */
        await_written(fixture, "more", (uint64_t)failures,
                      big(room, id[0], sizeof(room)));
    }
    reopen_db(fixture, MAP_SIZE);
    assert_stored(fixture, "1", 3, 1, text("one"));
    assert_stored(fixture, "4", 3, 1, text("one"));
}

/* The next commit reuses the pages of the one that has failed. */
static void a_failed_meta_page_is_flushed_first(void **state)
{
    struct fixture *fixture = *state;

    atomic_store(&meta_failures, 1);
    await_written(fixture, "a", 3, text("one"));
    for (int i = 0; atomic_load(&meta_failures) > 0; i++) {
        assert_true(i < PATIENCE);
        (void)poll(NULL, 0, 10);
    }
    reopen_db(fixture, MAP_SIZE);
    assert_stored(fixture, "a", 3, 1, text("one"));
    assert_int_equal(file_in_doubt, 0);
    assert_int_equal(pages_written_in_doubt, 0);
}

static void a_journal_that_failed_is_tried_again(void **state)
{
    struct fixture *fixture = *state;
    int before;

    atomic_store(&journal_failures, 1);
    assert_int_equal(write_value(fixture, "a", 3, 1, text("one")),
                     STATE_STATUS_OK);
    assert_int_equal(atomic_load(&journal_failures), 0);
    before = atomic_load(&journal_writes);
    for (uint64_t seq = 2; atomic_load(&journal_writes) < before + 3; seq++) {
        assert_true(seq < PATIENCE);
        assert_int_equal(write_value(fixture, "a", 3, seq, text("more")),
                         STATE_STATUS_OK);
        (void)poll(NULL, 0, 10);
    }
}

static void a_block_that_cannot_be_read_is_damage(void **state)
{
    enum { IDS = 200 };
    struct fixture *fixture = *state;
    uint8_t room[SMALL_SIZE];
    char path[2 * PATH_MAX_SIZE];
    size_t damaged = 0;
    struct stat file;
    char id[16];

    for (int i = 0; i < IDS; i++) {
        (void)snprintf(id, sizeof(id), "id-%03d", i);
        assert_int_equal(
            write_value(fixture, id, 1, 1,
                        big(room, (char)('a' + i % 20), SMALL_SIZE)),
            STATE_STATUS_OK);
    }
    reopen_db(fixture, MAP_SIZE);
    file_path(fixture, "state.mdb", path);
    assert_int_equal(stat(path, &file), 0);
    /* Reading behind the end of a mapped file raises the signal that a bad
     * block does. */
    assert_int_equal(truncate(path, data_length(path) / 2), 0);
    for (int i = 0; i < IDS; i++) {
        (void)snprintf(id, sizeof(id), "id-%03d", i);
        damaged += read_value(fixture, id, 0) != STATE_STATUS_OK;
    }
    assert_true(damaged > 0);
    /* The file has its length again, and zeros in place of what is lost. */
    assert_int_equal(truncate(path, file.st_size), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_full_disk_reads_promises_and_deletes),
        TEST(a_delete_makes_room_on_a_full_disk),
        TEST(starts_on_a_full_disk),
        TEST(a_failed_write_of_the_meta_page_is_no_end),
        TEST(a_failed_meta_page_is_flushed_first),
        TEST(a_journal_that_failed_is_tried_again),
        TEST(a_block_that_cannot_be_read_is_damage),
        TEST_PLACED(a_full_disk_reads_promises_and_deletes),
        TEST_PLACED(a_delete_makes_room_on_a_full_disk),
        TEST_PLACED(starts_on_a_full_disk),
        TEST_PLACED(a_failed_write_of_the_meta_page_is_no_end),
        TEST_PLACED(a_journal_that_failed_is_tried_again),
    };

    return cmocka_run_group_tests_name("state_db_disk", tests, NULL, NULL);
}
