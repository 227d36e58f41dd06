/* SPDX-License-Identifier: Apache-2.0
 * Writes that a replica has missed, and the gates that wait for their repair.
 * The first member coordinates, and the last one misses. */
#include "node/internal.h"
#include "node/states/internal.h"
#include "unit/node/fixture.h"

#include <limits.h>
#include <stdio.h>

enum { PENDING = 12345, LARGE = 100 * 1024, STALE = 2 };

static const uint8_t value[LARGE];
static int outcome;
static uint64_t found_seq;

static void answered(struct node *node, struct states_task *task,
                     const struct state_completion *done)
{
    (void)node;
    (void)task;
    outcome = done->rv;
}

static void was_read(struct node *node, struct states_task *task,
                     const struct state_completion *done)
{
    (void)node;
    (void)task;
    assert_ok(done->rv);
    found_seq = done->found.seq;
}

static struct node *member(struct fixture *f, size_t place)
{
    return f->members[place].node;
}

static uint64_t stored_seq(struct fixture *f, struct node *node)
{
    static struct states_task task = {.done = was_read};
    const struct state_request read = {.type = STATE_READ,
                                       .id = bytes_of("a", 1),
                                       .only_version = true,
                                       .replica_set = STATE_REPLICA_SET_ANY,
                                       .replicas = {node->self->id},
                                       .replica_count = 1,
                                       .deadline_ms = UINT64_MAX,
                                       .user = (uintptr_t)&task};

    found_seq = PENDING;
    assert_ok(states_start(node, &read));
    await(f, found_seq != PENDING);
    return found_seq;
}

static void begin_write(struct fixture *f)
{
    static struct states_task task = {.done = answered};
    const struct bytes id = bytes_of("a", 1);
    struct state_request write = {
        .type = STATE_WRITE,
        .epoch = registry_sandbox(&f->node->machine.registry, id)->epoch,
        .seq = 1,
        .value = bytes_of(value, LARGE),
        .has_task = true,
        .deadline_ms = UINT64_MAX,
        .user = (uintptr_t)&task};

    assert_true(states_find(f->node, id, &write));
    outcome = PENDING;
    assert_ok(states_start(f->node, &write));
}

static void end_write(struct fixture *f)
{
    await(f, outcome != PENDING);
    assert_ok(outcome);
}

/* A full link drops large messages, and stays up. */
static void set_full(struct fixture *f, size_t from, size_t to, bool is_full)
{
    links_member(member(f, from), member(f, to)->self->id)
        ->chunks.out_count_max = is_full ? 0 : CHUNKS_STREAMS_MAX;
}

static uint64_t count_complete(struct fixture *f, struct remote *remote,
                               const char *consistency)
{
    return number_of(ask(f, remote, "quorate", "status",
                         "[#{consistency => %s}]", consistency),
                     "states_complete");
}

static bool is_quiet(const struct node *node)
{
    const struct replica_sets_report report = replica_sets_report(node, 0);

    return report.complete == 1 && !node->states->catch_up.is_passing;
}

/* Creates the sandbox "a". Returns a caller of the second member. */
static struct remote *given_sandbox(struct fixture *f)
{
    struct remote *caller;

    fixture_keep_leases(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, f->node->machine.version == COMMAND_VERSION_MAX);
    (void)worker_create(f, fixture_worker(f, 0, "w@127.0.0.1", "[]"), "a",
                        "#{}");
    caller = fixture_connect(f, 1, "c@127.0.0.1", 1);
    await(f, count_complete(f, caller, "linearizable") == 1);
    await(f, is_quiet(member(f, 0)) && is_quiet(member(f, 1)) &&
                 is_quiet(member(f, STALE)));
    return caller;
}

static void write_without_the_last(struct fixture *f)
{
    set_full(f, 0, STALE, true);
    begin_write(f);
    end_write(f);
}

static void a_late_answer_confirms_a_write(void **state)
{
    struct fixture *f = *state;

    (void)given_sandbox(f);
    f->node->lifecycle->tick_due_ms = UINT64_MAX; /* so it isn't too late */
    f->members[STALE].stands_still = true;
    begin_write(f);
    end_write(f);
    assert_int_not_equal(unconfirmed_first_order(f->node), UINT64_MAX);
    f->members[STALE].stands_still = false;
    await(f, unconfirmed_first_order(f->node) == UINT64_MAX);
    assert_int_equal(stored_seq(f, member(f, STALE)), 1);
}

static void a_dropped_write_is_repaired_without_a_pass(void **state)
{
    struct fixture *f = *state;
    uint64_t next_pass_ms;

    (void)given_sandbox(f);
    next_pass_ms = member(f, STALE)->states->catch_up.again_ms;
    write_without_the_last(f);
    await(f, stored_seq(f, member(f, STALE)) == 1);
    await(f, unconfirmed_first_order(f->node) == UINT64_MAX);
    assert_int_equal(member(f, STALE)->states->catch_up.again_ms, next_pass_ms);
}

