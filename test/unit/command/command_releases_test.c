/* SPDX-License-Identifier: Apache-2.0
 * Worker "old" has version 1 of the application `shop`, and "new" version 2. */
#include "base/err.h"
#include "base/mem.h"
#include "command/command_snapshot.h"
#include "command/releases_record.h"
#include "command/snapshot_load.h"
#include "machine.h"

#include <stdio.h>

static const uint8_t shop[] = "t\0\0\0\1w\3appw\4shop";
static const uint8_t normal[] = "w\6normal";

static struct bytes app_option(void)
{
    return bytes_of(shop, sizeof(shop) - 1);
}

static struct release release_of(uint8_t vsn, uint32_t schema)
{
    return (struct release){
        .id = {.vsn = {(char)('0' + vsn)}, .digest = {vsn}, .schema = schema}};
}

static uint64_t lease_at(const struct fixture *f, const char *worker)
{
    return worker_of(f, worker)->lease;
}

static int offer(struct fixture *f, const char *worker, struct release release)
{
    struct command command = {.type = COMMAND_OFFER, .worker = text(worker)};
    struct buf bytes;
    int rv;

    buf_init(&bytes, RELEASE_OFFER_SIZE_MAX);
    release_encode(&bytes, "shop", &release);
    command.deployment.incarnation = text(INCARNATION_1);
    command.deployment.releases = buf_bytes(&bytes);
    rv = apply(f, command);
    buf_close(&bytes);
    return rv;
}

/* Attaches an agent that reads chains. */
static void attach(struct fixture *f, const char *worker, const char *run)
{
    static const uint8_t process[33] = {[32] = 1};
    struct command command = attach_of(worker, run);

    command.type = COMMAND_ATTACH_PROCESS;
    command.agent.process = bytes_of(process, sizeof(process));
    assert_ok(apply(f, command));
}

static int set_up(void **state)
{
    int rv = set_up_machine(state);
    struct fixture *f = *state;

    for (uint32_t version = COMMAND_VERSION_2; version <= COMMAND_VERSION_4;
         version++) {
        assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                            .cluster.version = version}));
    }
    attach(f, "old", INCARNATION_1);
    attach(f, "new", INCARNATION_1);
    assert_ok(offer(f, "old", release_of(1, 1)));
    assert_ok(offer(f, "new", release_of(2, 2)));
    return rv;
}

static int deploy_with(struct fixture *f, struct release release,
                       uint32_t share, struct deployment_rules rules)
{
    struct command command = {.type = COMMAND_DEPLOY};
    struct buf bytes;
    int rv;

    buf_init(&bytes, RELEASE_OFFER_SIZE_MAX);
    release_encode(&bytes, "shop", &release);
    rules.max_parallel = 1;
    rules.healthy_deadline_ms = 1;
    rules.progress_deadline_ms = 1;
    command.deployment = (struct command_deployment){
        .releases = buf_bytes(&bytes), .share = share, .rules = rules};
    rv = apply(f, command);
    buf_close(&bytes);
    buf_clear(&f->trace);
    return rv;
}

static int deploy(struct fixture *f)
{
    return deploy_with(f, release_of(2, 2), RELEASE_SHARE_ALL,
                       (struct deployment_rules){.auto_revert = 0});
}

static uint64_t given_deployment(struct fixture *f)
{
    assert_ok(deploy(f));
    return f->result.epoch;
}

static struct command step_of(uint64_t number, enum deployment_step step)
{
    return (struct command){
        .type = COMMAND_DEPLOY_STEP,
        .epoch = number,
        .deployment = {.step = (uint8_t)step, .share = RELEASE_SHARE_ALL}};
}

static int step(struct fixture *f, uint64_t number, enum deployment_step which)
{
    return apply(f, step_of(number, which));
}

static int claim(struct fixture *f, const char *id, const char *worker)
{
    struct command command = claim_of(id, worker, lease_at(f, worker));

    command.sandbox.options = app_option();
    return apply(f, command);
}

static int relocate(struct fixture *f, const char *id, const char *worker)
{
    return apply(f, relocate_of(id, sandbox_of(f, id)->epoch, worker,
                                lease_at(f, worker)));
}

