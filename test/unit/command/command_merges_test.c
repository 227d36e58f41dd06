/* SPDX-License-Identifier: Apache-2.0
 * A cluster merges into another one: what the target answers, what the source
 * still does, and which epochs follow. test/sim/merging.c tries all of it in
 * random order. */
#include "command/command_snapshot.h"
#include "command/snapshot_load.h"
#include "dump.h"
#include "machine.h"

#include <stdio.h>

enum { SOURCE = 77, BYTES_MAX = 1 << 20 };

static void given_version_3(struct fixture *f)
{
    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_3}));
    buf_clear(&f->trace);
}

static struct command of(enum command_type type, uint64_t attempt)
{
    return (struct command){
        .type = type, .merge.cluster = SOURCE, .merge.attempt = attempt};
}

static struct command bring_of(const char *id, uint64_t epoch)
{
    struct command command = of(COMMAND_BRING, 1);

    command.id = text(id);
    command.epoch = epoch;
    command.merge.time_s = 1000;
    command.merge.spec = text("its spec");
    command.merge.options = text("its options");
    command.merge.about = text("about");
    command.merge.size = 10;
    command.merge.has_run = 1;
    command.replica_count = 1;
    command.replicas[0] = 9;
    return command;
}

static struct command admit_of(uint32_t count, uint64_t epoch)
{
    struct command command = of(COMMAND_ADMIT, 1);

    command.merge.count = count;
    command.merge.last_epoch = epoch;
    return command;
}

/* What was brought is there at once, in the way of nothing before the yes. */
static void its_sandboxes_are_taken_over(void **state)
{
    struct fixture *f = *state;
    const struct sandbox *sandbox;
    const struct copy *copy;
    uint64_t lease;
    uint64_t number;

    assert_err(apply(f, of(COMMAND_RECEIVE, 1)), ERR_UNSUPPORTED);
    given_version_3(f);
    lease = given_worker(f, "a");
    assert_err(apply(f, bring_of("x", 500)), ERR_CLOSED);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    assert_ok(apply(f, bring_of("x", 500)));
    number = f->result.epoch;
    assert_null(sandbox_of(f, "x"));
    assert_events(f, "");
    f->machine.event_cb = NULL; /* it expects epochs without a gap */
    f->index++;
    assert_ok(command_apply(&f->machine, f->index,
                            &(struct command){.type = COMMAND_ADMIT,
                                              .merge.cluster = SOURCE,
                                              .merge.attempt = 1,
                                              .merge.count = 1,
                                              .merge.last_epoch = 9000},
                            &f->result));
    assert_ok(f->result.rv);
    sandbox = sandbox_of(f, "x");
    assert_non_null(sandbox);
    assert_int_equal(sandbox->status, SANDBOX_UNPLACED);
    assert_true(sandbox->has_run);
    assert_true(bytes_is(sandbox->spec, "its spec"));
    assert_true(sandbox->epoch > 9000);
    copy = registry_restoring(&f->machine.registry, sandbox);
    assert_non_null(copy);
    assert_int_equal(copy->number, number);
    assert_int_equal(copy->how, COPY_TAKE);
    registry_check(&f->machine.registry);
    merge_sources_check(&f->machine.sources);
    /* Every later grant is above all of the source. */
    f->index++;
    assert_ok(command_apply(&f->machine, f->index,
                            &(struct command){.type = COMMAND_PLACE,
                                              .id = text("x"),
                                              .epoch = sandbox->epoch,
                                              .worker = text("a"),
                                              .lease = lease},
                            &f->result));
    assert_ok(f->result.rv);
    assert_true(sandbox->epoch > 9000);
    /* Once the sandbox has the state, nobody needs the copy. */
    f->index++;
    assert_ok(command_apply(&f->machine, f->index,
                            &(struct command){.type = COMMAND_RESTORED,
                                              .id = text("x"),
                                              .epoch = sandbox->epoch,
                                              .copy.number = number,
                                              .copy.outcome = text("outcome")},
                            &f->result));
    assert_ok(f->result.rv);
    assert_int_equal(f->machine.registry.copy_count, 0);
}

