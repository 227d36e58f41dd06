/* SPDX-License-Identifier: Apache-2.0
 * Who is suspected when nodes die, and who is not. */
#include "command/command_snapshot.h"
#include "command/snapshot_load.h"
#include "machine.h"
#include "registry/troubles.h"

#include <stdio.h>

/* The worker that is killed again and again is "a". */
static char incarnation[REGISTRY_INCARNATION_SIZE + 1];
static unsigned runs;

static void attach(struct fixture *f, bool is_same_process)
{
    static char process[32];
    struct command command;

    (void)snprintf(incarnation, sizeof(incarnation), "%016u", ++runs);
    if (!is_same_process) {
        (void)snprintf(process, sizeof(process), "process %u", runs);
    }
    command = attach_of("a", incarnation);
    command.type = COMMAND_ATTACH_PROCESS;
    command.agent.process = text(process);
    assert_ok(apply(f, command));
}

static void given(struct fixture *f, uint32_t version, bool has_others)
{
    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = version}));
    if (has_others) {
        (void)given_worker(f, "b");
    }
    attach(f, false);
    (void)given_running(f, "x", "a", worker_of(f, "a")->lease);
}

static void pass(struct fixture *f, uint64_t ms)
{
    struct command renew =
        lease_of(COMMAND_RENEW, "a", worker_of(f, "a")->lease);

    renew.agent.clock = worker_of(f, "a")->renewed_clock + ms;
    assert_ok(apply(f, renew));
}

static void start(struct fixture *f, const char *id)
{
    assert_ok(apply(f, place_of(id, sandbox_of(f, id)->epoch, "a",
                                worker_of(f, "a")->lease)));
    assert_ok(apply(f, started_of(id, sandbox_of(f, id)->epoch, "pid")));
}

static void release(struct fixture *f)
{
    assert_ok(
        apply(f, lease_of(COMMAND_RELEASE, "a", worker_of(f, "a")->lease)));
    buf_clear(&f->trace);
}

static struct trouble_facts facts(const struct fixture *f, const char *id)
{
    return registry_facts(&f->machine.registry, sandbox_of(f, id));
}

static int quarantine(struct fixture *f, const char *id)
{
    return apply(f, (struct command){.type = COMMAND_QUARANTINE,
                                     .id = text(id),
                                     .epoch = sandbox_of(f, id)->epoch});
}

/* The next node runs "x" for so long, and dies. Returns how many have died when
 * "x" can be quarantined; 0: never. */
static unsigned losses_until_quarantine(struct fixture *f, uint64_t ms,
                                        uint64_t odd_ms)
{
    for (unsigned count = 1; count <= 20; count++) {
        pass(f, count % 2 == 0 ? ms : odd_ms);
        release(f);
        if (quarantine(f, "x") == 0) {
            return count;
        }
        attach(f, false);
        start(f, "x");
    }
    return 0;
}

static void four_quick_losses_and_a_retry(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_FAILED);
    assert_int_equal(f->machine.registry.quarantined_count, 1);
    assert_ok(
        apply(f, (struct command){.type = COMMAND_RETRY, .id = text("x")}));
    assert_int_equal(f->machine.registry.quarantined_count, 0);
    attach(f, false);
    start(f, "x");
    assert_int_equal(losses_until_quarantine(f, 500, 500), 1);
}

static void slow_losses_need_more_evidence_and_delay_nothing(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    assert_int_equal(losses_until_quarantine(f, 30000, 5000), 0);
    assert_false(facts(f, "x").is_on_probation);
    assert_int_equal(losses_until_quarantine(f, 61000, 61000), 0);
    assert_false(sandbox_of(f, "x")->is_troubled);
    assert_int_equal(losses_until_quarantine(f, 10000, 11000), 6);
}

