/* SPDX-License-Identifier: Apache-2.0
 * After a slow commit both stores write their pages a few at a time, before the
 * next commit. That changes nothing that is stored or answered. */
#include "base/rng.h"
#include "lib/dir.h"
#include "store/state/entry_db.h"
#include "store/state/state_writer.h"
#include "unit/store/state/state_db_fixture.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <malloc.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <sys/statfs.h>

enum {
    KEYS = 1000,
    STRIDE = 25, /* keys; more than a page has */
    CHANGES = KEYS / STRIDE,
    VALUE_SIZE = 256,
    VALUE_MAX = 9000,
    ID_SIZE = 32,
    ATTEMPTS = 200,
};

static atomic_bool is_slow;    /* the next flushes */
static atomic_int write_backs; /* so far */
static atomic_int write_back_error;
static int file_system = EXT4_SUPER_MAGIC;
static struct state_writer writer;
static uint64_t versions[KEYS]; /* 0: absent */
static size_t sizes[KEYS];
static uint64_t last_version;

/* These three take the place of the C library's, for LMDB too. */
int statfs(const char *path, struct statfs *ret_system)
{
    (void)path;
    *ret_system = (struct statfs){.f_type = (unsigned)file_system};
    return 0;
}

int fdatasync(int fd)
{
    (void)fd;
    return atomic_load(&is_slow) ? usleep(PACING_SLOW_US) : 0;
}

int sync_file_range(int fd, off64_t offset, off64_t size, unsigned flags)
{
    (void)fd;
    (void)offset;
    (void)size;
    (void)flags;
    atomic_fetch_add(&write_backs, 1);
    errno = atomic_load(&write_back_error);
    return errno == 0 ? 0 : -1;
}

/* --- The writer alone ----------------------------------------------------- */

static const char *id_of(size_t key)
{
    static char id[ID_SIZE];

    (void)snprintf(id, sizeof(id), "key-%04zu", key);
    return id;
}

static struct bytes value_of(size_t key)
{
    static char value[VALUE_MAX];

    memset(value, '.', sizeof(value));
    (void)snprintf(value, ID_SIZE, "version %llu",
                   (unsigned long long)versions[key]);
    return bytes_of(value, sizes[key]);
}

static void ignore(void *arg, size_t begin, size_t end)
{
    (void)arg;
    (void)begin;
    (void)end;
}

/* Leaves the answer in the fixture. */
static void run(struct fixture *fixture, struct state_message request)
{
    struct state_item *item;

    buf_clear(&fixture->last);
    assert_ok(state_message_encode(&request, &fixture->last));
    item = state_item_new(buf_bytes(&fixture->last));
    assert_non_null(item);
    assert_ok(state_message_decode(bytes_of(item->data, item->data_size),
                                   &item->request));
    item->log.epoch = UINT64_MAX;
    state_writer_run(&writer, &item, 1, ignore, NULL);
    buf_clear(&fixture->last);
    buf_put_bytes(&fixture->last, buf_bytes(&item->answer));
    state_item_free(item);
    assert_ok(
        state_message_decode(buf_bytes(&fixture->last), &fixture->answer));
    assert_int_equal(fixture->answer.status, STATE_STATUS_OK);
}

static void change(struct fixture *fixture, size_t key, size_t size)
{
    versions[key] = ++last_version;
    sizes[key] = size;
    run(fixture, make_write(id_of(key), versions[key], 1, value_of(key)));
}

static void forget(size_t key)
{
    struct state_item *item = state_item_new(bytes_of_string(id_of(key)));

    assert_non_null(item);
    item->is_forget = true;
    item->forget_epoch = ++last_version;
    item->request.id = bytes_of(item->data, item->data_size);
    state_writer_run(&writer, &item, 1, ignore, NULL);
    state_item_free(item);
    versions[key] = 0;
}

static void assert_all(struct fixture *fixture)
{
    for (size_t key = 0; key < KEYS; key++) {
        run(fixture, (struct state_message){.kind = STATE_KIND_READ,
                                            .id = bytes_of_string(id_of(key))});
        assert_int_equal(fixture->answer.has_version, versions[key] != 0);
        assert_true(versions[key] == 0 ||
                    bytes_equal(fixture->answer.value, value_of(key)));
    }
}