/* The one of the target continues, under a new epoch, and no state is lost. */
static void of_two_with_one_id_the_host_s_goes_on(void **state)
{
    struct fixture *f = *state;
    const struct copy *copy;
    uint64_t lease;
    uint64_t epoch;

    given_version_3(f);
    lease = given_worker(f, "a");
    epoch = given_running(f, "x", "a", lease);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    assert_ok(apply(f, bring_of("x", 3)));
    assert_events(f, "");
    assert_ok(apply(f, admit_of(1, 3)));
    assert_events(f, "copy_kept x\nyielding x a\nadmitted\n");
    assert_int_equal(sandbox_of(f, "x")->epoch, epoch);
    copy = registry_restoring(&f->machine.registry, sandbox_of(f, "x"));
    assert_int_equal(copy->how, COPY_RESOLVE);
    assert_int_equal(copy->kind, COPY_LASTS);
    assert_true(registry_must_yield(&f->machine.registry, sandbox_of(f, "x")));
}

static void a_halted_sandbox_of_the_target_stays_halted(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch;

    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_4}));
    epoch = given_running(f, "x", "a", given_worker(f, "a"));
    assert_ok(apply(f, failed_of("x", epoch, "h\2w\14quorate_haltw\1x")));
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    assert_ok(apply(f, bring_of("x", 3)));
    assert_ok(apply(f, admit_of(1, 3)));
    assert_int_equal(sandbox_of(f, "x")->status, SANDBOX_FAILED);
    assert_int_equal(f->machine.registry.copy_count, 1);
}

static void a_copy_that_lasts_gives_way_to_nobody(void **state)
{
    struct fixture *f = *state;
    uint64_t lease;
    uint64_t epoch;

    given_version_3(f);
    lease = given_worker(f, "a");
    epoch = given_running(f, "x", "a", lease);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    assert_ok(apply(f, bring_of("x", 3)));
    assert_ok(apply(f, admit_of(1, 3)));
    for (int i = 0; i < 3 * REGISTRY_COPIES_OF_ONE_MAX; i++) {
        assert_ok(apply(f, keep_of("x", epoch)));
    }
    assert_int_equal(f->machine.registry.copy_count,
                     REGISTRY_COPIES_OF_ONE_MAX + 1);
    assert_int_equal(
        LIST_ENTRY(f->machine.registry.copies.next, struct copy, link)->kind,
        COPY_LASTS);
}

static void each_attempt_has_one_answer(void **state)
{
    struct fixture *f = *state;

    given_version_3(f);
    assert_err(apply(f, admit_of(0, 1)), ERR_CLOSED);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    assert_ok(apply(f, bring_of("x", 5)));
    /* A sandbox is missing. */
    assert_err(apply(f, admit_of(2, 5)), ERR_CLOSED);
    assert_events(f, "copy_dropped x\nrefused\n");
    assert_err(apply(f, admit_of(1, 5)), ERR_CLOSED);
    assert_err(apply(f, admit_of(0, 5)), ERR_CLOSED);
    assert_err(apply(f, of(COMMAND_RECEIVE, 1)), ERR_CLOSED);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 2)));
    assert_err(apply(f, of(COMMAND_RECEIVE, 1)), ERR_CLOSED);
    assert_err(apply(f, admit_of(0, 5)), ERR_CLOSED); /* of attempt 1, late */
    assert_ok(apply(f, of(COMMAND_DISMISS, 2)));
    assert_err(apply(f, of(COMMAND_DISMISS, 2)), ERR_NOT_FOUND);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 3)));
    assert_ok(apply(f, (struct command){.type = COMMAND_ADMIT,
                                        .merge.cluster = SOURCE,
                                        .merge.attempt = 3}));
    assert_ok(apply(f, (struct command){.type = COMMAND_ADMIT,
                                        .merge.cluster = SOURCE,
                                        .merge.attempt = 3}));
    assert_events(f, "refused\nadmitted\n");
    /* It doesn't exist any more. */
    assert_err(apply(f, of(COMMAND_RECEIVE, 4)), ERR_CLOSED);
}

/* A cluster that the source had taken in gets its answer here. */
static void clusters_merged_earlier_belong_to_the_target(void **state)
{
    static const uint8_t ward[MERGE_ENTRY_SIZE] = {0, 0, 0, 0, 0, 0, 0, 5,
                                                   0, 0, 0, 0, 0, 0, 0, 6};
    struct fixture *f = *state;
    struct command admit = admit_of(0, 1);
    const struct merge_source *source;

    given_version_3(f);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    admit.merge.merged = bytes_of(ward, sizeof(ward));
    assert_ok(apply(f, admit));
    source = merge_sources_find(&f->machine.sources, 5);
    assert_non_null(source);
    assert_int_equal(source->attempt, 6);
    assert_int_equal(source->answer, SOURCE_ADMITTED);
}