static void companions_are_never_quarantined(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    (void)given_running(f, "y", "a", worker_of(f, "a")->lease);
    for (int i = 0; i < 20; i++) {
        pass(f, i < 10 ? 5000 : 100);
        release(f);
        assert_err(quarantine(f, "x"), ERR_STALE_EPOCH);
        attach(f, false);
        start(f, "x");
        start(f, "y");
    }
    /* Once "y" has outlived its probation, the next loss is not its fault. */
    release(f);
    attach(f, false);
    start(f, "y");
    pass(f, 10000);
    start(f, "x");
    release(f);
    assert_err(quarantine(f, "y"), ERR_STALE_EPOCH);
    assert_false(facts(f, "y").is_on_probation);
    assert_ok(quarantine(f, "x"));
}

static void graceful_stops_and_partitions_do_not_count(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    for (int i = 0; i < 20; i++) {
        struct command leave =
            lease_of(COMMAND_SERVE, "a", worker_of(f, "a")->lease);
        bool is_graceful = i < 10;

        leave.agent.serves = SERVES_NONE;
        if (is_graceful) {
            assert_ok(apply(f, leave));
        }
        release(f);
        attach(f, !is_graceful);
        assert_false(sandbox_of(f, "x")->is_troubled);
        start(f, "x");
    }
}

static void a_node_that_returns_ends_the_quarantine(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    assert_int_equal(losses_until_quarantine(f, 0, 0), 4);
    attach(f, true);
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_UNPLACED);
}

static void the_only_node_may_halt(void **state)
{
    given(*state, COMMAND_VERSION_4, false);
    assert_int_equal(losses_until_quarantine(*state, 0, 0), 0);
}

static void version_3_counts_nothing(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_3, true);
    assert_int_equal(losses_until_quarantine(f, 0, 0), 0);
    assert_ok(apply(f, failed_of("x", sandbox_of(f, "x")->epoch, "why")));
    assert_false(sandbox_of(f, "x")->is_troubled);
    assert_int_equal(sandbox_of(f, "x")->item.started_tick, 0);
}

static void crashes_count_until_it_has_run_for_a_while(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    for (int i = 1; i <= 3; i++) {
        pass(f, TROUBLE_STABLE_MS - 1000);
        assert_ok(apply(f, failed_of("x", sandbox_of(f, "x")->epoch, "why")));
        start(f, "x");
        assert_int_equal(facts(f, "x").crashes, i);
    }
    pass(f, TROUBLE_STABLE_MS + 1000);
    assert_int_equal(f->machine.registry.troubles.count, 0);
}

/* "x" and "y" lose three nodes together, the last one as a batch. */
static void given_a_batch(struct fixture *f)
{
    given(f, COMMAND_VERSION_4, true);
    (void)given_running(f, "y", "a", worker_of(f, "a")->lease);
    for (int i = 0; i < 2; i++) {
        release(f);
        attach(f, false);
        start(f, "x");
        start(f, "y");
    }
    release(f);
}

/* Returns whether the loss of the next node quarantines the sandbox. */
static bool dies_alone(struct fixture *f, const char *id)
{
    attach(f, false);
    start(f, id);
    release(f);
    through_a_snapshot(f, trace_event);
    return quarantine(f, id) == 0;
}

static void an_unrelated_loss_after_the_culprit_convicts_nobody(void **state)
{
    struct fixture *f = *state;

    given_a_batch(f);
    assert_true(dies_alone(f, "x"));
    assert_false(dies_alone(f, "y"));
    assert_true(facts(f, "x").is_quarantined);
}

static void the_culprit_releases_the_victim_of_an_unrelated_loss(void **state)
{
    struct fixture *f = *state;

    given_a_batch(f);
    assert_true(dies_alone(f, "y"));
    assert_false(dies_alone(f, "x"));
    assert_true(dies_alone(f, "x"));
    assert_int_equal(sandbox_of(f, "y")->status, SANDBOX_UNPLACED);
    assert_int_equal(f->machine.registry.quarantined_count, 1);
    /* If both are poison, the second trial is the last. */
    assert_true(dies_alone(f, "y"));
    assert_int_equal(f->machine.registry.quarantined_count, 2);
}