static void assert_all_after_a_start(struct fixture *fixture)
{
    state_writer_close(&writer);
    assert_ok(state_writer_open(&writer, fixture->dir, MAP_SIZE, NULL));
    assert_all(fixture);
}

/* However long anything takes from now on. */
static void pace_always(void)
{
    assert_ok(state_writer_settle(&writer));
    writer.env.pacing.until_us = UINT64_MAX;
    writer.env.pacing.slow_us = UINT64_MAX;
}

static void change_scattered(struct fixture *fixture)
{
    for (size_t key = STRIDE / 2; key < KEYS; key += STRIDE) {
        change(fixture, key, VALUE_SIZE);
    }
}

/* Counts the values of change_scattered() that the table's file has. */
static size_t count_written(const struct fixture *fixture)
{
    static char bytes[16 * 1024 * 1024];
    char path[2 * PATH_MAX_SIZE];
    size_t count = 0;
    ssize_t size;
    int fd;

    file_path(fixture, "state.mdb", path);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    size = read(fd, bytes, sizeof(bytes));
    assert_in_range(size, 1, sizeof(bytes) - 1);
    assert_int_equal(close(fd), 0);
    for (size_t key = STRIDE / 2; key < KEYS; key += STRIDE) {
        count +=
            memmem(bytes, (size_t)size, value_of(key).data, ID_SIZE) != NULL;
    }
    return count;
}

static int set_up_writer(void **state)
{
    struct fixture *fixture;

    (void)set_up(state);
    fixture = *state;
    state_db_close(fixture->db);
    fixture->db = NULL;
    assert_ok(state_writer_open(&writer, fixture->dir, MAP_SIZE, NULL));
    for (size_t key = 0; key < KEYS; key++) {
        change(fixture, key, VALUE_SIZE);
    }
    pace_always();
    return 0;
}

static int tear_down_writer(void **state)
{
    state_writer_close(&writer);
    return tear_down(state);
}

static void pages_are_written_evenly_before_the_commit(void **state)
{
    struct fixture *fixture = *state;
    struct state_replica committed;
    size_t unheld; /* values on the page after their record's */

    if (sysconf(_SC_PAGESIZE) != 4096) {
        skip();
    }
    change_scattered(fixture);
    assert_false(state_writer_pace(&writer, STATE_DIRTY_MS));
    unheld = count_written(fixture);
    assert_in_range(unheld, 0, CHANGES / 2);
    assert_false(
        state_writer_pace(&writer, (STATE_DIRTY_MS + STATE_PACED_MS) / 2));
    assert_in_range(count_written(fixture), CHANGES / 2, CHANGES / 2 + unheld);
    assert_false(state_writer_pace(&writer, STATE_PACED_MS - 50));
    assert_in_range(count_written(fixture), CHANGES - 2, CHANGES);

    buf_clear(&fixture->last);
    assert_ok(state_txn_get(&writer.env, bytes_of_string(id_of(STRIDE / 2)),
                            &committed, &fixture->last));
    assert_true(committed.stamp.version.epoch < versions[STRIDE / 2]);
    assert_all(fixture);
    assert_true(state_writer_pace(&writer, STATE_PACED_MS));
    assert_all_after_a_start(fixture);
}

/* The second round finds the places of an ended transaction. */
static void a_key_is_held_once_until_its_last_change(void **state)
{
    const struct pacing *pacing = &writer.env.pacing;

    for (size_t round = 0; round < 2; round++) {
        size_t cursors = 0;

        for (size_t i = 0; i < 5; i++) {
            change_scattered(*state);
        }
        assert_int_equal(pacing->count, 5 * CHANGES);
        for (size_t i = 0; i < pacing->count; i++) {
            cursors += pacing->held[pacing->first + i].cursor != NULL;
        }
        assert_in_range(cursors, CHANGES, 2 * CHANGES);
        assert_ok(state_txn_write_early(&writer.txn, CHANGES));
        assert_in_range(count_written(*state), 0, CHANGES / 2);
        assert_ok(state_writer_settle(&writer));
    }
    assert_all_after_a_start(*state);
}