/* It lets its workers end what they have, and begins nothing. */
static void the_source_stops_first(void **state)
{
    struct fixture *f = *state;
    struct command serve;
    uint64_t lease;
    uint64_t epoch;

    given_version_3(f);
    lease = given_worker(f, "a");
    epoch = given_running(f, "x", "a", lease);
    assert_err(apply(f, of(COMMAND_DEPART, 1)), ERR_CLOSED);
    assert_ok(apply(f, of(COMMAND_SUSPEND, 1)));
    assert_ok(apply(f, of(COMMAND_SUSPEND, 1)));
    assert_err(apply(f, of(COMMAND_SUSPEND, 2)), ERR_BUSY);
    assert_err(apply(f, claim_of("y", "a", lease)), ERR_BUSY);
    assert_err(apply(f, lease_of(COMMAND_RENEW, "a", lease)), ERR_BUSY);
    serve = lease_of(COMMAND_SERVE, "a", lease);
    serve.agent.serves = SERVES_NONE;
    assert_ok(apply(f, serve));
    assert_ok(apply(f, lease_of(COMMAND_RENEW, "a", lease)));
    assert_err(apply(f, attach_of("a", INCARNATION_1)), ERR_BUSY);
    assert_err(apply(f, attach_of("b", INCARNATION_1)), ERR_BUSY);
    assert_err(apply(f, register_of("n", "a", "pid")), ERR_BUSY);
    assert_err(apply(f, stop_of("x")), ERR_BUSY);
    assert_err(apply(f, of(COMMAND_RECEIVE, 9)), ERR_BUSY);
    assert_err(apply(f, of(COMMAND_DEPART, 1)), ERR_IN_USE);
    assert_ok(apply(f, (struct command){.type = COMMAND_RETURN,
                                        .id = text("x"),
                                        .epoch = epoch,
                                        .report.reason = text("r")}));
    assert_err(apply(f, place_of("x", epoch, "a", lease)), ERR_BUSY);
    assert_err(apply(f, of(COMMAND_DEPART, 1)), ERR_IN_USE);
    assert_ok(apply(f, lease_of(COMMAND_RELEASE, "a", lease)));
    assert_err(apply(f, of(COMMAND_DEPART, 2)), ERR_CLOSED);
    assert_ok(apply(f, of(COMMAND_DEPART, 1)));
    assert_int_equal(f->machine.outgoing.phase, MERGE_WAITING);
    assert_err(apply(f, lease_of(COMMAND_RENEW, "a", lease)), ERR_BUSY);
    assert_err(apply(f, of(COMMAND_STAY, 1)), ERR_CLOSED);
    assert_ok(apply(f, of(COMMAND_REMAIN, 1)));
    assert_err(apply(f, of(COMMAND_REMAIN, 1)), ERR_CLOSED);
    assert_ok(apply(f, of(COMMAND_SUSPEND, 2)));
    assert_ok(apply(f, of(COMMAND_STAY, 2)));
    assert_int_equal(f->machine.outgoing.phase, MERGE_NONE);
    (void)given_worker(f, "b");
}

/* Otherwise clusters could merge in a circle. */
static void who_had_several_voters_stays(void **state)
{
    struct fixture *f = *state;

    given_version_3(f);
    assert_ok(apply(f, (struct command){.type = COMMAND_GROW}));
    assert_err(apply(f, of(COMMAND_SUSPEND, 1)), ERR_FORBIDDEN);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    /* Unless a person wants it. */
    assert_ok(apply(f, (struct command){.type = COMMAND_AGREE,
                                        .merge.cluster = SOURCE + 1,
                                        .merge.attempt = 1}));
    assert_err(apply(f, of(COMMAND_SUSPEND, 1)), ERR_FORBIDDEN);
    assert_ok(apply(f, of(COMMAND_AGREE, 1)));
    assert_ok(apply(f, of(COMMAND_SUSPEND, 1)));
}

/* Nobody gets anything that a later founder could have, too. */
static void a_new_cluster_waits_for_its_members(void **state)
{
    struct fixture *f = *state;
    uint64_t lease;

    given_version_3(f);
    assert_ok(apply(
        f, (struct command){.type = COMMAND_AWAIT, .cluster.awaited = 3}));
    lease = given_worker(f, "a");
    assert_err(apply(f, claim_of("x", "a", lease)), ERR_BUSY);
    assert_err(apply(f, register_of("n", "a", "pid")), ERR_BUSY);
    assert_ok(apply(f, (struct command){.type = COMMAND_FOUND}));
    assert_ok(apply(f, claim_of("x", "a", lease)));
    assert_err(
        apply(f, (struct command){.type = COMMAND_AWAIT, .cluster.awaited = 3}),
        ERR_EXISTS);
    assert_ok(apply(f, claim_of("y", "a", lease)));
}

