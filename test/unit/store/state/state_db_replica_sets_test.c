/* SPDX-License-Identifier: Apache-2.0
 * What the store keeps of a state that gets another replica set. */
#include "unit/store/state/state_db_fixture.h"

#include <sys/wait.h>

static enum state_status promise_replica_set(struct fixture *fixture,
                                             const char *id,
                                             uint64_t replica_set)
{
    return ask(fixture, (struct state_message){.kind = STATE_KIND_PROMISE,
                                               .is_move = true,
                                               .created_epoch = 1,
                                               .stamp.replica_set = replica_set,
                                               .id = bytes_of_string(id)});
}

static enum state_status write_at(struct fixture *fixture, const char *id,
                                  uint64_t replica_set, bool is_move,
                                  uint64_t epoch)
{
    struct state_message write =
        make_write(id, epoch, 1, bytes_of_string("value"));

    write.stamp.replica_set = replica_set;
    write.is_move = is_move;
    write.created_epoch = 1;
    return ask(fixture, write);
}

static void work_and_crash(struct fixture *fixture)
{
    open_db(fixture, MAP_SIZE);
    /* It moves away. */
    assert_int_equal(write_at(fixture, "gone", 0, false, 3), STATE_STATUS_OK);
    assert_int_equal(promise_replica_set(fixture, "gone", 7), STATE_STATUS_OK);
    assert_ok(state_db_retire(fixture->db, bytes_of_string("gone"), 8));
    /* It comes here, though a later epoch was promised. */
    assert_int_equal(promise(fixture, "come", 5), STATE_STATUS_OK);
    assert_int_equal(write_at(fixture, "come", 7, true, 3), STATE_STATUS_OK);
    /* It is about to move. */
    assert_int_equal(write_at(fixture, "here", 0, false, 3), STATE_STATUS_OK);
    assert_int_equal(promise_replica_set(fixture, "here", 7), STATE_STATUS_OK);
    _exit(0);
}

static void promises_of_replica_sets_survive_a_crash(void **state)
{
    struct fixture *fixture = *state;
    int status = 0;
    pid_t child;

    state_db_close(fixture->db);
    fixture->db = NULL;
    child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        work_and_crash(fixture);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    /* From the write-ahead log, then from the table. */
    for (int i = 0; i < 2; i++) {
        open_db(fixture, MAP_SIZE);
        assert_int_equal(write_at(fixture, "gone", 7, false, 4),
                         STATE_STATUS_STALE_REPLICA_SET);
        assert_false(fixture->answer.has_version);
        assert_int_equal(fixture->answer.replica_set, 8);
        assert_int_equal(write_at(fixture, "come", 7, false, 4),
                         STATE_STATUS_STALE_EPOCH);
        assert_int_equal(fixture->answer.stamp.replica_set, 7);
        assert_int_equal(fixture->answer.stamp.version.epoch, 3);
        assert_int_equal(write_at(fixture, "here", 0, false, 4),
                         STATE_STATUS_STALE_REPLICA_SET);
        assert_int_equal(read_value(fixture, "here", 1),
                         STATE_STATUS_STALE_REPLICA_SET);
        state_db_close(fixture->db);
    }
    open_db(fixture, MAP_SIZE);
}

/* A member that is behind could take the copy of a sandbox that has ended for
 * the state of its successor. */
static void a_copy_waits_for_the_log(void **state)
{
    struct fixture *fixture = *state;
    struct state_message copy =
        make_write("x", 3, 1, bytes_of_string("of the first"));
    struct buf buf;

    copy.stamp.replica_set = 7;
    copy.is_move = true;
    copy.created_epoch = 2;
    assert_int_equal(write_value(fixture, "x", 9, 1, bytes_of_string("new")),
                     STATE_STATUS_OK);
    buf_init(&buf, STATE_MESSAGE_SIZE_MAX);
    assert_ok(state_message_encode(&copy, &buf));
    assert_ok(state_db_submit_shared(fixture->db, 7, buf_bytes(&buf),
                                     bytes_of(NULL, 0), NULL,
                                     (struct state_db_log){.epoch = 8}));
    buf_close(&buf);
    assert_stored(fixture, "x", 9, 1, bytes_of_string("new"));
}

/* A late read of the first sandbox has found a write of its successor. */
static void a_lower_version_waits_for_the_log(void **state)
{
    struct fixture *fixture = *state;
    struct state_message back = make_write("x", 9, 1, bytes_of_string("old"));
    struct buf buf;

    back.stamp.replica_set = 7;
    back.created_epoch = 2;
    assert_int_equal(write_value(fixture, "x", 9, 2, bytes_of_string("new")),
                     STATE_STATUS_OK);
    buf_init(&buf, STATE_MESSAGE_SIZE_MAX);
    assert_ok(state_message_encode(&back, &buf));
    assert_ok(state_db_submit_shared(fixture->db, 7, buf_bytes(&buf),
                                     bytes_of(NULL, 0), NULL,
                                     (struct state_db_log){.epoch = 8}));
    buf_close(&buf);
    /* The store has decided on it once it answers a later write. */
    assert_int_equal(write_value(fixture, "y", 9, 1, bytes_of_string("other")),
                     STATE_STATUS_OK);
    assert_stored(fixture, "x", 9, 2, bytes_of_string("new"));
}

static void a_removed_sandbox_leaves_no_promise(void **state)
{
    struct fixture *fixture = *state;

    assert_int_equal(write_at(fixture, "x", 7, true, 3), STATE_STATUS_OK);
    assert_ok(state_db_delete(fixture->db, bytes_of_string("x"), 7));
    assert_nothing(fixture, "x");
    assert_int_equal(fixture->answer.replica_set, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(promises_of_replica_sets_survive_a_crash),
        TEST(a_copy_waits_for_the_log),
        TEST(a_lower_version_waits_for_the_log),
        TEST(a_removed_sandbox_leaves_no_promise),
    };

    return cmocka_run_group_tests_name("state_db_homes", tests, NULL, NULL);
}