static void the_pages_are_written_before_the_log_is_full(void **state)
{
    struct fixture *fixture = *state;
    uint64_t generation = writer.journal.generation;
    size_t key = 0;

    do {
        change(fixture, key++ % KEYS, VALUE_MAX);
        assert_int_equal(writer.journal.generation, generation);
    } while (!state_writer_pace(&writer, 0));
    assert_all_after_a_start(fixture);
}

/* Each page is in the table, or free, once. */
static void assert_no_page_is_lost(void)
{
    MDB_stat table;
    MDB_stat free_list;
    MDB_envinfo info;
    MDB_cursor *cursor;
    MDB_txn *txn;
    MDB_val key;
    MDB_val pages;
    size_t count = 2; /* LMDB's own */

    assert_ok(mdb_txn_begin(writer.env.env, NULL, MDB_RDONLY, &txn));
    assert_ok(mdb_cursor_open(txn, 0, &cursor));
    while (mdb_cursor_get(cursor, &key, &pages, MDB_NEXT) == 0) {
        size_t free_count;

        memcpy(&free_count, pages.mv_data, sizeof(free_count));
        count += free_count;
    }
    mdb_cursor_close(cursor);
    assert_ok(mdb_stat(txn, 0, &free_list));
    assert_ok(mdb_stat(txn, writer.env.dbi, &table));
    mdb_txn_abort(txn);
    assert_ok(mdb_env_info(writer.env.env, &info));
    count += free_list.ms_branch_pages + free_list.ms_leaf_pages +
             free_list.ms_overflow_pages;
    count +=
        table.ms_branch_pages + table.ms_leaf_pages + table.ms_overflow_pages;
    assert_int_equal(count, info.me_last_pgno + 1);
}

/* Pages split, merge, overflow and change again after they were written. */
static void random_changes_are_all_stored(void **state)
{
    struct fixture *fixture = *state;
    struct rng rng;

    rng_init(&rng, 1);
    for (size_t round = 0; round < 8; round++) {
        for (uint64_t age_ms = 0; age_ms < STATE_PACED_MS; age_ms += 5) {
            size_t key = (size_t)rng_below(&rng, KEYS >> (round % 4));
            uint64_t size_max = rng_below(&rng, 8) == 0 ? VALUE_MAX : 1000;

            if (rng_below(&rng, 10) < (round % 2 == 0 ? 2U : 9U)) {
                forget(key);
            } else {
                change(fixture, key, 1 + (size_t)rng_below(&rng, size_max));
            }
            if (state_writer_is_paced(&writer) &&
                state_writer_pace(&writer, age_ms)) {
                break;
            }
        }
        assert_all(fixture);
        assert_ok(state_writer_settle(&writer));
        assert_no_page_is_lost();
    }
    assert_all_after_a_start(fixture);
}

static void a_failed_write_back_loses_nothing(void **state)
{
    struct fixture *fixture = *state;

    change_scattered(fixture);
    atomic_store(&write_back_error, EIO);
    assert_true(state_writer_pace(&writer, STATE_DIRTY_MS));
    atomic_store(&write_back_error, 0);
    /* The pages on the disk can't be trusted, so they are made again. */
    assert_true(writer.is_behind);
    assert_all(fixture);
    assert_all_after_a_start(fixture);
}

static void a_full_disk_loses_nothing(void **state)
{
    struct fixture *fixture = *state;
    struct rlimit before;
    bool is_due;

    change_scattered(fixture);
    assert_false(state_writer_pace(&writer, STATE_DIRTY_MS));
    assert_true(signal(SIGXFSZ, SIG_IGN) != SIG_ERR);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(
        setrlimit(RLIMIT_FSIZE, &(struct rlimit){8192, before.rlim_max}), 0);
    is_due = state_writer_pace(&writer, STATE_PACED_MS - 50);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_true(is_due);
    assert_true(writer.is_behind);
    assert_all(fixture);
    assert_all_after_a_start(fixture);
}

