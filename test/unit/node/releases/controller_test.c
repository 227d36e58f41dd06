/* SPDX-License-Identifier: Apache-2.0
 * node/releases/controller.c: deployments while a successor still adopts, and
 * around an outage of the database. */
#include "command/releases_record.h"
#include "node/releases/internal.h"
#include "registry/evicted.h"
#include "unit/node/fixture.h"

#define WORKER "a@127.0.0.1"

enum { OLD = 1, NEW = 2, HOUR_MS = 3600000 };

static void submit(struct fixture *f, struct command command, uint8_t vsn)
{
    const struct release release = {
        .id = {.vsn = {(char)('0' + vsn)}, .digest = {vsn}}};
    struct buf bytes;

    buf_init(&bytes, RELEASE_OFFER_SIZE_MAX);
    release_encode(&bytes, "shop", &release);
    command.deployment.releases = buf_bytes(&bytes);
    consensus_submit(f->node, &command);
    buf_close(&bytes);
}

static void offer(struct fixture *f, uint8_t vsn)
{
    const struct release_id id = {.digest = {vsn}};

    submit(
        f,
        (struct command){.type = COMMAND_OFFER,
                         .worker = bytes_of_string(WORKER),
                         .deployment.incarnation = bytes_of_string(WORKER_RUN)},
        vsn);
    await(f, releases_count_workers(&f->node->machine.registry,
                                    bytes_of_string("shop"), &id) == 1);
}

/* The only worker has the old release. */
static struct remote *given_worker(struct fixture *f)
{
    struct remote *worker;

    fixture_keep_leases(f);
    worker = fixture_connect(f, 0, WORKER, 0);
    worker_attach(worker, WORKER_RUN, 1000, "[]", ", chains => true");
    await(f, remote_heard(worker, "attached") != NULL);
    offer(f, OLD);
    return worker;
}

static struct deployment *deploy(struct fixture *f)
{
    const struct registry *registry = &f->node->machine.registry;
    const struct deployment_rules rules = {.max_parallel = 1,
                                           .auto_revert = 1,
                                           .healthy_deadline_ms = HOUR_MS,
                                           .progress_deadline_ms = HOUR_MS};

    submit(f,
           (struct command){.type = COMMAND_DEPLOY,
                            .deployment = {.share = RELEASE_SHARE_ALL,
                                           .time_ms = sys_wall_ms(),
                                           .rules = rules}},
           NEW);
    await(f, releases_open(registry, bytes_of_string("shop")) != NULL);
    return releases_open(registry, bytes_of_string("shop"));
}

static void begin_adoption(struct node *node)
{
    assert_ok(evicted_open(&node->machine.registry, 1));
    node->machine.registry.is_incomplete = true;
    rollouts_reset(node);
}

static struct rollout *await_census(struct fixture *f, uint64_t number)
{
    await(f, rollout_of(f->node, number) != NULL &&
                 rollout_of(f->node, number)->stage.has_census);
    return rollout_of(f->node, number);
}

static void a_revert_stops_its_owners(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = given_worker(f);
    struct command revert = {
        .type = COMMAND_DEPLOY_STEP,
        .deployment = {.step = STEP_REVERT, .share = RELEASE_SHARE_ALL}};
    const struct sandbox *sandbox;

    offer(f, NEW);
    revert.epoch = deploy(f)->number;
    (void)worker_create(f, worker, "s", "#{app => shop}");
    sandbox =
        registry_sandbox(&f->node->machine.registry, bytes_of_string("s"));
    assert_non_null(sandbox);
    assert_int_equal(sandbox->deployment, revert.epoch);

    begin_adoption(f->node);
    consensus_submit(f->node, &revert);
    await(f, sandbox->is_moving);
}

static void a_release_without_a_worker_is_rolled_back(void **state)
{
    struct fixture *f = *state;
    const struct deployment *deployment;
    struct rollout *rollout;

    (void)given_worker(f);
    deployment = deploy(f);
    begin_adoption(f->node);
    rollout = await_census(f, deployment->number);
    assert_int_not_equal(rollout->stage.orphan_ms, 0);
    rollout->stage.orphan_ms -= HOUR_MS;
    await(f, deployment->phase == DEPLOYMENT_ROLLED_BACK);
    assert_string_equal(deployment->reason, ROLLOUT_NO_WORKER);
}

static bool proposes_a_step(struct node *node, const struct rollout *rollout)
{
    node->releases->due_ms = 0;
    releases_turn(node);
    return rollout->step_due_ms != 0;
}

