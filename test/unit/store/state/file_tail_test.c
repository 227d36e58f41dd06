/* SPDX-License-Identifier: Apache-2.0
 * The hole at the end of an LMDB file, and what it saves. */
#include "base/err.h"
#include "lib/dir.h"
#include "lib/test.h"
#include "store/state/state_db_txn.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MIB = 1024 * 1024, VALUE_SIZE = 900, BATCH = 400, BLOCK = 512 };

static char dir[64];
static struct state_env env;

/* Not in TMPDIR, which may be in memory. */
static int set_up(void **state)
{
    (void)state;
    (void)snprintf(dir, sizeof(dir), "/var/tmp/quorate-tail.XXXXXX");
    assert_non_null(mkdtemp(dir));
    assert_ok(state_env_open(&env, dir, 64 * MIB, NULL));
    pacing_disable(&env.pacing);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    state_env_close(&env);
    dir_empty(dir);
    return rmdir(dir);
}

static void put(unsigned first, unsigned count, unsigned stride)
{
    static const char zeros[VALUE_SIZE];
    struct state_txn txn;

    assert_ok(state_txn_begin(&env, false, &txn));
    for (unsigned i = 0; i < count; i++) {
        char id[16];
        int size = snprintf(id, sizeof(id), "k%08u", first + i * stride);
        MDB_val key = state_val_of(id, (size_t)size);
        MDB_val value = state_val_of(zeros, sizeof(zeros));

        assert_ok(mdb_put(txn.txn, env.dbi, &key, &value, 0));
        pacing_hold(&env.pacing, txn.txn, env.dbi, key);
    }
    assert_ok(state_txn_commit(&txn));
}

static void fill(unsigned batches)
{
    for (unsigned i = 0; i < batches; i++) {
        put(i * BATCH, BATCH, 1);
    }
}

static uint64_t length(void)
{
    struct stat file;

    assert_ok(stat(env.path, &file));
    return (uint64_t)file.st_size;
}

static uint64_t page_size(void)
{
    MDB_stat table;

    assert_ok(mdb_env_stat(env.env, &table));
    return table.ms_psize;
}

static uint64_t used(void)
{
    MDB_envinfo info;

    assert_ok(mdb_env_info(env.env, &info));
    return (info.me_last_pgno + 1) * page_size();
}

static uint64_t charged(void)
{
    struct rusage usage;

    assert_ok(getrusage(RUSAGE_SELF, &usage));
    return (uint64_t)usage.ru_oublock * BLOCK;
}

/* Later commits reuse the scattered pages that the first ones free. */
static void a_scattered_write_is_charged_as_one_page(void **state)
{
    enum { KEYS = 20, COMMITS = 10 };
    uint64_t before;

    (void)state;
    if (env.tail.changes_min == SIZE_MAX) {
        skip();
    }
    fill(KEYS + 1);
    before = charged();
    for (unsigned i = 0; i < COMMITS; i++) {
        put(BATCH + i * 20, KEYS, BATCH);
    }
    /* A leaf, a branch, and the pages of each commit. */
    assert_in_range((charged() - before) / page_size(), 0, 5 * KEYS * COMMITS);
}

static void the_hole_is_bounded_and_no_data(void **state)
{
    MDB_stat table;

    (void)state;
    env.tail.changes_min = BATCH;
    put(0, 1, 1);
    assert_int_equal(length(), used());
    put(0, 8 * BATCH, 1);
    assert_in_range(length() - used(), MIB, 8 * MIB);
    assert_ok(truncate(env.path, (off_t)used()));
    assert_ok(state_env_reopen(&env));
    assert_ok(mdb_env_stat(env.env, &table));
    assert_int_equal(table.ms_entries, 8 * BATCH + 1);
}

static void the_file_stays_within_its_limit(void **state)
{
    (void)state;
    env.tail.changes_min = BATCH;
    assert_ok(state_env_limit(&env, 3 * MIB));
    fill(3);
    assert_int_equal(length(), 3 * MIB);
}

static void a_longer_file_is_not_shortened(void **state)
{
    (void)state;
    env.tail.changes_min = BATCH;
    assert_ok(truncate(env.path, 32 * MIB));
    fill(2);
    assert_int_equal(length(), 32 * MIB);
}

static void a_file_that_was_cut_off_is_still_refused(void **state)
{
    (void)state;
    env.tail.changes_min = BATCH;
    fill(2);
    assert_ok(truncate(env.path, (off_t)used() - 1));
    file_tail_extend(&env.tail, env.env, BATCH);
    assert_int_equal(state_env_reopen(&env), ERR_CORRUPT);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(the_hole_is_bounded_and_no_data),
        TEST(the_file_stays_within_its_limit),
        TEST(a_longer_file_is_not_shortened),
        TEST(a_file_that_was_cut_off_is_still_refused),
        TEST(a_scattered_write_is_charged_as_one_page),
    };

    return cmocka_run_group_tests_name("file_tail", tests, NULL, NULL);
}