/* LMDB allocates 1 MiB for each transaction that spills. */
static void paced_commits_leak_no_memory(void **state)
{
#ifdef __GLIBC__
    struct mallinfo2 before = mallinfo2();
    struct mallinfo2 after;

    for (size_t round = 0; round < 20; round++) {
        change_scattered(*state);
        assert_false(state_writer_pace(&writer, STATE_PACED_MS - 200));
        assert_ok(state_writer_settle(&writer));
    }
    after = mallinfo2();
    assert_true(after.uordblks + after.hblkhd <
                before.uordblks + before.hblkhd + 4 * 1024 * 1024);
#else
    (void)state;
    skip();
#endif
}

static void it_stays_off_without_the_system_call(void **state)
{
    struct fixture *fixture = *state;

    change_scattered(fixture);
    assert_string_equal(pacing_status(&writer.env.pacing, 0), "active");
    atomic_store(&write_back_error, ENOSYS);
    assert_false(state_writer_pace(&writer, STATE_DIRTY_MS));
    atomic_store(&write_back_error, 0);
    assert_false(state_writer_is_paced(&writer));
    assert_string_equal(pacing_status(&writer.env.pacing, 0),
                        "unsupported_file_system");
    assert_all_after_a_start(fixture);
}

/* --- When it begins and ends ---------------------------------------------- */

static bool is_paced_after(size_t changes, uint64_t commit_us,
                           uint64_t later_us)
{
    static struct pacing pacing;

    pacing = (struct pacing){0};
    pacing_begin(&pacing, 0);
    for (size_t i = 0; i < changes; i++) {
        pacing_hold(&pacing, NULL, 0, (MDB_val){0});
    }
    pacing_end(&pacing, commit_us, 0);
    pacing_begin(&pacing, later_us);
    return pacing.is_on;
}

static void only_slow_commits_of_a_moderate_size_start_it(void **state)
{
    (void)state;
    assert_true(is_paced_after(100, PACING_SLOW_US, 1000000));
    assert_false(is_paced_after(100, PACING_SLOW_US, 60000000));
    assert_false(is_paced_after(100, PACING_SLOW_US - 1, 0));
    assert_false(is_paced_after(PACING_CHANGES_MIN - 1, PACING_SLOW_US, 0));
    assert_false(is_paced_after(PACING_CHANGES_MAX + 1, 700000, 0));
    assert_true(is_paced_after(PACING_CHANGES_MAX, 700000, 0));
    assert_false(is_paced_after(PACING_CHANGES_MAX, 60000, 0));
}

static void nothing_is_paced_while_no_caller_waits(void **state)
{
    struct pacing *pacing = &writer.env.pacing;

    pacing_suspend(pacing, true);
    change_scattered(*state);
    assert_false(state_writer_is_paced(&writer));
    pacing->until_us = 0;
    atomic_store(&is_slow, true);
    assert_ok(state_writer_settle(&writer));
    atomic_store(&is_slow, false);
    pacing_suspend(pacing, false);
    assert_string_equal(pacing_status(pacing, 0), "idle");
}

/* The many changes of a few keys must not make a slow commit look large. */
static void a_slow_disk_ends_the_rare_commits(void **state)
{
    writer.env.pacing.until_us = 0;
    for (size_t round = 0; round < 25; round++) {
        change_scattered(*state);
    }
    writer.delay.page_ns = 1000;
    writer.delay.quick_until_us = UINT64_MAX;
    assert_false(state_writer_is_due(&writer, COMMIT_DELAY_MAX_MS - 1));
    assert_true(state_writer_is_due(&writer, COMMIT_DELAY_MAX_MS));
    atomic_store(&is_slow, true);
    assert_ok(state_writer_settle(&writer));
    atomic_store(&is_slow, false);
    change(*state, 0, VALUE_SIZE);
    assert_true(state_writer_is_paced(&writer));
    assert_true(state_writer_is_due(&writer, STATE_DIRTY_MS));
    assert_all_after_a_start(*state);
}