static void an_adopted_count_proves_no_absence_of_writes(void **state)
{
    struct fixture *f = *state;
    struct command_machine *machine = &f->node->machine;
    struct deployment *deployment;
    struct rollout *rollout;

    (void)given_worker(f);
    deployment = deploy(f);
    deployment->changes_schema = true;
    begin_adoption(f->node);
    rollout = await_census(f, deployment->number);
    rollout->stage.orphan_ms -= HOUR_MS;
    machine->database.succeeded_ms = 1;
    machine->backups.since = deployment->number + 1;
    assert_false(proposes_a_step(f->node, rollout));
    machine->backups.since = deployment->number - 1;
    assert_true(proposes_a_step(f->node, rollout));
}

static void a_revert_keeps_states_that_it_has_not_counted(void **state)
{
    struct fixture *f = *state;
    struct command revert = {
        .type = COMMAND_DEPLOY_STEP,
        .deployment = {.step = STEP_REVERT, .share = RELEASE_SHARE_ALL}};
    const struct deployment *deployment;

    (void)given_worker(f);
    deployment = deploy(f);
    revert.epoch = deployment->number;
    f->node->machine.database.succeeded_ms = 1;
    f->node->machine.backups.since = deployment->number + 1;
    consensus_submit(f->node, &revert);
    await(f, deployment->phase == DEPLOYMENT_REVERTED);
    assert_int_equal(deployment->sandboxes, 0);
    assert_false(deployment->is_discarded);
}

static void verdicts_wait_for_the_end(void **state)
{
    struct fixture *f = *state;
    struct rollout *rollout;
    uint64_t number;

    (void)given_worker(f);
    offer(f, NEW);
    number = deploy(f)->number;
    begin_adoption(f->node);
    rollout = await_census(f, number);
    rollout->stage.bad_checks = 100;
    rollout->survey_ms = f->node->now_ms; /* no survey replaces that count */
    assert_false(proposes_a_step(f->node, rollout));
    f->node->machine.registry.is_incomplete = false;
    assert_true(proposes_a_step(f->node, rollout));
}

/* Returns the phase in which a verdict just after an outage leaves it. */
static enum deployment_phase
fail_after_outage(struct fixture *f, bool changes_schema, bool has_begun)
{
    struct deployment *deployment;
    struct rollout *rollout;

    (void)given_worker(f);
    deployment = deploy(f);
    deployment->changes_schema = changes_schema;
    deployment->rules.may_drop_writes = 1;
    rollout = await_census(f, deployment->number);
    rollout->stage.orphan_ms = 0;
    rollout->survey_ms = f->node->now_ms;
    f->node->releases->pass.due_ms = UINT64_MAX;
    rollout->census.in_database = 1;
    deployment->sandboxes = has_begun ? 1 : 0;
    rollout->unused_ms = f->node->now_ms - 1;
    f->node->started_ms = rollout->unused_ms;
    f->node->database_trouble_ms = f->node->now_ms;
    assert_false(proposes_a_step(f->node, rollout));
    f->node->has_database = true;
    deployment->sandboxes = 1;
    rollout->stage.bad_checks = 100;
    assert_true(proposes_a_step(f->node, rollout));
    f->node->has_database = false;
    await(f, deployment->has_failed);
    return deployment->phase;
}

static void an_outage_drops_no_writes(void **state)
{
    assert_int_equal(fail_after_outage(*state, true, true), DEPLOYMENT_OPEN);
}

static void an_outage_allows_a_rollback_without_loss(void **state)
{
    assert_int_equal(fail_after_outage(*state, false, true),
                     DEPLOYMENT_ROLLED_BACK);
}

static void an_outage_excuses_no_later_release(void **state)
{
    assert_int_equal(fail_after_outage(*state, true, false),
                     DEPLOYMENT_REVERTED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_revert_stops_its_owners,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(
            a_release_without_a_worker_is_rolled_back, fixture_alone,
            fixture_close),
        cmocka_unit_test_setup_teardown(
            an_adopted_count_proves_no_absence_of_writes, fixture_alone,
            fixture_close),
        cmocka_unit_test_setup_teardown(
            a_revert_keeps_states_that_it_has_not_counted, fixture_alone,
            fixture_close),
        cmocka_unit_test_setup_teardown(verdicts_wait_for_the_end,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(an_outage_drops_no_writes,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(
            an_outage_allows_a_rollback_without_loss, fixture_alone,
            fixture_close),
        cmocka_unit_test_setup_teardown(an_outage_excuses_no_later_release,
                                        fixture_alone, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
