/* SPDX-License-Identifier: Apache-2.0
 * When and where the leader of three members tries a quarantined sandbox. The
 * workers exist only in the log: the test submits what their agents would. */
#include "node/monitoring/checks.h"
#include "node/scheduling/internal.h"
#include "registry/troubles.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

enum { AGAIN_MS = 20, SEVERAL_TURNS_MS = 350, HOUR_MS = 60 * 60 * 1000 };

/* The CPU and memory that a sandbox asks for, and capacities of workers. */
enum { NEED = 2, TOO_SMALL = 1, ENOUGH = 4000 };

#define NEAR "near@127.0.0.1" /* on the host of the voters */
#define FAR  "far@localhost"

static const struct registry *registry_of(const struct fixture *f)
{
    return &f->node->machine.registry;
}

static struct sandbox *sandbox_of(const struct fixture *f, const char *id)
{
    return registry_sandbox(registry_of(f), bytes_of_string(id));
}

static struct trouble_facts facts_of(const struct fixture *f, const char *id)
{
    return registry_facts(registry_of(f), sandbox_of(f, id));
}

static uint64_t lease_of(const struct fixture *f, const char *name)
{
    const struct worker *worker =
        registry_worker(registry_of(f), bytes_of_string(name));

    return worker == NULL ? 0 : worker->lease;
}

/* Repeats a command, since an election may lose it. Returns false. */
static bool submit(struct fixture *f, const struct command *command)
{
    consensus_submit(f->node, command);
    fixture_pass(f, AGAIN_MS);
    return false;
}

/* Renews all leases, `ms` later by the workers' clocks. Returns false. */
static bool renew(struct fixture *f, uint64_t ms)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&registry_of(f)->workers, &position)) != NULL) {
        const struct command command = {.type = COMMAND_RENEW,
                                        .worker = worker->name,
                                        .lease = worker->lease,
                                        .agent.clock =
                                            worker->renewed_clock + ms};

        if (worker->lease != 0) {
            consensus_submit(f->node, &command);
        }
    }
    fixture_pass(f, AGAIN_MS);
    return false;
}

static void attach_with(struct fixture *f, const char *name, uint32_t capacity)
{
    static unsigned runs;
    char incarnation[REGISTRY_INCARNATION_SIZE + 1];
    struct command command = {.type = COMMAND_ATTACH,
                              .worker = bytes_of_string(name),
                              .agent = {.clock = 1000,
                                        .term_ms = 600000,
                                        .member = f->node->self->id,
                                        .capacity = {capacity, capacity}}};

    (void)snprintf(incarnation, sizeof(incarnation), "%016u", ++runs);
    command.agent.incarnation = bytes_of_string(incarnation);
    await(f, lease_of(f, name) != 0 || submit(f, &command));
}

static void attach(struct fixture *f, const char *name)
{
    attach_with(f, name, ENOUGH);
}

static void lose(struct fixture *f, const char *name)
{
    const struct command command = {.type = COMMAND_RELEASE,
                                    .worker = bytes_of_string(name),
                                    .lease = lease_of(f, name)};

    await(f, lease_of(f, name) == 0 || submit(f, &command));
}

/* The first `replica_count` members store its state. */
static void claim(struct fixture *f, const char *id, uint8_t replica_count)
{
    /* #{rf => 1}, or the leader would add replicas. */
    const struct bytes options = replica_count == 1
                                     ? bytes_of("t\0\0\0\1w\2rfa\1", 11)
                                     : bytes_of("t\0\0\0\0", 5);
    struct command command = {.type = COMMAND_CLAIM,
                              .worker = bytes_of_string(NEAR),
                              .lease = lease_of(f, NEAR),
                              .id = bytes_of_string(id),
                              .replica_count = replica_count,
                              .sandbox = {.spec = bytes_of_string("w\4spec"),
                                          .options = options,
                                          .need = {NEED, NEED}}};

    for (uint8_t i = 0; i < replica_count; i++) {
        command.replicas[i] = f->members[i].node->self->id;
    }
    await(f, sandbox_of(f, id) != NULL || submit(f, &command));
}

/* Waits until the leader has placed it, and reports its start. */
static void run(struct fixture *f, const char *id)
{
    struct command command = {.type = COMMAND_STARTED,
                              .id = bytes_of_string(id),
                              .report.pid = bytes_of_string("w\3pid")};

    await(f, sandbox_of(f, id)->worker != NULL || renew(f, 1));
    command.epoch = sandbox_of(f, id)->epoch;
    await(f,
          sandbox_of(f, id)->status == SANDBOX_RUNNING || submit(f, &command));
}

static void set_all(struct fixture *f, bool quarantine, uint32_t after_ms)
{
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        f->members[i].settings.quarantine = quarantine;
        f->members[i].settings.quarantine_trial_after_ms = after_ms;
    }
}

/* The log keeps the evidence also without the setting, which saves the pauses
 * between the starts. */
static void given_quarantined(struct fixture *f, const char *id)
{
    set_all(f, false, HOUR_MS);
    for (int i = 0; i < 4; i++) {
        attach(f, NEAR);
        if (i == 0) {
            claim(f, id, FIXTURE_MEMBERS);
        }
        run(f, id);
        lose(f, NEAR);
    }
    set_all(f, true, HOUR_MS);
    await(f, facts_of(f, id).trial == TRIAL_DUE);
}

static void assert_waits(struct fixture *f, const char *id)
{
    for (int ms = 0; ms < SEVERAL_TURNS_MS; ms += AGAIN_MS) {
        (void)renew(f, 1);
        assert_true(facts_of(f, id).is_quarantined);
    }
}