static void snapshots_keep_the_evidence_and_the_specification(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    assert_ok(apply(
        f, (struct command){.type = COMMAND_CHANGE,
                            .id = text("x"),
                            .sandbox.spec = text("new"),
                            .sandbox.options = bytes_of("t\0\0\0\0", 5)}));
    for (int i = 0; i < 4; i++) {
        if (i > 0) {
            attach(f, false);
            start(f, "x");
        }
        through_a_snapshot(f, trace_event);
        release(f);
        through_a_snapshot(f, trace_event);
    }
    assert_ok(quarantine(f, "x"));
    through_a_snapshot(f, trace_event);
    assert_int_equal(f->machine.registry.quarantined_count, 1);
    assert_bytes(sandbox_of(f, "x")->spec, "new", 3);
}

/* --- Version 5 ----------------------------------------------------------- */

/* The worker is cut off while the others continue, and keeps its process. */
static void attach_as(struct fixture *f, const char *name)
{
    struct command command;

    (void)snprintf(incarnation, sizeof(incarnation), "%016u", ++runs);
    command = attach_of(name, incarnation);
    command.type = COMMAND_ATTACH_PROCESS;
    command.agent.process = text(name);
    assert_ok(apply(f, command));
}

static void place_on(struct fixture *f, const char *name)
{
    assert_ok(apply(f, place_of("x", sandbox_of(f, "x")->epoch, name,
                                worker_of(f, name)->lease)));
}

static void lose(struct fixture *f, const char *name)
{
    assert_ok(
        apply(f, lease_of(COMMAND_RELEASE, name, worker_of(f, name)->lease)));
    buf_clear(&f->trace);
    through_a_snapshot(f, trace_event);
}

static void run_and_lose(struct fixture *f, const char *name)
{
    attach_as(f, name);
    place_on(f, name);
    assert_ok(apply(f, started_of("x", sandbox_of(f, "x")->epoch, "pid")));
    lose(f, name);
}

static void a_first_lost_lease_does_not_count(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_5, true);
    lose(f, "a");
    attach(f, true);
    through_a_snapshot(f, trace_event);
    start(f, "x");
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
}

/* Of three losses, each subset is taken back, the first loss first. */
static void lost_leases_are_taken_back_in_any_order(void **state)
{
    static const char *const names[] = {"c", "d", "e"};

    for (unsigned alive = 0; alive < 8; alive++) {
        struct fixture *f;
        unsigned deaths = 3;

        assert_ok(tear_down_machine(state));
        assert_ok(set_up_machine(state));
        f = *state;
        given(f, COMMAND_VERSION_5, true);
        lose(f, "a");
        attach(f, true);
        for (size_t i = 0; i < 3; i++) {
            run_and_lose(f, names[i]);
        }
        for (size_t i = 0; i < 3; i++) {
            if ((alive & 1U << i) != 0) {
                attach_as(f, names[i]);
                deaths--;
            }
        }
        start(f, "x");
        assert_int_equal(losses_until_quarantine(f, 500, 500), 4 - deaths);
    }
}

static void an_earlier_node_that_returns_ends_the_quarantine(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_5, true);
    lose(f, "a");
    run_and_lose(f, "c");
    run_and_lose(f, "d");
    run_and_lose(f, "e");
    assert_ok(quarantine(f, "x"));
    attach_as(f, "c");
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_UNPLACED);
}

static void nodes_that_were_dead_before_do_not_count(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_5, true);
    lose(f, "a");
    for (int i = 0; i < 10; i++) {
        attach(f, false);
        place_on(f, "a");
        lose(f, "a");
        assert_false(sandbox_of(f, "x")->is_troubled);
    }
    attach(f, false);
    start(f, "x");
    assert_int_equal(losses_until_quarantine(f, 500, 500), 3);
}

static void a_start_that_kills_its_node_counts(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_5, true);
    lose(f, "a");
    for (int i = 0; i < 3; i++) {
        struct command ordered;

        assert_err(quarantine(f, "x"), ERR_STALE_EPOCH);
        attach(f, false);
        place_on(f, "a");
        ordered = lease_of(COMMAND_ORDERED, "a", worker_of(f, "a")->lease);
        ordered.epoch = sandbox_of(f, "x")->epoch;
        assert_ok(apply(f, ordered));
        through_a_snapshot(f, trace_event);
        lose(f, "a");
    }
    assert_ok(quarantine(f, "x"));
}

