/* SPDX-License-Identifier: Apache-2.0
 * What operations do while their state gets another replica set: from replicas
 * 1, 2 and 3 to 3, 4 and 5. */
#include "unit/state/coordinator_fixture.h"

enum { HOME = 9, LOOK_MS = 10, SOON_MS = 2 * LOOK_MS };

/* What the log says. */
struct log {
    bool is_moved;
    bool is_gone;
};

static bool find_replica_set(void *arg, struct state_request *request)
{
    static const uint64_t replicas[2][STATE_REPLICAS_MAX] = {{1, 2, 3},
                                                             {3, 4, 5}};
    const struct log *log = arg;

    request->replica_set = log->is_moved ? HOME : 0;
    memcpy(request->replicas, replicas[log->is_moved],
           sizeof(request->replicas));
    return !log->is_gone;
}

static void move(struct fixture *fixture)
{
    struct state_request request = make_request(fixture, STATE_MOVE, 0);

    request.replica_set = HOME;
    request.granted = 5;
    request.next_count = 3;
    memcpy(request.next, (const uint64_t[]){3, 4, 5}, 3 * sizeof(uint64_t));
    assert_ok(network_start(&fixture->network, 1, &request));
    run(fixture);
}

static void callers_see_a_delay_only(void **state)
{
    struct fixture *fixture = *state;
    struct log log = {0};

    state_follow(fixture->network.tables[0], find_replica_set, &log);
    write_now(fixture, 1, 1, "one");
    move(fixture);
    assert_completed(fixture, 0, 1, 1);
    assert_memory_equal(network_replica(&fixture->network, 5)->value, "one", 3);
    start_write(fixture, 1, 2, "two");
    pass(fixture, SOON_MS);
    assert_int_equal(fixture->count, 0);
    log.is_moved = true;
    pass(fixture, SOON_MS);
    assert_completed(fixture, 0, 1, 2);
    assert_int_equal(
        network_replica(&fixture->network, 1)->state.stamp.replica_set, 0);
    assert_int_equal(
        network_replica(&fixture->network, 4)->state.stamp.replica_set, HOME);
    /* One that has an older log: begins at the old replica set, ends at the new
     * one.
     */
    start_other(fixture, 0, STATE_SEAL, 5);
    pass(fixture, SOON_MS);
    assert_value(fixture, "two");
    assert_completed(fixture, 0, 5, 0);
    start_other(fixture, 0, STATE_READ, 0);
    pass(fixture, SOON_MS);
    assert_value(fixture, "two");
    assert_completed(fixture, 0, 5, 0);
}

/* A write without a number had got one, and keeps it. */
static void a_number_is_given_once(void **state)
{
    struct fixture *fixture = *state;
    struct log log = {0};

    state_follow(fixture->network.tables[0], find_replica_set, &log);
    write_now(fixture, 1, 1, "one");
    start_write(fixture, 1, 0, "two");
    /* The three questions and their answers; then the writes are under way. */
    for (int i = 0; i < 6; i++) {
        network_deliver(&fixture->network, 0, false);
    }
    move(fixture);
    log.is_moved = true;
    pass(fixture, SOON_MS);
    assert_int_equal(fixture->count, 2);
    for (size_t i = 0; i < 2; i++) {
        assert_ok(fixture->completions[i].rv);
        if (fixture->completions[i].type == STATE_WRITE) {
            assert_int_equal(fixture->completions[i].version.seq, 2);
        }
    }
}

static void write_to_later_set(struct fixture *fixture, uint64_t seq,
                               const char *value)
{
    struct state_request request = make_request(fixture, STATE_WRITE, 1);

    request.seq = seq;
    request.value = bytes_of_string(value);
    request.replica_set = HOME;
    request.checks_seq = true;
    assert_ok(network_start(&fixture->network, 0, &request));
    run(fixture);
}

/* As for an evicted state, no move has written it under the later number. */
static void a_late_write_to_a_later_set_replaces_nothing(void **state)
{
    struct fixture *fixture = *state;

    write_now(fixture, 1, 2, "two");
    write_to_later_set(fixture, 1, "one");
    assert_completed(fixture, ERR_STALE_VERSION, 1, 2);
    write_to_later_set(fixture, 2, "two");
    assert_completed(fixture, 0, 1, 2);
    write_to_later_set(fixture, 4, "four");
    assert_completed(fixture, 0, 1, 4);
}

static bool find_later_set(void *arg, struct state_request *request)
{
    request->replica_set = *(const bool *)arg ? HOME : 0;
    request->checks_seq = *(const bool *)arg;
    return true;
}