static bool is_obstacle(const struct fixture *f, const char *part)
{
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        const struct node *node = f->members[i].node;
        const char *text = node == NULL ? part : trials_find_obstacle(node);

        if (text == NULL || strstr(text, part) == NULL) {
            return false;
        }
    }
    return true;
}

static bool has_finding(struct node *node, const char *name)
{
    const struct findings *findings = checks_look(node);

    for (size_t i = 0; i < findings->count; i++) {
        if (strcmp(findings->list[i].check->name, name) == 0) {
            return true;
        }
    }
    return false;
}

static int start_three(void **state)
{
    int rv = fixture_three(state);
    struct fixture *f = *state;

    fixture_keep_leases(f);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    await(f, f->node->machine.version == COMMAND_VERSION_MAX &&
                 f->node->machine.directory.count == FIXTURE_MEMBERS);
    return rv;
}

static void a_trial_waits_until_a_node_can_be_lost(void **state)
{
    struct fixture *f = *state;
    const struct command stop = {.type = COMMAND_STOP,
                                 .id = bytes_of_string("single")};

    given_quarantined(f, "x");
    attach(f, FAR);
    assert_waits(f, "x"); /* for the calm */
    set_all(f, true, 0);
    assert_waits(f, "x");

    attach(f, NEAR);
    claim(f, "single", 1);
    await(f, is_obstacle(f, "states"));
    set_all(f, true, 1);
    assert_waits(f, "x");
    assert_true(has_finding(f->node, "trial_blocked"));

    fixture_stop(f, 2);
    await(f, is_obstacle(f, "voters"));
    await(f, sandbox_of(f, "single")->status == SANDBOX_STOPPING ||
                 submit(f, &stop));
    lose(f, NEAR);
    assert_null(sandbox_of(f, "single"));
    assert_waits(f, "x");

    fixture_start(f, 2);
    await(f, is_obstacle(f, "workers"));
    assert_waits(f, "x");

    attach(f, NEAR);
    run(f, "x");
    assert_int_equal(facts_of(f, "x").trial, TRIAL_RUNNING);
}

static void trials_take_turns_also_under_a_new_leader(void **state)
{
    struct fixture *f = *state;
    const char *first;
    const char *second;
    uint64_t term;

    given_quarantined(f, "x");
    given_quarantined(f, "y");
    attach(f, FAR);
    attach(f, NEAR);
    set_all(f, true, 1);
    await(f, registry_runs_trial(registry_of(f)) || renew(f, 1));
    first = sandbox_of(f, "x")->worker != NULL ? "x" : "y";
    second = sandbox_of(f, "x")->worker != NULL ? "y" : "x";
    run(f, first);
    term = consensus_term(fixture_leader(f));
    while (consensus_term(fixture_leader(f)) == term) {
        consensus_step_down(fixture_leader(f));
        fixture_pass(f, AGAIN_MS);
    }
    assert_waits(f, second);

    await(f, facts_of(f, first).trial == TRIAL_USED ||
                 renew(f, TROUBLE_STABLE_MS));
    run(f, second);
    lose(f, FAR);
    attach(f, FAR);
    await(f, facts_of(f, second).is_quarantined);
    assert_int_equal(facts_of(f, second).losses, 5);
    run(f, first);
    assert_waits(f, second);
}

static void a_trial_that_became_unsafe_returns_to_the_quarantine(void **state)
{
    struct fixture *f = *state;

    given_quarantined(f, "x");
    attach_with(f, FAR, TOO_SMALL);
    attach_with(f, NEAR, TOO_SMALL);
    set_all(f, true, 1);
    await(f, facts_of(f, "x").trial == TRIAL_RUNNING); /* without a worker */
    fixture_stop(f, 2);
    await(f, is_obstacle(f, "voters") && facts_of(f, "x").trial == TRIAL_DUE);
}

static void a_trial_avoids_the_voters(void **state)
{
    struct fixture *f = *state;
    const struct worker embedded = {.name = bytes_of_string("n@127.0.0.1")};
    struct member *voter =
        members_by_id(&f->node->members, f->members[1].node->self->id);
    struct sandbox *sandbox;
    struct sandbox_local *local;
    struct placement_view view;
    struct worker *near;
    struct worker *far;

    given_quarantined(f, "x");
    attach(f, FAR);
    attach(f, NEAR); /* the newest, which other suspects prefer */
    near = registry_worker(registry_of(f), bytes_of_string(NEAR));
    far = registry_worker(registry_of(f), bytes_of_string(FAR));

    /* The members get no further turn, so nothing else changes. */
    worker_local(f->node, near)->renewed_ms = f->node->now_ms;
    worker_local(f->node, far)->renewed_ms = f->node->now_ms;
    sandbox = sandbox_of(f, "x");
    assert_ok(registry_put_facts(
        &f->node->machine.registry, sandbox,
        (struct trouble_facts){.losses = 4, .trial = TRIAL_RUNNING}));
    local = sandbox_local(sandbox);
    assert_ok(scheduler_choose(f->node, sandbox, local, &view));
    assert_ptr_equal(probation_choose(f->node, sandbox, near), far);

    members_rename(voter, "quorate-n@127.0.0.1");
    assert_true(trials_risk_of(f->node, &embedded) >
                trials_risk_of(f->node, near));
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, start_three, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_trial_waits_until_a_node_can_be_lost),
        TEST(trials_take_turns_also_under_a_new_leader),
        TEST(a_trial_that_became_unsafe_returns_to_the_quarantine),
        TEST(a_trial_avoids_the_voters),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