/* --- Version 6: trials --------------------------------------------------- */

enum { TRIAL_MS = 2 * TROUBLE_STABLE_MS, DAY_MS = 24 * 60 * 60 * 1000 };

static int command_for(struct fixture *f, enum command_type type,
                       const char *id)
{
    int rv = apply(f, (struct command){.type = type,
                                       .id = text(id),
                                       .epoch = sandbox_of(f, id)->epoch});

    through_a_snapshot(f, trace_event);
    return rv;
}

static int trial(struct fixture *f, const char *id)
{
    return command_for(f, COMMAND_TRIAL, id);
}

/* "x" is on trial, and runs on "a". */
static void given_a_trial(struct fixture *f)
{
    given(f, COMMAND_VERSION_6, true);
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
    assert_ok(trial(f, "x"));
    attach(f, false);
    start(f, "x");
}

/* Grants every trial that the log allows, and loses the node of each. Returns
 * how many nodes that costs. */
static unsigned losses_in_trials(struct fixture *f, uint64_t ms)
{
    unsigned count = 0;

    while (count < 20 && trial(f, "x") == 0) {
        attach(f, false);
        start(f, "x");
        count += losses_until_quarantine(f, ms, ms);
    }
    return count;
}

static void poison_costs_one_more_node(void **state)
{
    /* The ages at which it kills its nodes: at first, and in its trial. */
    static const uint64_t ages[][2] = {{0, 0},         {500, 500},
                                       {500, 35000},   {10000, 500},
                                       {10000, 10000}, {58000, 90000}};

    for (size_t i = 0; i < sizeof(ages) / sizeof(ages[0]); i++) {
        unsigned losses[2];

        for (uint32_t is_new = 0; is_new < 2; is_new++) {
            struct fixture *f;

            assert_ok(tear_down_machine(state));
            assert_ok(set_up_machine(state));
            f = *state;
            given(f, COMMAND_VERSION_5 + is_new, true);
            losses[is_new] = losses_until_quarantine(f, ages[i][0], ages[i][0]);
            losses[is_new] += losses_in_trials(f, ages[i][1]);
            assert_true(facts(f, "x").is_quarantined);
            assert_int_equal(facts(f, "x").losses, losses[is_new]);
        }
        assert_int_equal(losses[1], losses[0] + 1);
    }
}

static void a_trial_fails_also_before_the_start_is_reported(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_6, true);
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
    assert_ok(trial(f, "x"));
    attach(f, false);
    place_on(f, "a");
    lose(f, "a");
    assert_ok(quarantine(f, "x"));
    assert_err(trial(f, "x"), ERR_STALE_EPOCH);
}

static void a_passed_trial_is_remembered_for_a_day(void **state)
{
    struct fixture *f = *state;

    given_a_trial(f);
    pass(f, TROUBLE_STABLE_MS);
    assert_int_equal(facts(f, "x").trial, TRIAL_RUNNING);
    pass(f, TRIAL_MS);
    through_a_snapshot(f, trace_event);
    assert_int_equal(facts(f, "x").trial, TRIAL_USED);
    assert_int_equal(facts(f, "x").losses, 0);
    pass(f, DAY_MS);
    assert_false(sandbox_of(f, "x")->is_troubled);
}

static void a_trial_keeps_it_awake_and_is_remembered_in_its_sleep(void **state)
{
    struct fixture *f = *state;
    struct command returned = {.type = COMMAND_RETURN,
                               .id = text("x"),
                               .report.reason = text("w\6normal")};

    given_a_trial(f);
    assert_err(command_for(f, COMMAND_SLEEP, "x"), ERR_BUSY);
    pass(f, TRIAL_MS);
    assert_ok(command_for(f, COMMAND_SLEEP, "x"));
    returned.epoch = sandbox_of(f, "x")->epoch;
    assert_ok(apply(f, returned));
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_SLEEPING);
    through_a_snapshot(f, trace_event);
    assert_ok(command_for(f, COMMAND_WAKE, "x"));
    start(f, "x");
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
    assert_int_equal(losses_in_trials(f, 500), 0);
}