static int place(struct fixture *f, const char *id, const char *worker)
{
    return apply(
        f, place_of(id, sandbox_of(f, id)->epoch, worker, lease_at(f, worker)));
}

static void hand_over(struct fixture *f, const char *id)
{
    struct command command = failed_of(id, sandbox_of(f, id)->epoch, "reason");

    command.type = COMMAND_RETURN;
    assert_ok(apply(f, command));
}

/* "s" was created on the old release, and has moved under a deployment. */
static uint64_t given_canary(struct fixture *f)
{
    uint64_t number;

    assert_ok(claim(f, "s", "old"));
    number = given_deployment(f);
    assert_ok(relocate(f, "s", "new"));
    hand_over(f, "s");
    assert_ptr_equal(sandbox_of(f, "s")->worker, worker_of(f, "new"));
    return number;
}

static int settle(struct fixture *f, const char *id)
{
    return apply(f, (struct command){.type = COMMAND_DEPLOY_SETTLE,
                                     .id = text(id),
                                     .epoch = sandbox_of(f, id)->epoch});
}

static void every_grant_checks_the_release(void **state)
{
    struct fixture *f = *state;
    uint64_t number;

    assert_err(claim(f, "s", "new"), ERR_REFUSED);
    assert_ok(claim(f, "s", "old"));
    assert_err(relocate(f, "s", "new"), ERR_REFUSED);
    number = given_deployment(f);
    assert_err(claim(f, "t", "old"), ERR_REFUSED);
    assert_ok(relocate(f, "s", "new"));
    /* The move ends after the rollback. */
    assert_ok(step(f, number, STEP_ROLL_BACK));
    hand_over(f, "s");
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
    assert_err(place(f, "s", "new"), ERR_REFUSED);
    assert_ok(place(f, "s", "old"));
    assert_int_equal(sandbox_of(f, "s")->deployment, 0);
}

static void a_release_ends_with_its_run(void **state)
{
    struct fixture *f = *state;

    assert_ok(apply(f, lease_of(COMMAND_RELEASE, "old", lease_at(f, "old"))));
    attach(f, "old", INCARNATION_2);
    assert_err(claim(f, "s", "old"), ERR_REFUSED);
    assert_err(offer(f, "old", release_of(1, 1)), ERR_CLOSED);
}

static void an_agent_of_an_earlier_release_gets_nothing(void **state)
{
    struct fixture *f = *state;

    (void)given_worker(f, "earlier");
    assert_err(claim(f, "s", "earlier"), ERR_UNSUPPORTED);
}

static void steps_count_only_while_it_is_open(void **state)
{
    struct fixture *f = *state;
    uint64_t first = given_canary(f);
    uint64_t second;

    assert_err(deploy(f), ERR_IN_USE);
    assert_ok(step(f, first, STEP_ROLL_BACK));
    assert_true(releases_is_reverted(&f->machine.registry, first));
    assert_err(step(f, first, STEP_FINISH), ERR_CLOSED);
    assert_err(step(f, first, STEP_ROLL_BACK), ERR_CLOSED);
    /* An owner is left. */
    assert_err(deploy(f), ERR_IN_USE);
    assert_err(step(f, first, STEP_DISCARD), ERR_IN_USE);
    assert_ok(relocate(f, "s", "old"));
    assert_true(releases_evict(&f->machine.registry, sandbox_of(f, "s")));
    hand_over(f, "s");
    second = given_deployment(f);
    assert_err(step(f, first, STEP_ROLL_BACK), ERR_CLOSED);
    assert_ok(step(f, second, STEP_FINISH));
    assert_err(deploy(f), ERR_EXISTS);
    assert_err(deploy_with(f, release_of(1, 1), 1,
                           (struct deployment_rules){.auto_revert = 0}),
               ERR_STALE_VERSION);
}

static void the_leader_needs_permission(void **state)
{
    struct fixture *f = *state;
    struct command command;
    uint64_t number;

    assert_err(deploy_with(f, release_of(2, 2), 500,
                           (struct deployment_rules){.auto_revert = 1}),
               ERR_REFUSED);
    number = given_deployment(f);
    command = step_of(number, STEP_ROLL_BACK);
    command.deployment.is_automatic = 1;
    assert_err(apply(f, command), ERR_REFUSED);
    assert_ok(step(f, number, STEP_PAUSE));
    command.deployment.step = STEP_FINISH;
    assert_err(apply(f, command), ERR_CLOSED);
}

