/* SPDX-License-Identifier: Apache-2.0
 * Large values with a place of their own: written once, read while others are
 * written, and never taken for something else when they are lost. */
#include "unit/store/state/state_db_fixture.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <sys/uio.h>

enum {
    SIZE = 65541,  /* a binary of 64 KiB, as a term */
    SHORT = 20000, /* short enough to be read by any thread */
    LONG = 2000000,
    LIMIT = 200 * 1024 * 1024,
    CALLERS = 24,
    WRITES = 40, /* of each */
};

static atomic_ullong bytes_written;
static pthread_mutex_t reading = PTHREAD_MUTEX_INITIALIZER;
static atomic_bool has_begun; /* to read */
static thread_local bool is_held_back;

/* These take the place of the C library's, for LMDB too. */
ssize_t pwrite(int fd, const void *data, size_t size, off_t offset)
{
    atomic_fetch_add(&bytes_written, size);
    return syscall(SYS_pwrite64, fd, data, size, offset);
}

ssize_t pwritev(int fd, const struct iovec *parts, int count, off_t offset)
{
    ssize_t written = syscall(SYS_pwritev, fd, parts, count, offset, 0);

    atomic_fetch_add(&bytes_written, written > 0 ? (size_t)written : 0);
    return written;
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    ssize_t written = syscall(SYS_writev, fd, parts, count);

    atomic_fetch_add(&bytes_written, written > 0 ? (size_t)written : 0);
    return written;
}

ssize_t pread(int fd, void *data, size_t size, off_t offset)
{
    if (is_held_back) {
        atomic_store(&has_begun, true);
        (void)pthread_mutex_lock(&reading);
        (void)pthread_mutex_unlock(&reading);
    }
    return syscall(SYS_pread64, fd, data, size, offset);
}

/* Bytes that no other number has. */
static struct bytes value_of(uint8_t *room, uint64_t number, size_t size)
{
    memset(room, (int)(number % 251), size);
    memcpy(room, &number, sizeof(number));
    return bytes_of(room, size);
}

static off_t size_of(const struct fixture *fixture, const char *name)
{
    char path[2 * PATH_MAX_SIZE];
    struct stat file;

    file_path(fixture, name, path);
    assert_int_equal(stat(path, &file), 0);
    return file.st_size;
}

/* Returns how often a file has these bytes, and changes one of each. */
static size_t damage(const struct fixture *fixture, const char *name,
                     struct bytes pattern, uint8_t change)
{
    size_t size = (size_t)size_of(fixture, name);
    uint8_t *bytes = mem_alloc(size);
    uint8_t *found = bytes;
    char path[2 * PATH_MAX_SIZE];
    size_t hits = 0;
    int fd;