static void a_late_write_that_follows_replaces_nothing(void **state)
{
    struct fixture *fixture = *state;
    bool has_moved = false;

    state_follow(fixture->network.tables[0], find_later_set, &has_moved);
    write_now(fixture, 1, 2, "two");
    for (uint64_t id = 1; id <= 3; id++) {
        cut(fixture, id, true);
    }
    start_write(fixture, 1, 1, "one");
    run(fixture);
    has_moved = true;
    for (uint64_t id = 1; id <= 3; id++) {
        cut(fixture, id, false);
    }
    pass(fixture, 2 * STATE_RETRY_MS);
    assert_completed(fixture, ERR_STALE_VERSION, 1, 2);
}

static void a_state_that_has_ended_is_not_found(void **state)
{
    struct fixture *fixture = *state;
    struct log log = {0};

    state_follow(fixture->network.tables[0], find_replica_set, &log);
    write_now(fixture, 1, 1, "one");
    move(fixture);
    fixture->count = 0;
    start_other(fixture, 0, STATE_READ, 0);
    log.is_gone = true;
    pass(fixture, SOON_MS);
    assert_completed(fixture, ERR_NOT_FOUND, 0, 0);
}

/* The leader of before is still at it. */
static void an_older_move_ends(void **state)
{
    struct fixture *fixture = *state;
    struct state_request request = make_request(fixture, STATE_MOVE, 0);

    write_now(fixture, 1, 1, "one");
    move(fixture);
    fixture->count = 0;
    request.replica_set = HOME - 1;
    request.next[0] = 4;
    request.next_count = 1;
    assert_ok(network_start(&fixture->network, 0, &request));
    run(fixture);
    assert_completed(fixture, ERR_CLOSED, 0, 0);
    request.next_count = 0;
    assert_err(network_start(&fixture->network, 0, &request), ERR_BADARG);
}

/* Replicas that were told nothing could still take writes of before. */
static void nothing_moves_as_well(void **state)
{
    struct fixture *fixture = *state;

    move(fixture);
    assert_completed(fixture, 0, 1, 0);
    for (uint64_t i = 3; i <= 5; i++) {
        assert_int_equal(
            network_replica(&fixture->network, i)->state.replica_set, HOME);
        assert_false(network_replica(&fixture->network, i)->state.has_value);
    }
}

/* The write is tried again, and stays whole. */
static void without_memory_it_follows_later(void **state)
{
    struct fixture *fixture = *state;
    struct log log = {0};
    struct state_effects effects;

    state_follow(fixture->network.tables[0], find_replica_set, &log);
    write_now(fixture, 1, 1, "one");
    move(fixture);
    fixture->count = 0;
    start_write(fixture, 1, 2, "two");
    run(fixture);
    log.is_moved = true;
    for (uint64_t left = 0; left < 2; left++) {
        fixture->network.now_ms += LOOK_MS;
        mem_fail_after(left);
        assert_ok(state_tick(fixture->network.tables[0],
                             fixture->network.now_ms, &effects));
        mem_fail_after(UINT64_MAX);
        network_carry_out(&fixture->network, 0, &effects);
        run(fixture);
    }
    pass(fixture, SOON_MS);
    assert_completed(fixture, 0, 1, 2);
    assert_memory_equal(network_replica(&fixture->network, 5)->value, "two", 3);
}

/* Replicas 4 and 5 have promised nothing, and are a majority of the next
 * replica set.
 */
static void a_kept_state_moves_with_its_seal(void **state)
{
    struct fixture *fixture = *state;
    struct state_request request = make_request(fixture, STATE_SEAL, 5);
    struct log log = {.is_moved = true};

    write_now(fixture, 1, 1, "one");
    request.may_keep = true;
    assert_ok(network_start(&fixture->network, 1, &request));
    run(fixture);
    assert_completed(fixture, 0, 1, 1);
    move(fixture);
    assert_completed(fixture, 0, 5, 0);
    cut(fixture, 3, true);
    request = make_request(fixture, STATE_WRITE, 1);
    request.seq = 2;
    request.value = bytes_of_string("two");
    assert_true(find_replica_set(&log, &request));
    assert_ok(network_start(&fixture->network, 0, &request));
    run(fixture);
    assert_completed(fixture, ERR_STALE_EPOCH, 5, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(callers_see_a_delay_only),
        TEST(a_number_is_given_once),
        TEST(a_state_that_has_ended_is_not_found),
        TEST(a_kept_state_moves_with_its_seal),
        TEST(an_older_move_ends),
        TEST(nothing_moves_as_well),
        TEST(a_late_write_to_a_later_set_replaces_nothing),
        TEST(a_late_write_that_follows_replaces_nothing),
        TEST(without_memory_it_follows_later),
    };

    return cmocka_run_group_tests_name("state_coordinator_homes", tests, NULL,
                                       NULL);
}