/* The epochs are other numbers than the indexes here. */
static int apply_far(struct fixture *f, struct command command)
{
    f->machine.event_cb = NULL;
    f->index++;
    assert_ok(command_apply(&f->machine, f->index, &command, &f->result));
    return f->result.rv;
}

/* A database may know the epochs of a cluster whose disks are lost. */
static void epochs_begin_at_the_bootstrap(void **state)
{
    struct fixture *f = *state;
    const struct command begin = {.type = COMMAND_BEGIN,
                                  .cluster.epoch_base = UINT64_C(1800000000)
                                                        << 20};
    uint64_t lease;

    given_version_3(f);
    lease = given_worker(f, "a");
    assert_ok(apply_far(f, begin));
    assert_err(apply_far(f, begin), ERR_EXISTS);
    assert_ok(apply_far(f, claim_of("x", "a", lease)));
    assert_true(
        registry_sandbox(&f->machine.registry, bytes_of_string("x"))->epoch >
        begin.cluster.epoch_base);
}

static void restore(struct command_machine *machine, struct bytes bytes)
{
    struct snapshot_load restore;

    snapshot_load_begin(&restore, machine, 5);
    assert_ok(snapshot_load_feed(&restore, bytes));
    assert_ok(snapshot_load_finish(&restore));
    snapshot_load_close(&restore);
}

static void a_snapshot_has_all_of_it(void **state)
{
    struct fixture *f = *state;
    struct command_machine restored;
    struct command_snapshot snapshot;
    const struct merge_sandbox *sandbox;
    const struct merge_source *source;

    given_version_3(f);
    assert_ok(apply(f, (struct command){.type = COMMAND_RECEIVE,
                                        .merge.cluster = 5,
                                        .merge.attempt = 8}));
    assert_ok(apply(f, (struct command){.type = COMMAND_DISMISS,
                                        .merge.cluster = 5,
                                        .merge.attempt = 8}));
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    assert_ok(apply(f, bring_of("x", 5)));
    assert_ok(apply(f, bring_of("y", 6)));
    assert_ok(apply(f, of(COMMAND_SUSPEND, 1)));
    command_snapshot_init(&snapshot);
    assert_ok(command_snapshot_begin(&snapshot, &f->machine, BYTES_MAX));
    assert_ok(command_snapshot_make(&snapshot, BYTES_MAX));
    assert_true(snapshot.is_whole);
    restore(&restored, buf_bytes(&snapshot.bytes));
    assert_int_equal(restored.outgoing.phase, MERGE_STOPPING);
    assert_int_equal(restored.outgoing.cluster, SOURCE);
    assert_int_equal(merge_sources_find(&restored.sources, 5)->answer,
                     SOURCE_REFUSED);
    source = merge_sources_find(&restored.sources, SOURCE);
    assert_int_equal(source->answer, SOURCE_OPEN);
    assert_int_equal(source->by_id.count, 2);
    sandbox = merge_source_sandbox(source, text("y"));
    assert_int_equal(sandbox->copy.epoch, 6);
    assert_int_equal(sandbox->copy.replicas[0], 9);
    assert_true(bytes_is(sandbox->options, "its options"));
    merge_sources_check(&restored.sources);
    command_machine_close(&restored);
    command_snapshot_close(&snapshot);
}

/* --- Version 4 ------------------------------------------------------------ */

static void given_version_4(struct fixture *f)
{
    assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                        .cluster.version = COMMAND_VERSION_4}));
    buf_clear(&f->trace);
}

/* Returns the answer to a source without sandboxes that leaves a record. */
static int merge(struct fixture *f, uint64_t cluster)
{
    struct command command = of(COMMAND_RECEIVE, 1);

    command.merge.cluster = cluster;
    assert_ok(apply_far(f, command));
    command.type = COMMAND_ADMIT;
    return apply_far(f, command);
}

