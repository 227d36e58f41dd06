/* SPDX-License-Identifier: Apache-2.0
 * The rules of a row, for requests and entries that arrive late or in any
 * order. */
#include "base/crc32c.h"
#include "lib/test.h"
#include "store/postgres/pg_row.h"

enum { BIRTH = 10 };

static uint8_t entry_bytes[] = "entry";

static struct pg_job with_entry(struct pg_job job, uint64_t created_epoch,
                                uint64_t logged)
{
    job.entry =
        (struct buf){.data = entry_bytes, .size = created_epoch == 0 ? 0 : 5};
    job.created_epoch = created_epoch;
    job.logged = logged;
    return job;
}

static struct pg_job entry(uint64_t created_epoch, uint64_t logged)
{
    return with_entry((struct pg_job){.type = PG_ENTRY}, created_epoch, logged);
}

static struct pg_job request(enum state_kind kind, uint64_t created_epoch,
                             uint64_t seq)
{
    const struct bytes value = bytes_of_string("value");

    return (struct pg_job){
        .type = PG_REQUEST,
        .logged = created_epoch,
        .request = {.kind = kind,
                    .created_epoch = created_epoch,
                    .stamp.version = {.epoch = created_epoch, .seq = seq},
                    .has_value = true,
                    .crc = crc32c(0, value),
                    .value = value}};
}

static struct pg_job seal(uint64_t created_epoch)
{
    return with_entry(request(STATE_KIND_PROMISE, created_epoch, 0),
                      created_epoch, created_epoch);
}

static struct pg_job move(enum state_kind kind, uint64_t replica_set,
                          bool is_in_doubt)
{
    struct pg_job job = with_entry(request(kind, BIRTH, 1), BIRTH, replica_set);

    job.request.is_move = true;
    job.request.stamp.replica_set = replica_set;
    job.is_in_doubt = is_in_doubt;
    return job;
}

static struct pg_change run(struct pg_row *row, struct pg_job job)
{
    struct pg_change change;

    pg_row_decide(row, &job, 0, &change);
    if (change.rv == 0 && change.writes) {
        const struct row_progress before = pg_row_progress(row);
        struct row_progress after;

        *row = change.next;
        row->revision = 1;
        after = pg_row_progress(row);
        assert_false(row_progress_is_before(&after, &before));
    }
    return change;
}

static struct pg_row stored(void)
{
    struct pg_row row = {.revision = 0};

    assert_true(run(&row, seal(BIRTH)).sets_entry);
    assert_true(run(&row, request(STATE_KIND_WRITE, BIRTH, 1)).sets_value);
    assert_true(row.record.replica.has_value);
    return row;
}

static void no_state_is_stored_without_its_entry(void **state)
{
    struct pg_row row = {.revision = 0};
    const struct pg_job write = request(STATE_KIND_WRITE, BIRTH, 1);

    (void)state;
    assert_int_equal(run(&row, write).rv, ERR_NOT_FOUND);
    assert_true(run(&row, with_entry(write, BIRTH, BIRTH)).sets_entry);
    assert_true(row.record.replica.has_value);
}

static void a_repetition_is_committed_again(void **state)
{
    struct pg_row row = stored();
    struct pg_change change = run(&row, request(STATE_KIND_WRITE, BIRTH, 1));

    (void)state;
    assert_true(change.writes);
    assert_false(change.sets_value);
    assert_false(run(&row, request(STATE_KIND_READ, BIRTH, 0)).writes);
}

static void late_jobs_bring_back_nothing(void **state)
{
    const struct pg_job late[] = {
        seal(BIRTH), entry(BIRTH, 19), request(STATE_KIND_WRITE, BIRTH, 2),
        request(STATE_KIND_READ, BIRTH, 0), move(STATE_KIND_WRITE, 15, false)};

    (void)state;
    for (size_t i = 0; i < sizeof(late) / sizeof(late[0]); i++) {
        struct pg_row row = stored();
        const struct pg_row swept = {.revision = 0};
        struct pg_change change;

        assert_true(run(&row, entry(0, 20)).sets_value);
        change = run(&row, late[i]);
        assert_int_equal(row.created_epoch, 0);
        assert_false(row.record.replica.has_value);
        if (late[i].type == PG_REQUEST) {
            assert_int_equal(change.decision.status,
                             STATE_STATUS_STALE_REPLICA_SET);
        }
        pg_row_decide(&swept, &late[i], 21, &change);
        assert_int_equal(change.rv, ERR_STALE_EPOCH);
    }
}