static void an_operator_overrules_a_verdict(void **state)
{
    struct fixture *f = *state;
    struct deployment_rules rules = {.auto_revert = 1, .may_drop_writes = 1};
    struct command verdict;
    struct command promotion;
    struct releases *decoded;
    struct buf table;

    assert_ok(deploy_with(f, release_of(2, 2), 500, rules));
    promotion = step_of(f->result.epoch, STEP_PROMOTE);
    promotion.deployment.time_ms = 7;
    assert_ok(apply(f, promotion));
    verdict = step_of(promotion.epoch, STEP_PAUSE);
    verdict.deployment.is_automatic = 1;
    assert_ok(apply(f, verdict));
    verdict.deployment.step = STEP_ROLL_BACK;
    assert_err(apply(f, verdict), ERR_CLOSED);
    promotion.deployment.time_ms = 8;
    assert_ok(apply(f, promotion));
    assert_ok(apply(f, promotion));
    assert_err(apply(f, verdict), ERR_CLOSED);
    buf_init(&table, RELEASE_TABLE_SIZE_MAX);
    releases_encode(&table, f->machine.registry.releases);
    assert_ok(releases_decode(buf_bytes(&table), &decoded));
    assert_int_equal(decoded->deployments[0].overruled, 1);
    assert_int_equal(decoded->deployments[0].widened_ms, 7);
    mem_free(decoded);
    buf_close(&table);
    assert_ok(step(f, promotion.epoch, STEP_ROLL_BACK));
}

static void a_reverted_owner_stops_without_a_target(void **state)
{
    struct fixture *f = *state;
    uint64_t number = given_canary(f);

    assert_err(settle(f, "s"), ERR_STALE_EPOCH);
    assert_ok(step(f, number, STEP_ROLL_BACK));
    assert_ok(settle(f, "s"));
    assert_true(releases_evict(&f->machine.registry, sandbox_of(f, "s")));
    assert_err(settle(f, "s"), ERR_IN_USE);
    hand_over(f, "s");
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
    assert_err(place(f, "s", "new"), ERR_REFUSED);
    assert_ok(place(f, "s", "old"));
    assert_err(settle(f, "s"), ERR_STALE_EPOCH);
}

static void a_normal_exit_waits_for_the_result(void **state)
{
    struct fixture *f = *state;
    uint64_t number = given_canary(f);
    const struct bytes reason = bytes_of(normal, sizeof(normal) - 1);

    assert_ok(claim(f, "young", "new"));
    assert_ok(apply(f, stopped_of("young", f->index, reason)));
    assert_null(sandbox_of(f, "young"));
    assert_ok(apply(f, stopped_of("s", sandbox_of(f, "s")->epoch, reason)));
    assert_true(releases_has_ended(sandbox_of(f, "s")));
    assert_err(settle(f, "s"), ERR_STALE_EPOCH);
    assert_ok(step(f, number, STEP_ROLL_BACK));
    assert_ok(settle(f, "s"));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_UNPLACED);
    number = given_deployment(f);
    assert_ok(place(f, "s", "new"));
    assert_ok(apply(f, stopped_of("s", f->index, reason)));
    assert_ok(step(f, number, STEP_FINISH));
    assert_ok(settle(f, "s"));
    assert_null(sandbox_of(f, "s"));
}

static void a_source_of_a_merge_has_nothing_pending(void **state)
{
    struct fixture *f = *state;
    uint64_t number = given_canary(f);
    const struct command suspend = {.type = COMMAND_SUSPEND,
                                    .merge = {.cluster = 9, .attempt = 1}};

    assert_err(apply(f, suspend), ERR_IN_USE);
    assert_ok(step(f, number, STEP_ROLL_BACK));
    hand_over(f, "s");
    assert_err(apply(f, suspend), ERR_IN_USE);
    assert_ok(step(f, number, STEP_DISCARD));
    assert_ok(apply(f, suspend));
}