static void only_a_short_commit_is_delayed(void **state)
{
    static struct commit_delay delay;

    (void)state;
    commit_delay_flushed(&delay, 200, 0);
    assert_false(commit_delay_allows(&delay, 500, 500, 0)); /* not measured */
    commit_delay_committed(&delay, 500, 1000);
    assert_true(
        commit_delay_allows(&delay, COMMIT_DELAY_PAGES_MAX - 1, 500, 0));
    assert_false(commit_delay_allows(&delay, COMMIT_DELAY_PAGES_MAX, 500, 0));
    commit_delay_committed(&delay, 500, 100000); /* slow */
    assert_false(commit_delay_allows(&delay, 500, 500, 0));
    commit_delay_committed(&delay, 500, 15000);
    assert_true(commit_delay_allows(&delay, 500, 500, 0));
    assert_false(commit_delay_allows(&delay, 1000, 1000, 0));
    assert_true(commit_delay_allows(&delay, 1000, 2000, 0));
    commit_delay_flushed(&delay, 2000, 1000000); /* a network volume */
    assert_false(commit_delay_allows(&delay, 100, 500, 1000000));
    commit_delay_changed(&delay, bytes_of_string("large"), true);
    assert_false(commit_delay_allows(&delay, 1, 500, 0));
}

static void it_ends_if_the_disk_falls_behind(void **state)
{
    static struct pacing pacing = {.until_us = UINT64_MAX, .slow_us = 80000};

    (void)state;
    pacing_begin(&pacing, 0);
    for (size_t i = 0; i < 100; i++) {
        pacing_flushed(&pacing, i == 50 ? 100000 : 20000);
    }
    assert_true(pacing.is_on);
    for (size_t i = 0; i < 100; i++) {
        pacing_flushed(&pacing, 50000);
    }
    assert_false(pacing.is_on);
}

/* --- The stores on a slow disk -------------------------------------------- */

static void the_state_store_paces_and_then_commits(void **state)
{
    struct fixture *fixture = *state;
    uint64_t epoch = 0;
    uint64_t seq = 0;
    uint64_t round = 0;

    atomic_store(&write_backs, 0);
    atomic_store(&is_slow, true);
    while (atomic_load(&write_backs) == 0) {
        assert_in_range(++round, 1, ATTEMPTS);
        for (size_t key = 0; key < CHANGES; key++) {
            struct state_message request =
                make_write(id_of(key), 1, round, bytes_of_string("value"));

            assert_ok(submit(fixture, &request));
        }
        for (size_t key = 0; key < CHANGES; key++) {
            take(fixture);
            assert_int_equal(fixture->answer.status, STATE_STATUS_OK);
        }
        buf_clear(&fixture->last);
        assert_ok(
            get_settled(fixture, id_of(0), 0, &epoch, &seq, &fixture->last));
        assert_int_equal(seq, round);
    }
    atomic_store(&is_slow, false);
}

static void the_state_store_has_a_switch(void **state)
{
    struct fixture *fixture = *state;
    const struct state_db_config config = {.dir = fixture->dir,
                                           .map_size = MAP_SIZE,
                                           .never_paces = true,
                                           .ready = on_ready,
                                           .ready_arg = fixture};

    assert_string_equal(state_db_pacing(fixture->db), "idle");
    state_db_close(fixture->db);
    assert_ok(state_db_open(&config, NULL, &fixture->db));
    assert_string_equal(state_db_pacing(fixture->db), "disabled");
}

static int bury(struct entry_db *db, uint64_t version)
{
    struct entry_message request = {.kind = ENTRIES_WRITE};
    struct entry_message answer;
    struct buf items;
    struct buf out;
    int rv;

    buf_init(&items, ENTRIES_PAGE_SIZE);
    buf_init(&out, ENTRIES_MESSAGE_SIZE_MAX);
    for (size_t key = 0; key < CHANGES; key++) {
        entry_put(&items, &(struct entry){.id = bytes_of_string(
                                              id_of(version * CHANGES + key)),
                                          .version = version,
                                          .is_tombstone = true});
    }
    request.items = buf_bytes(&items);
    rv = entry_db_run(db, &request, &out, &answer);
    buf_close(&items);
    buf_close(&out);
    return rv;
}