static void a_successor_survives_the_late_deletion(void **state)
{
    struct pg_row row = stored();

    (void)state;
    assert_false(run(&row, seal(30)).decision.has_version);
    assert_false(row.record.replica.has_value);
    assert_true(run(&row, request(STATE_KIND_WRITE, 30, 1)).sets_value);
    assert_false(run(&row, entry(0, 20)).sets_value);
    assert_false(run(&row, request(STATE_KIND_WRITE, BIRTH, 2)).writes);
    assert_int_equal(row.created_epoch, 30);
    assert_true(row.record.replica.has_value);
}

static void a_state_that_leaves_is_in_doubt(void **state)
{
    struct pg_row row = stored();

    (void)state;
    (void)run(&row, move(STATE_KIND_PROMISE, 20, true));
    assert_true(row.is_in_doubt);
    (void)run(&row, entry(BIRTH, 19));
    assert_true(row.is_in_doubt);
    (void)run(&row, move(STATE_KIND_PROMISE, 25, false)); /* it stays */
    assert_false(row.is_in_doubt);
}

static void a_state_that_arrives_is_in_doubt(void **state)
{
    struct pg_job write = request(STATE_KIND_WRITE, BIRTH, 2);
    struct pg_job moved = entry(BIRTH, 31);
    struct pg_row row = stored();
    struct pg_row other;

    (void)state;
    (void)run(&row, entry(0, 20)); /* it has been on the members */
    assert_true(run(&row, move(STATE_KIND_WRITE, 30, true)).sets_value);
    assert_true(row.is_in_doubt);
    other = row;
    write.request.stamp.replica_set = 30;
    moved.replica_set = 30;
    (void)run(&row, write);
    (void)run(&other, moved);
    assert_false(row.is_in_doubt);
    assert_false(other.is_in_doubt);
    assert_true(other.record.replica.has_value);
}

static void damage_stays_until_a_whole_write(void **state)
{
    struct pg_row row = {.revision = 1,
                         .created_epoch = BIRTH,
                         .logged = BIRTH,
                         .is_damaged = true};

    (void)state;
    assert_int_equal(run(&row, seal(BIRTH)).decision.status,
                     STATE_STATUS_CORRUPT);
    assert_false(run(&row, entry(BIRTH, 20)).writes);
    assert_true(run(&row, request(STATE_KIND_WRITE, BIRTH, 1)).sets_value);
    assert_false(row.is_damaged);
}

static void only_a_write_replaces_a_lost_row(void **state)
{
    const struct pg_row lost[] = {{.revision = 0},
                                  {.revision = 1, .logged = 20}};

    (void)state;
    for (size_t i = 0; i < sizeof(lost) / sizeof(lost[0]); i++) {
        struct pg_job jobs[] = {
            entry(BIRTH, 30), with_entry(seal(BIRTH), BIRTH, 30),
            move(STATE_KIND_PROMISE, 30, true),
            with_entry(request(STATE_KIND_WRITE, BIRTH, 1), BIRTH, 30)};
        struct pg_row row = lost[i];

        for (size_t j = 0; j < sizeof(jobs) / sizeof(jobs[0]); j++) {
            jobs[j].must_have_row = true;
        }
        assert_false(run(&row, jobs[0]).writes);
        assert_int_equal(run(&row, jobs[1]).rv, ERR_REFUSED);
        assert_int_equal(run(&row, jobs[2]).rv, ERR_REFUSED);
        assert_true(run(&row, jobs[3]).sets_value);
        assert_true(run(&row, jobs[1]).decision.has_version);
    }
}

static void each_change_is_progress(void **state)
{
    const struct pg_job jobs[] = {seal(BIRTH),
                                  request(STATE_KIND_WRITE, BIRTH, 1),
                                  request(STATE_KIND_WRITE, BIRTH, 2),
                                  entry(BIRTH, 20),
                                  entry(0, 20),
                                  seal(30)};
    struct pg_row row = {.revision = 0};

    (void)state;
    for (size_t i = 0; i < sizeof(jobs) / sizeof(jobs[0]); i++) {
        const struct row_progress before = pg_row_progress(&row);
        struct row_progress after;

        (void)run(&row, jobs[i]);
        after = pg_row_progress(&row);
        assert_true(row_progress_is_before(&before, &after));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_change_is_progress),
        cmocka_unit_test(no_state_is_stored_without_its_entry),
        cmocka_unit_test(a_repetition_is_committed_again),
        cmocka_unit_test(late_jobs_bring_back_nothing),
        cmocka_unit_test(a_successor_survives_the_late_deletion),
        cmocka_unit_test(a_state_that_leaves_is_in_doubt),
        cmocka_unit_test(a_state_that_arrives_is_in_doubt),
        cmocka_unit_test(damage_stays_until_a_whole_write),
        cmocka_unit_test(only_a_write_replaces_a_lost_row),
    };

    return cmocka_run_group_tests_name("pg_row", tests, NULL, NULL);
}