static void a_retry_is_the_trial_and_costs_one_node(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_6, true);
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
    assert_ok(command_for(f, COMMAND_RETRY, "x"));
    attach(f, false);
    start(f, "x");
    assert_int_equal(losses_until_quarantine(f, 500, 500), 1);
    assert_int_equal(losses_in_trials(f, 500), 0);
}

static void a_retry_after_a_failed_trial_costs_one_node(void **state)
{
    struct fixture *f = *state;

    given_a_trial(f);
    assert_int_equal(losses_until_quarantine(f, 500, 500), 1);
    assert_ok(command_for(f, COMMAND_RETRY, "x"));
    assert_err(quarantine(f, "x"), ERR_STALE_EPOCH);
    attach(f, false);
    start(f, "x");
    assert_int_equal(losses_until_quarantine(f, 500, 500), 1);
    assert_int_equal(losses_in_trials(f, 500), 0);
}

static void an_earlier_quarantine_gets_no_trial(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_5, true);
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_6}));
    assert_err(trial(f, "x"), ERR_STALE_EPOCH);
}

static void one_trial_runs_at_a_time(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_6, true);
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
    attach(f, false);
    (void)given_running(f, "y", "a", worker_of(f, "a")->lease);
    release(f);
    assert_false(dies_alone(f, "y"));
    assert_false(dies_alone(f, "y"));
    assert_true(dies_alone(f, "y"));
    assert_ok(trial(f, "x"));
    attach(f, false);
    start(f, "x");
    assert_err(trial(f, "y"), ERR_BUSY);
    pass(f, TRIAL_MS);
    assert_ok(trial(f, "y"));
}

/* Before and after the leader has quarantined it again. */
static void a_lost_lease_fails_no_trial(void **state)
{
    struct fixture *f = *state;

    given_a_trial(f);
    for (int is_quarantined = 0; is_quarantined < 2; is_quarantined++) {
        lose(f, "a");
        assert_int_equal(facts(f, "x").trial, TRIAL_FAILED);
        if (is_quarantined) {
            assert_ok(quarantine(f, "x"));
        }
        attach(f, true);
        assert_int_equal(facts(f, "x").trial, TRIAL_RUNNING);
        start(f, "x");
    }
    assert_int_equal(losses_until_quarantine(f, 30000, 30000), 1);
    assert_int_equal(facts(f, "x").losses, 5);
}

static void a_node_that_returns_uses_up_no_trial(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_6, true);
    assert_int_equal(losses_until_quarantine(f, 500, 500), 4);
    attach(f, true);
    start(f, "x");
    assert_int_equal(losses_until_quarantine(f, 500, 500), 1);
    assert_int_equal(losses_in_trials(f, 500), 1);
}

static void a_trial_that_a_graceful_stop_interrupts_is_still_due(void **state)
{
    struct fixture *f = *state;
    struct command leave;

    given_a_trial(f);
    leave = lease_of(COMMAND_SERVE, "a", worker_of(f, "a")->lease);
    leave.agent.serves = SERVES_NONE;
    assert_ok(apply(f, leave));
    lose(f, "a");
    assert_int_equal(facts(f, "x").trial, TRIAL_RUNNING);
    assert_ok(quarantine(f, "x"));
    assert_int_equal(losses_in_trials(f, 500), 1);
}

static void a_crash_loop_ends_a_trial(void **state)
{
    struct fixture *f = *state;

    given_a_trial(f);
    for (int i = 0; i < 3; i++) {
        assert_true(registry_runs_trial(&f->machine.registry));
        assert_ok(apply(f, failed_of("x", sandbox_of(f, "x")->epoch, "why")));
        start(f, "x");
    }
    assert_false(registry_runs_trial(&f->machine.registry));
    assert_int_equal(losses_until_quarantine(f, 500, 500), 1);
    assert_int_equal(losses_in_trials(f, 500), 0);
}