static void the_oldest_merged_clusters_are_forgotten(void **state)
{
    struct fixture *f = *state;

    given_version_3(f);
    for (uint64_t cluster = 1; cluster <= MERGE_ADMITTED_MAX; cluster++) {
        assert_ok(merge(f, cluster));
    }
    assert_err(merge(f, 200), ERR_LIMIT);
    given_version_4(f);
    for (uint64_t cluster = 1001; cluster <= 1300; cluster++) {
        assert_ok(merge(f, cluster));
    }
    merge_sources_check(&f->machine.sources);
    assert_int_equal(f->machine.sources.count, MERGE_ADMITTED_MAX + 1);
    assert_null(
        merge_sources_find(&f->machine.sources, 1300 - MERGE_ADMITTED_MAX));
    assert_non_null(
        merge_sources_find(&f->machine.sources, 1301 - MERGE_ADMITTED_MAX));
}

static void an_empty_source_only_raises_the_epochs(void **state)
{
    struct fixture *f = *state;

    given_version_4(f);
    assert_err(apply_far(f, admit_of(1, 9000)), ERR_CLOSED);
    assert_ok(apply_far(f, admit_of(0, 9000)));
    assert_int_equal(f->machine.sources.count, 0);
    assert_true(command_epoch(&f->machine, f->index) > 9000);
}

/* Each of two clusters may have chosen the other as its target. */
static void a_target_that_merges_itself_says_no(void **state)
{
    struct fixture *f = *state;
    struct command empty = admit_of(0, 5);

    given_version_4(f);
    assert_ok(apply(f, of(COMMAND_RECEIVE, 1)));
    assert_ok(apply(f, bring_of("x", 5)));
    assert_ok(apply(f, of(COMMAND_SUSPEND, 1)));
    assert_ok(apply(f, of(COMMAND_DEPART, 1)));
    assert_err(apply(f, admit_of(1, 5)), ERR_CLOSED);
    assert_int_equal(merge_sources_find(&f->machine.sources, SOURCE)->answer,
                     SOURCE_REFUSED);
    empty.merge.cluster = SOURCE + 1;
    assert_err(apply(f, empty), ERR_CLOSED);
}

static void the_age_is_in_a_snapshot(void **state)
{
    struct fixture *f = *state;
    struct command_machine restored;
    struct command_snapshot snapshot;

    given_version_4(f);
    assert_ok(apply_far(f, (struct command){.type = COMMAND_BEGIN,
                                            .cluster.epoch_base = 7000}));
    assert_ok(apply_far(f, admit_of(0, 9000)));
    command_snapshot_init(&snapshot);
    assert_ok(command_snapshot_begin(&snapshot, &f->machine, BYTES_MAX));
    assert_ok(command_snapshot_make(&snapshot, BYTES_MAX));
    restore(&restored, buf_bytes(&snapshot.bytes));
    assert_int_equal(restored.first_epoch, 7001);
    command_machine_close(&restored);
    command_snapshot_close(&snapshot);
}

static void few_departed_workers_are_remembered(void **state)
{
    struct fixture *f = *state;
    char name[16];

    given_version_4(f);
    for (int i = 0; i < 300; i++) {
        uint64_t lease;

        (void)snprintf(name, sizeof(name), "w%d", i);
        lease = given_worker(f, name);
        assert_ok(apply(f, (struct command){.type = COMMAND_RELEASE,
                                            .worker = text(name),
                                            .lease = lease}));
        buf_clear(&f->trace);
    }
    assert_int_equal(f->machine.registry.workers.count, 17);
    assert_non_null(registry_worker(&f->machine.registry, text("w284")));
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up_machine, tear_down_machine)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(its_sandboxes_are_taken_over),
        TEST(of_two_with_one_id_the_host_s_goes_on),
        TEST(a_halted_sandbox_of_the_target_stays_halted),
        TEST(a_copy_that_lasts_gives_way_to_nobody),
        TEST(each_attempt_has_one_answer),
        TEST(clusters_merged_earlier_belong_to_the_target),
        TEST(the_source_stops_first),
        TEST(who_had_several_voters_stays),
        TEST(a_new_cluster_waits_for_its_members),
        TEST(epochs_begin_at_the_bootstrap),
        TEST(a_snapshot_has_all_of_it),
        TEST(the_oldest_merged_clusters_are_forgotten),
        TEST(an_empty_source_only_raises_the_epochs),
        TEST(a_target_that_merges_itself_says_no),
        TEST(the_age_is_in_a_snapshot),
        TEST(few_departed_workers_are_remembered),
    };

    return cmocka_run_group_tests_name("command_merges", tests, NULL, NULL);
}