static void only_what_nothing_needs_is_forgotten(void **state)
{
    struct fixture *f = *state;
    uint64_t first = 0;

    assert_ok(claim(f, "s", "old"));
    hand_over(f, "s");
    for (int i = 0; i < RELEASE_DEPLOYMENTS_MAX; i++) {
        uint64_t number = given_deployment(f);

        first = first == 0 ? number : first;
        assert_ok(place(f, "s", "new"));
        hand_over(f, "s");
        assert_ok(step(f, number, STEP_ROLL_BACK));
    }
    assert_err(deploy(f), ERR_LIMIT);
    assert_ok(step(f, first, STEP_DISCARD));
    assert_ok(deploy(f));
    assert_null(releases_deployment(&f->machine.registry, first));
}

static void a_raised_server_is_another_schema(void **state)
{
    struct release from = release_of(1, 1);
    struct release to = release_of(2, 1);

    (void)state;
    to.server_count = 1;
    to.servers[0].name = 7;
    to.servers[0].vsn = 1;
    assert_int_equal(release_compare(&from, &to), SCHEMA_SAME);
    assert_int_equal(release_compare(&to, &from), SCHEMA_SAME);
    from = to;
    to.servers[0].vsn = 2;
    assert_int_equal(release_compare(&from, &to), SCHEMA_RAISED);
    assert_int_equal(release_compare(&to, &from), SCHEMA_LOWERED);
}

/* The count also pins the hash, which must never change. */
static void a_share_is_a_fair_sample(void **state)
{
    uint32_t count = 0;
    char id[32];

    (void)state;
    for (int i = 0; i < 10000; i++) {
        (void)snprintf(id, sizeof(id), "user-%d", i);
        count += releases_choose(500, text(id));
        assert_true(releases_choose(RELEASE_SHARE_ALL, text(id)));
    }
    assert_int_equal(count, 491);
}

static void a_snapshot_has_everything(void **state)
{
    struct fixture *f = *state;
    uint64_t number = given_canary(f);
    struct command_snapshot snapshot;
    struct snapshot_load restored;
    struct command_machine copy;
    struct releases *decoded;
    struct buf table;
    struct buf again;

    command_snapshot_init(&snapshot);
    assert_ok(command_snapshot_begin(&snapshot, &f->machine, 1 << 20));
    assert_ok(command_snapshot_make(&snapshot, SIZE_MAX));
    snapshot_load_begin(&restored, &copy, 1);
    assert_ok(snapshot_load_feed(&restored, buf_bytes(&snapshot.bytes)));
    assert_ok(snapshot_load_finish(&restored));
    snapshot_load_close(&restored);
    command_snapshot_close(&snapshot);
    buf_init(&table, RELEASE_TABLE_SIZE_MAX);
    buf_init(&again, RELEASE_TABLE_SIZE_MAX);
    releases_encode(&table, f->machine.registry.releases);
    releases_encode(&again, copy.registry.releases);
    assert_bytes(buf_bytes(&again), table.data, table.size);
    buf_close(&again);
    assert_int_equal(releases_deployment(&copy.registry, number)->owners, 1);
    assert_true(releases_allow(&copy.registry,
                               registry_worker(&copy.registry, text("new")),
                               registry_sandbox(&copy.registry, text("s"))));
    command_machine_close(&copy);
    for (size_t size = 0; size < table.size; size++) {
        assert_err(releases_decode(bytes_of(table.data, size), &decoded),
                   ERR_MALFORMED);
    }
    buf_close(&table);
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up, tear_down_machine)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(every_grant_checks_the_release),
        TEST(a_release_ends_with_its_run),
        TEST(an_agent_of_an_earlier_release_gets_nothing),
        TEST(steps_count_only_while_it_is_open),
        TEST(the_leader_needs_permission),
        TEST(an_operator_overrules_a_verdict),
        TEST(a_reverted_owner_stops_without_a_target),
        TEST(a_normal_exit_waits_for_the_result),
        TEST(a_source_of_a_merge_has_nothing_pending),
        TEST(only_what_nothing_needs_is_forgotten),
        TEST(a_raised_server_is_another_schema),
        TEST(a_share_is_a_fair_sample),
        TEST(a_snapshot_has_everything),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