#define HALT "h\2w\14quorate_haltw\1x"

static void a_halted_sandbox_waits_for_a_retry(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    assert_ok(apply(f, failed_of("x", sandbox_of(f, "x")->epoch, HALT)));
    through_a_snapshot(f, trace_event);
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_FAILED);
    assert_bytes(sandbox_of(f, "x")->reason, HALT, sizeof(HALT) - 1);
    assert_ok(
        apply(f, (struct command){.type = COMMAND_RETRY, .id = text("x")}));
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_UNPLACED);
}

static void a_halted_sandbox_gets_no_trial(void **state)
{
    struct fixture *f = *state;

    given_a_trial(f);
    assert_ok(apply(f, failed_of("x", sandbox_of(f, "x")->epoch, HALT)));
    assert_err(trial(f, "x"), ERR_STALE_EPOCH);
    assert_err(quarantine(f, "x"), ERR_STALE_EPOCH);
    assert_false(registry_runs_trial(&f->machine.registry));
    assert_ok(command_for(f, COMMAND_RETRY, "x"));
    assert_int_equal(facts(f, "x").trial, TRIAL_USED);
}

static void a_halt_ends_a_move(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_4, true);
    assert_ok(apply(f, relocate_of("x", sandbox_of(f, "x")->epoch, "b",
                                   worker_of(f, "b")->lease)));
    assert_ok(apply(f, failed_of("x", sandbox_of(f, "x")->epoch, HALT)));
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_FAILED);
    assert_bytes(sandbox_of(f, "x")->reason, HALT, sizeof(HALT) - 1);
    assert_false(sandbox_of(f, "x")->is_moving);
    assert_int_equal(worker_of(f, "b")->awaited_count, 0);
}

static void version_3_halts_nothing(void **state)
{
    struct fixture *f = *state;

    given(f, COMMAND_VERSION_3, true);
    assert_ok(apply(f, failed_of("x", sandbox_of(f, "x")->epoch, HALT)));
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_UNPLACED);
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_machine, tear_down_machine)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(four_quick_losses_and_a_retry),
        TEST(slow_losses_need_more_evidence_and_delay_nothing),
        TEST(companions_are_never_quarantined),
        TEST(graceful_stops_and_partitions_do_not_count),
        TEST(a_node_that_returns_ends_the_quarantine),
        TEST(the_only_node_may_halt),
        TEST(version_3_counts_nothing),
        TEST(a_halted_sandbox_waits_for_a_retry),
        TEST(a_halt_ends_a_move),
        TEST(version_3_halts_nothing),
        TEST(crashes_count_until_it_has_run_for_a_while),
        TEST(an_unrelated_loss_after_the_culprit_convicts_nobody),
        TEST(the_culprit_releases_the_victim_of_an_unrelated_loss),
        TEST(snapshots_keep_the_evidence_and_the_specification),
        TEST(a_first_lost_lease_does_not_count),
        TEST(lost_leases_are_taken_back_in_any_order),
        TEST(an_earlier_node_that_returns_ends_the_quarantine),
        TEST(nodes_that_were_dead_before_do_not_count),
        TEST(a_start_that_kills_its_node_counts),
        TEST(poison_costs_one_more_node),
        TEST(a_trial_fails_also_before_the_start_is_reported),
        TEST(a_passed_trial_is_remembered_for_a_day),
        TEST(a_trial_keeps_it_awake_and_is_remembered_in_its_sleep),
        TEST(a_retry_is_the_trial_and_costs_one_node),
        TEST(a_retry_after_a_failed_trial_costs_one_node),
        TEST(an_earlier_quarantine_gets_no_trial),
        TEST(one_trial_runs_at_a_time),
        TEST(a_lost_lease_fails_no_trial),
        TEST(a_node_that_returns_uses_up_no_trial),
        TEST(a_trial_that_a_graceful_stop_interrupts_is_still_due),
        TEST(a_crash_loop_ends_a_trial),
        TEST(a_halted_sandbox_gets_no_trial),
    };

    return cmocka_run_group_tests_name("command_troubles", tests, NULL, NULL);
}