static void a_write_that_ends_after_the_pass_is_caught_up(void **state)
{
    struct fixture *f = *state;
    const struct catch_up *up;

    (void)given_sandbox(f);
    up = &member(f, STALE)->states->catch_up;
    /* No replica takes the write yet. A tick would cancel this takeover. */
    f->node->lifecycle->tick_due_ms = UINT64_MAX;
    f->node->machine.takeover.from = f->node->self->id;
    set_full(f, 0, 1, true);
    set_full(f, 0, STALE, true);
    begin_write(f);
    catch_up_again(member(f, STALE));
    await(f, !up->is_due && !up->is_passing);
    assert_int_equal(up->failed, 0);
    assert_int_equal(stored_seq(f, member(f, STALE)), 0);
    f->node->machine.takeover.from = 0;
    f->node->lifecycle->tick_due_ms = 0;
    set_full(f, 0, 1, false);
    end_write(f);
    await(f, stored_seq(f, member(f, STALE)) == 1);
}

/* A directory counts as missing without any one of its files. */
static void set_missing(struct fixture *f, struct node *node, bool is_missing)
{
    char path[PATH_MAX + 64];
    char away[PATH_MAX + 64];

    (void)snprintf(path, sizeof(path), "%s/state.mdb",
                   node->settings->data_dir);
    (void)snprintf(away, sizeof(away), "%s/away", node->settings->data_dir);
    assert_int_equal(is_missing ? rename(path, away) : rename(away, path), 0);
    await(f, member_disk_has_failed(members_by_id(
                 &f->node->members, node->self->id)) == is_missing);
}

static void a_member_catches_up_when_its_directory_returns(void **state)
{
    struct fixture *f = *state;

    (void)given_sandbox(f);
    set_missing(f, member(f, STALE), true);
    begin_write(f);
    end_write(f);
    await(f, unconfirmed_first_order(f->node) == UINT64_MAX);
    assert_int_equal(stored_seq(f, member(f, STALE)), 0);
    set_missing(f, member(f, STALE), false);
    await(f, stored_seq(f, member(f, STALE)) == 1);
}

static void a_pass_covers_what_a_lost_coordinator_knew(void **state)
{
    struct fixture *f = *state;

    (void)given_sandbox(f);
    f->node->lifecycle->tick_due_ms = UINT64_MAX; /* so it tells nobody */
    write_without_the_last(f);
    fixture_stop(f, 0);
    await(f, stored_seq(f, member(f, STALE)) == 1);
}

/* Without their ticks no report arrives, and no pass begins. */
static void a_refused_write_of_0_13_makes_a_pass_due(void **state)
{
    struct fixture *f = *state;
    struct node *stale;

    (void)given_sandbox(f);
    stale = member(f, STALE);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        member(f, i)->lifecycle->tick_due_ms = UINT64_MAX;
    }
    fixture_pass(f, 50);
    unconfirmed_peer(stale, f->node->self->id)->tracks = false;
    stale->is_dir_missing = true;
    begin_write(f);
    end_write(f);
    await(f, stale->states->catch_up.is_due);
}

/* --- Gates ---------------------------------------------------------------- */

static void the_status_waits_for_a_dropped_write(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = given_sandbox(f);

    set_full(f, 1, STALE, true); /* which also prevents the repair */
    write_without_the_last(f);
    assert_int_equal(count_complete(f, caller, "linearizable"), 0);
    await(f, states_lag(member(f, 1), members_by_id(&member(f, 1)->members,
                                                    member(f, STALE)->self->id))
                 .has_stale);
    assert_int_equal(count_complete(f, caller, "local"), 0);
    set_full(f, 1, STALE, false);
    await(f, count_complete(f, caller, "linearizable") == 1);
    assert_int_equal(stored_seq(f, member(f, STALE)), 1);
}

static void the_status_needs_an_answer_of_each_member(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = given_sandbox(f);
    const size_t silent = fixture_leader(f) == f->node ? STALE : 0;

    f->members[silent].stands_still = true;
    assert_int_equal(count_complete(f, caller, "local"), 1);
    assert_int_equal(count_complete(f, caller, "linearizable"), 0);
    assert_int_equal(count_complete(f, caller, "linearizable"), 0);
    f->members[silent].stands_still = false;
    await(f, count_complete(f, caller, "linearizable") == 1);
}

/* The leaver isn't the coordinator, so it learns of the write by its question.
 */
static void a_leaver_waits_for_the_repair(void **state)
{
    struct fixture *f = *state;
    struct node *leaver;

    (void)given_sandbox(f);
    leaver = member(f, 1);
    f->node->lifecycle->tick_due_ms = UINT64_MAX; /* delays the repair */
    write_without_the_last(f);
    shutdown_begin(leaver, false);
    await(f, leaver->states->lags.exit_question != 0 || leaver->is_stopping);
    assert_int_equal(leaver->lifecycle->shutdown.due_ms, 0);
    leaver->states->lags.exit_ms = UINT64_MAX;
    f->node->lifecycle->tick_due_ms = 0;
    await(f, leaver->lifecycle->shutdown.due_ms != 0);
    assert_int_equal(member(f, STALE)->states->catch_up.repaired, 1);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_three, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_late_answer_confirms_a_write),
        TEST(a_write_that_ends_after_the_pass_is_caught_up),
        TEST(a_dropped_write_is_repaired_without_a_pass),
        TEST(a_member_catches_up_when_its_directory_returns),
        TEST(a_pass_covers_what_a_lost_coordinator_knew),
        TEST(a_refused_write_of_0_13_makes_a_pass_due),
        TEST(the_status_waits_for_a_dropped_write),
        TEST(the_status_needs_an_answer_of_each_member),
        TEST(a_leaver_waits_for_the_repair),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