static void the_entry_store_paces_and_reports_errors(void **state)
{
    struct fixture *fixture = *state;
    const struct entry_db_config config = {
        .dir = fixture->dir, .size_max = UINT64_MAX, .instance = 7};
    struct entry_db *db = NULL;

    assert_ok(entry_db_open(&config, &fixture->last, &db));
    atomic_store(&write_backs, 0);
    atomic_store(&is_slow, true);
    assert_ok(bury(db, 1));
    assert_int_equal(atomic_load(&write_backs), 0);
    assert_ok(bury(db, 2));
    assert_true(atomic_load(&write_backs) >= CHANGES / 2);
    atomic_store(&write_back_error, EIO);
    assert_int_equal(bury(db, 3), ERR_IO);
    atomic_store(&write_back_error, 0);
    atomic_store(&is_slow, false);
    assert_ok(bury(db, 4));
    entry_db_close(db);
    assert_ok(entry_db_open(&config, &fixture->last, &db));
    assert_int_equal(entry_db_status(db).head.count, 3 * CHANGES);
    entry_db_close(db);
    dir_empty(fixture->dir);
}

/* Returns the calls of sync_file_range() after a slow commit. */
static int write_backs_of(const struct fixture *fixture, bool never_paces)
{
    const struct entry_db_config config = {.dir = fixture->dir,
                                           .size_max = UINT64_MAX,
                                           .instance = 7,
                                           .never_paces = never_paces};
    struct entry_db *db = NULL;

    assert_ok(entry_db_open(&config, NULL, &db));
    atomic_store(&write_backs, 0);
    atomic_store(&is_slow, true);
    assert_ok(bury(db, 1));
    assert_ok(bury(db, 2));
    atomic_store(&is_slow, false);
    assert_int_equal(entry_db_is_paced(db), atomic_load(&write_backs) > 0);
    entry_db_close(db);
    dir_empty(fixture->dir);
    return atomic_load(&write_backs);
}

static void it_stays_off_by_the_switch_and_on_overlayfs(void **state)
{
    assert_int_not_equal(write_backs_of(*state, false), 0);
    assert_int_equal(write_backs_of(*state, true), 0);
    file_system = OVERLAYFS_SUPER_MAGIC;
    assert_int_equal(write_backs_of(*state, false), 0);
    file_system = EXT4_SUPER_MAGIC;
}

static size_t commits(void)
{
    MDB_envinfo info;

    assert_int_equal(mdb_env_info(writer.env.env, &info), 0);
    return info.me_last_txnid;
}

/* A small machine has no memory for more changed pages. Pacing frees them. */
static void changes_max_limits_what_is_not_paced(void **state)
{
    size_t before = commits();

    writer.changes_max = CHANGES;
    for (size_t key = 0; key < 2 * CHANGES; key++) {
        change(*state, key, VALUE_SIZE);
    }
    assert_true(state_writer_is_paced(&writer));
    assert_int_equal(commits(), before);
    assert_ok(state_writer_settle(&writer));
    pacing_disable(&writer.env.pacing);
    before = commits();
    for (size_t key = 0; key < KEYS; key++) {
        change(*state, key, VALUE_SIZE);
    }
    assert_int_equal(commits() - before, KEYS / CHANGES - 1);
    assert_all(*state);
}

#define WRITER_TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_writer, tear_down_writer)

int main(void)
{
    const struct CMUnitTest tests[] = {
        WRITER_TEST(pages_are_written_evenly_before_the_commit),
        WRITER_TEST(a_key_is_held_once_until_its_last_change),
        WRITER_TEST(the_pages_are_written_before_the_log_is_full),
        WRITER_TEST(random_changes_are_all_stored),
        WRITER_TEST(a_failed_write_back_loses_nothing),
        WRITER_TEST(a_full_disk_loses_nothing),
        WRITER_TEST(paced_commits_leak_no_memory),
        WRITER_TEST(changes_max_limits_what_is_not_paced),
        WRITER_TEST(it_stays_off_without_the_system_call),
        WRITER_TEST(nothing_is_paced_while_no_caller_waits),
        WRITER_TEST(a_slow_disk_ends_the_rare_commits),
        cmocka_unit_test(only_a_short_commit_is_delayed),
        cmocka_unit_test(only_slow_commits_of_a_moderate_size_start_it),
        cmocka_unit_test(it_ends_if_the_disk_falls_behind),
        TEST(the_state_store_paces_and_then_commits),
        TEST(the_state_store_has_a_switch),
        TEST(the_entry_store_paces_and_reports_errors),
        TEST(it_stays_off_by_the_switch_and_on_overlayfs),
    };

    return cmocka_run_group_tests_name("state_pacing", tests, NULL, NULL);
}
