/* SPDX-License-Identifier: Apache-2.0
 * What depends on the version of LMDB: the format of its files, and pacing. */
#include "lib/dir.h"
#include "store/state/entry_db.h"
#include "store/state/lmdb_leak.h"
#include "store/state/pacing.h"
#include "unit/store/state/state_db_fixture.h"

#include <fcntl.h>

enum { FILE_SIZE_MAX = 1024 * 1024 };

static int version[3] = {0, 9, 31};

/* Takes the place of LMDB's. */
char *mdb_version(int *major, int *minor, int *patch)
{
    *major = version[0];
    *minor = version[1];
    *patch = version[2];
    return NULL;
}

static void run_with(int major, int minor, int patch)
{
    version[0] = major;
    version[1] = minor;
    version[2] = patch;
}

static size_t read_whole(const char *path, uint8_t ret_bytes[FILE_SIZE_MAX])
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t size = read(fd, ret_bytes, FILE_SIZE_MAX);

    assert_in_range(size, 1, FILE_SIZE_MAX - 1);
    assert_int_equal(close(fd), 0);
    return (size_t)size;
}

static int open_store(struct fixture *fixture, bool is_entries)
{
    const struct state_db_config states = {
        .dir = fixture->dir, .map_size = MAP_SIZE, .ready = on_ready};
    const struct entry_db_config entries = {.dir = fixture->dir};
    struct entry_db *db = NULL;

    buf_clear(&fixture->last);
    return is_entries ? entry_db_open(&entries, &fixture->last, &db)
                      : state_db_open(&states, &fixture->last, &fixture->db);
}

/* Both stores refuse these bytes as their file, and don't change them. */
static void assert_refused(struct fixture *fixture, const uint8_t *bytes,
                           size_t size, int error, const char *text)
{
    static const char *const names[] = {"state.mdb", "entries.mdb"};
    static uint8_t after[FILE_SIZE_MAX];
    char path[2 * PATH_MAX_SIZE];

    for (size_t i = 0; i < 2; i++) {
        int fd;

        file_path(fixture, names[i], path);
        fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
        assert_int_equal(write(fd, bytes, size), size);
        assert_int_equal(close(fd), 0);
        assert_int_equal(open_store(fixture, i == 1), error);
        assert_non_null(
            memmem(fixture->last.data, fixture->last.size, path, strlen(path)));
        assert_non_null(
            memmem(fixture->last.data, fixture->last.size, text, strlen(text)));
        assert_int_equal(read_whole(path, after), size);
        assert_memory_equal(after, bytes, size);
    }
}

static void another_format_is_not_damage(void **state)
{
    static uint8_t bytes[FILE_SIZE_MAX + sizeof(size_t)];
    uint8_t *old = bytes + sizeof(size_t);
    struct fixture *fixture = *state;
    char path[2 * PATH_MAX_SIZE];
    size_t size;

    state_db_close(fixture->db);
    fixture->db = NULL;
    file_path(fixture, "state.mdb", path);
    size = read_whole(path, old);
    if (MDB_VERSION_FULL >= MDB_VERINT(0, 9, 90)) {
        skip();
    }

    run_with(1, 0, 0);
    assert_refused(fixture, old, size, ERR_UNSUPPORTED,
                   "format of LMDB 0.9, which this program's LMDB 1.0.0 can't");
    /* The head of a page of LMDB 1.0 has one more number. */
    run_with(0, 9, 31);
    assert_refused(fixture, bytes, size, ERR_UNSUPPORTED,
                   "run a program with LMDB 1.0");
    memset(bytes, 0, 64);
    assert_refused(fixture, bytes, size, ERR_CORRUPT, "check the disk");
    dir_empty(fixture->dir);
}

static bool can_pace_with(int major, int minor, int patch)
{
    static struct pacing pacing;

    run_with(major, minor, patch);
    pacing_init(&pacing, "/");
    return strcmp(pacing_status(&pacing, 0), "unsupported_lmdb") != 0;
}

static void only_known_versions_are_paced(void **state)
{
    (void)state;
    assert_int_equal(lmdb_leak_workaround() != NULL,
                     MDB_VERSION_FULL == MDB_VERINT(0, 9, 24));
    assert_false(can_pace_with(0, 9, 23));
    assert_int_equal(can_pace_with(0, 9, 24), lmdb_leak_workaround() != NULL);
    assert_true(can_pace_with(0, 9, 25));
    assert_true(can_pace_with(0, 9, 36));
    assert_false(can_pace_with(0, 9, 37));
    assert_false(can_pace_with(1, 0, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(another_format_is_not_damage),
        cmocka_unit_test(only_known_versions_are_paced),
    };

    return cmocka_run_group_tests_name("state_format", tests, NULL, NULL);
}