    file_path(fixture, name, path);
    fd = open(path, O_RDWR | O_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(pread(fd, bytes, size, 0), size);
    while ((found = memmem(found, size - (size_t)(found - bytes), pattern.data,
                           pattern.size)) != NULL) {
        found[9] ^= change;
        assert_int_equal(pwrite(fd, found + 9, 1, found + 9 - bytes), 1);
        found += 10;
        hits++;
    }
    assert_int_equal(close(fd), 0);
    mem_free(bytes);
    return hits;
}

static void a_large_value_is_written_once(void **state)
{
    struct fixture *fixture = *state;
    uint64_t before = atomic_load(&bytes_written);
    uint8_t room[SIZE];
    char id[32];

    for (uint64_t i = 0; i < WRITES; i++) {
        for (uint64_t k = 0; k < CALLERS; k++) {
            struct state_message write;

            (void)snprintf(id, sizeof(id), "%llu", (unsigned long long)k);
            write = make_write(id, 1, i + 1,
                               value_of(room, i * CALLERS + k, sizeof(room)));
            assert_ok(submit(fixture, &write));
        }
        for (uint64_t k = 0; k < CALLERS; k++) {
            take(fixture);
            assert_int_equal(fixture->answer.status, STATE_STATUS_OK);
        }
    }
    /* With all that is written to the table, and the pages that are used
     * again. */
    state_db_close(fixture->db);
    assert_true((atomic_load(&bytes_written) - before) * 10 <
                (uint64_t)SIZE * WRITES * CALLERS * 13);
    open_db(fixture, MAP_SIZE);
    for (uint64_t k = 0; k < CALLERS; k++) {
        (void)snprintf(id, sizeof(id), "%llu", (unsigned long long)k);
        assert_stored(fixture, id, 1, WRITES,
                      value_of(room, (WRITES - 1) * CALLERS + k, sizeof(room)));
    }
    assert_true(size_of(fixture, "state.journal") < 64 * 1024 * 1024);
}

static void the_same_value_is_not_written_again(void **state)
{
    struct fixture *fixture = *state;
    uint8_t room[SIZE];
    struct bytes value = value_of(room, 1, sizeof(room));
    uint64_t before;

    assert_int_equal(write_value(fixture, "a", 1, 1, value), STATE_STATUS_OK);
    before = atomic_load(&bytes_written);
    assert_int_equal(write_value(fixture, "a", 1, 2, value), STATE_STATUS_OK);
    assert_true(atomic_load(&bytes_written) - before < SIZE);
    reopen_db(fixture, MAP_SIZE);
    assert_stored(fixture, "a", 1, 2, value);
}

/* Until all members know the new form, the store is as an earlier release
 * wants it; then it refuses the store. */
static void the_new_form_is_used_when_it_may_be(void **state)
{
    struct fixture *fixture = *state;
    struct bytes first = bytes_of_string("quorate state 1");
    struct bytes second = bytes_of_string("quorate state 2");
    off_t size = size_of(fixture, "state.journal");
    uint8_t room[SIZE];

    fixture->may_place = false;
    assert_int_equal(
        write_value(fixture, "a", 1, 1, value_of(room, 1, sizeof(room))),
        STATE_STATUS_OK);
    state_db_close(fixture->db);
    assert_int_equal(size_of(fixture, "state.journal"), size);
    assert_true(damage(fixture, "state.mdb", first, 0) > 0);
    assert_int_equal(damage(fixture, "state.mdb", second, 0), 0);
    open_db(fixture, MAP_SIZE);
    fixture->may_place = true;
    assert_int_equal(
        write_value(fixture, "b", 1, 1, value_of(room, 2, sizeof(room))),
        STATE_STATUS_OK);
    reopen_db(fixture, MAP_SIZE);
    assert_true(damage(fixture, "state.mdb", second, 0) > 0);
    assert_true(size_of(fixture, "state.journal") > size);
    assert_stored(fixture, "a", 1, 1, value_of(room, 1, sizeof(room)));
    assert_stored(fixture, "b", 1, 1, value_of(room, 2, sizeof(room)));
    /* From the table to a place, and back. */
    assert_int_equal(
        write_value(fixture, "a", 1, 2, value_of(room, 3, sizeof(room))),
        STATE_STATUS_OK);
    fixture->may_place = false;
    assert_int_equal(
        write_value(fixture, "b", 1, 2, value_of(room, 4, sizeof(room))),
        STATE_STATUS_OK);
    reopen_db(fixture, MAP_SIZE);
    assert_stored(fixture, "a", 1, 2, value_of(room, 3, sizeof(room)));
    assert_stored(fixture, "b", 1, 2, value_of(room, 4, sizeof(room)));
}

static void a_damaged_value_is_corrupt_until_it_is_repaired(void **state)
{
    struct fixture *fixture = *state;
    uint8_t room[SHORT];
    struct bytes value = value_of(room, 7, sizeof(room));
    uint64_t epoch;
    uint64_t seq;
    struct buf buf;

    buf_init(&buf, SIZE);
    assert_int_equal(write_value(fixture, "a", 3, 1, value), STATE_STATUS_OK);
    assert_ok(get_settled(fixture, "a", 0, &epoch, &seq, &buf));
    assert_true(bytes_equal(buf_bytes(&buf), value));
    state_db_close(fixture->db);
    assert_int_equal(damage(fixture, "state.mdb", value, 0), 0);
    assert_int_equal(damage(fixture, "state.journal", value, 4), 1);
    open_db(fixture, MAP_SIZE);
    buf_clear(&buf);
    assert_err(get_settled(fixture, "a", 0, &epoch, &seq, &buf), ERR_CORRUPT);
    assert_int_equal(buf.size, 0);
    assert_int_equal(read_value(fixture, "a", 0), STATE_STATUS_CORRUPT);
    assert_int_equal(promise(fixture, "a", 4), STATE_STATUS_CORRUPT);
    assert_int_equal(fixture->answer.stamp.version.seq, 1);
    assert_int_equal(write_value(fixture, "a", 4, 1, value), STATE_STATUS_OK);
    reopen_db(fixture, MAP_SIZE);
    assert_stored(fixture, "a", 4, 1, value);
    buf_close(&buf);
}

static void a_missing_value_is_corrupt(void **state)
{
    struct fixture *fixture = *state;
    char path[2 * PATH_MAX_SIZE];
    uint8_t room[SIZE];

    assert_int_equal(
        write_value(fixture, "a", 3, 1, value_of(room, 7, sizeof(room))),
        STATE_STATUS_OK);
    state_db_close(fixture->db);
    file_path(fixture, "state.journal", path);
    assert_int_equal(truncate(path, 8 * 1024 * 1024), 0);
    open_db(fixture, MAP_SIZE);
    assert_int_equal(read_value(fixture, "a", 0), STATE_STATUS_CORRUPT);
    assert_int_equal(
        write_value(fixture, "b", 3, 1, value_of(room, 8, sizeof(room))),
        STATE_STATUS_OK);
    assert_int_equal(read_value(fixture, "a", 0), STATE_STATUS_CORRUPT);
    assert_stored(fixture, "b", 3, 1, value_of(room, 8, sizeof(room)));
    assert_int_equal(
        write_value(fixture, "a", 3, 1, value_of(room, 7, sizeof(room))),
        STATE_STATUS_OK);
    assert_stored(fixture, "a", 3, 1, value_of(room, 7, sizeof(room)));
}

/* The table and the places share one limit. */
static void a_full_store_keeps_its_limit_and_can_forget(void **state)
{
    struct fixture *fixture = *state;
    uint8_t *room = mem_alloc(LONG);
    uint64_t count = 0;
    char id[32];

    assert_non_null(room);
    reopen_db(fixture, LIMIT);
    do {
        (void)snprintf(id, sizeof(id), "%llu", (unsigned long long)++count);
    } while (write_value(fixture, id, 1, 1, value_of(room, count, LONG)) ==
             STATE_STATUS_OK);
    assert_int_equal(fixture->answer.status, STATE_STATUS_NO_SPACE);
    assert_true(count * LONG > LIMIT / 4 * 3);
    assert_true(size_of(fixture, "state.journal") > 32 * 1024 * 1024);
    assert_true(size_of(fixture, "state.journal") +
                    size_of(fixture, "state.mdb") <
                LIMIT + 16 * 1024 * 1024);
    for (uint64_t i = 1; i < count; i++) {
        (void)snprintf(id, sizeof(id), "%llu", (unsigned long long)i);
        if (i % 10 == 0) {
            assert_stored(fixture, id, 1, 1, value_of(room, i, LONG));
        }
        assert_ok(state_db_delete(fixture->db, bytes_of_string(id), 1));
    }
    for (uint64_t i = 1; i < 50; i++) {
        (void)snprintf(id, sizeof(id), "%llu", (unsigned long long)i);
        assert_int_equal(
            write_value(fixture, id, 2, 1, value_of(room, i + 1, LONG)),
            STATE_STATUS_OK);
    }
    reopen_db(fixture, LIMIT);
    assert_stored(fixture, "49", 2, 1, value_of(room, 50, LONG));
    assert_nothing(fixture, "50");
    mem_free(room);
}

struct reader {
    struct fixture *fixture;
    struct buf value;
    uint64_t seq;
    int rv;
};

static void *read_slowly(void *arg)
{
    struct reader *reader = arg;
    uint64_t epoch;

    is_held_back = true;
    reader->rv = state_db_get(reader->fixture->db, bytes_of_string("a"), 0,
                              &epoch, &reader->seq, &reader->value);
    return NULL;
}

/* Its pages are not used again meanwhile. */
static void a_read_gets_the_value_that_it_began_with(void **state)
{
    struct fixture *fixture = *state;
    struct reader reader = {.fixture = fixture};
    uint8_t room[SHORT];
    pthread_t thread;
    struct buf buf;
    uint64_t epoch;
    uint64_t seq;

    buf_init(&buf, SIZE);
    buf_init(&reader.value, SIZE);
    for (uint64_t i = 1; i <= 2; i++) {
        assert_int_equal(
            write_value(fixture, "a", 1, i, value_of(room, i, sizeof(room))),
            STATE_STATUS_OK);
    }
    assert_ok(get_settled(fixture, "a", 0, &epoch, &seq, &buf));
    (void)pthread_mutex_lock(&reading);
    assert_int_equal(pthread_create(&thread, NULL, read_slowly, &reader), 0);
    while (!atomic_load(&has_begun)) {
        (void)poll(NULL, 0, 1);
    }
    for (uint64_t i = 3; i <= 12; i++) {
        assert_int_equal(
            write_value(fixture, "a", 1, i, value_of(room, i, sizeof(room))),
            STATE_STATUS_OK);
        if (i % 3 == 0) {
            buf_clear(&buf);
            assert_ok(get_settled(fixture, "a", 0, &epoch, &seq, &buf));
        }
    }
    (void)pthread_mutex_unlock(&reading);
    assert_int_equal(pthread_join(thread, NULL), 0);
    assert_ok(reader.rv);
    assert_int_equal(reader.seq, 2);
    assert_true(
        bytes_equal(buf_bytes(&reader.value), value_of(room, 2, sizeof(room))));
    buf_close(&reader.value);
    buf_close(&buf);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST_PLACED(a_large_value_is_written_once),
        TEST_PLACED(the_same_value_is_not_written_again),
        TEST_PLACED(the_new_form_is_used_when_it_may_be),
        TEST_PLACED(a_damaged_value_is_corrupt_until_it_is_repaired),
        TEST_PLACED(a_missing_value_is_corrupt),
        TEST_PLACED(a_full_store_keeps_its_limit_and_can_forget),
        TEST_PLACED(a_read_gets_the_value_that_it_began_with),
    };

    return cmocka_run_group_tests_name("state_values", tests, NULL, NULL);
}
