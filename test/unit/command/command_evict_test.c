/* SPDX-License-Identifier: Apache-2.0
 * The races of evictions are in test/sim/evicting.c. */
#include "command/entry.h"
#include "etf/build.h"
#include "machine.h"
#include "registry/alarms.h"
#include "registry/job_marks.h"
#include "registry/kept_states.h"
#include "registry/options.h"

/* Both are in bucket 0; evicted_SUITE relies on that, too. */
#define ID        "s16480"
#define NEIGHBOUR "s1949"

enum { LEASE = 2, ALARM_MS = 5000, ITEM_SIZE_MAX = 256 };

struct item {
    uint8_t data[ITEM_SIZE_MAX];
    size_t size;
};

/* machine.h's apply() knows no jump of the epochs. */
static int run(struct fixture *f, struct command command)
{
    assert_ok(command_validate(&command));
    assert_ok(command_apply(&f->machine, ++f->index, &command, &f->result));
    registry_check(&f->machine.registry);
    return f->result.rv;
}

static uint64_t now(const struct fixture *f)
{
    return command_epoch(&f->machine, f->index);
}

static int set_up(void **state)
{
    int rv = set_up_machine(state);
    struct fixture *f = *state;

    f->machine.event_cb = NULL;
    assert_ok(run(f, (struct command){COMMAND_RAISE,
                                      .cluster.version = COMMAND_VERSION_5}));
    assert_ok(run(f, attach_of("a", INCARNATION_1)));
    return rv;
}

/* With `hash` 0 the items are only the id. */
static int run_for(struct fixture *f, enum command_type type, const char *id,
                   uint64_t hash)
{
    buf_clear(&f->trace);
    buf_put_block(&f->trace, text(id));
    if (hash != 0) {
        buf_put_u64(&f->trace, hash);
    }
    return run(f, (struct command){type, .epoch = now(f), .replica_count = 3,
                                   .replicas = {7, 8, 9},
                                   .eviction.items = buf_bytes(&f->trace)});
}

static struct item evict(struct fixture *f, const char *id)
{
    struct entry entry;
    struct item item = {0};

    assert_ok(run_for(f, COMMAND_MARK, id, 0));
    entry = entry_of_sandbox(&f->machine.registry, sandbox_of(f, id), now(f));
    buf_clear(&f->trace);
    entry_encode(&f->trace, &entry);
    item.size = f->trace.size;
    memcpy(item.data, f->trace.data, item.size);
    assert_ok(run_for(f, COMMAND_EVICT, id, entry_hash(buf_bytes(&f->trace))));
    assert_null(sandbox_of(f, id));
    through_a_snapshot(f, NULL);
    return item;
}

/* Its replicas are 7 and 8. */
static struct item given_evicted(struct fixture *f, const char *id)
{
    struct command command = claim_of(id, "a", LEASE);

    command.checked = now(f);
    assert_ok(run(f, command));
    command = started_of(id, now(f), "pid");
    command.report.reason = text("w\010shutdown");
    assert_ok(run(f, command));
    command.type = COMMAND_SLEEP;
    assert_ok(run(f, command));
    command.type = COMMAND_RETURN;
    assert_ok(run(f, command));
    assert_ok(
        registry_set_alarm(&f->machine.registry, sandbox_of(f, id), ALARM_MS));
    return evict(f, id);
}

static int load(struct fixture *f, const char *id, const struct item *item)
{
    return run(f, (struct command){
                      COMMAND_LOAD, .id = text(id), .checked = now(f),
                      .eviction.items = bytes_of(item->data, item->size)});
}

static void the_format_never_changes(void **state)
{
    const struct item item = given_evicted(*state, ID);

    assert_int_equal(evicted_bucket_of(text(ID)), 0);
    assert_int_equal(evicted_bucket_of(text(NEIGHBOUR)), 0);
    assert_int_equal(entry_hash(bytes_of(item.data, item.size)),
                     UINT64_C(0xed177e24f3f631a6));
}

static void it_is_counted_and_comes_back(void **state)
{
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;
    const struct item item = given_evicted(f, ID);

    assert_false(registry_has_no_sandbox(registry));
    assert_int_equal(registry_states_at(registry, 8), 1);
    assert_int_equal(evicted_tally_of(registry, TALLY_ALARMS, 0), 1);
    assert_err(run(f, claim_of(ID, "a", LEASE)), ERR_EVICTED);
    assert_err(run(f, stop_of(ID)), ERR_EVICTED);
    assert_err(run(f, stop_of("in another bucket")), ERR_NOT_FOUND);
    assert_ok(load(f, ID, &item));
    assert_err(load(f, ID, &item), ERR_EXISTS);
    assert_int_equal(registry_alarm_ms(registry, sandbox_of(f, ID)), ALARM_MS);
    assert_int_equal(sandbox_of(f, ID)->created_epoch, LEASE + 1);
    assert_int_equal(registry_states_at(registry, 8), 1);
    assert_int_equal(registry->evicted->tally_count, 0);
}

static int mark_jobs(struct fixture *f, const char *id, const char *mark,
                     uint64_t epoch)
{
    struct term_map map;

    buf_clear(&f->trace);
    map = term_map_begin(&f->trace);
    pair_bool(&map, "timers", true);
    TERM_PUT_TUPLE(pair_key(&map, JOB_MARK_KEY), OF_ATOM(mark), OF_U64(epoch));
    return run(f, (struct command){COMMAND_CHANGE, .id = text(id),
                                   .checked = now(f),
                                   .sandbox.options = buf_bytes(&f->trace)});
}

static void failed_jobs_are_counted_also_in_snapshots(void **state)
{
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;
    struct item item;
    uint64_t epoch;

    assert_ok(run(f, (struct command){COMMAND_RAISE,
                                      .cluster.version = COMMAND_VERSION_7}));
    item = given_evicted(f, "m/1");
    assert_ok(load(f, "m/1", &item));
    epoch = sandbox_of(f, "m/1")->epoch;
    assert_err(mark_jobs(f, "m/1", "failed", epoch - 1), ERR_STALE_EPOCH);
    assert_ok(mark_jobs(f, "m/1", "failing", epoch));
    assert_int_equal(registry_failed_servers(registry, text("m")), 0);
    assert_ok(mark_jobs(f, "m/1", "failed", epoch));
    through_a_snapshot(f, NULL);
    assert_int_equal(registry_failed_servers(registry, text("m")), 1);
    assert_ptr_equal(job_marks_find(registry, text("m/"), true),
                     sandbox_of(f, "m/1"));

    item = evict(f, "m/1");
    assert_int_equal(registry_failed_servers(registry, text("m")), 1);
    assert_null(job_marks_find(registry, text("m/"), true));
    assert_ok(load(f, "m/1", &item));
    assert_int_equal(registry_failed_servers(registry, text("m")), 1);

    assert_ok(mark_jobs(f, "m/1", "none", epoch));
    assert_int_equal(registry_failed_servers(registry, text("m")), 0);
    assert_false(term_has(sandbox_of(f, "m/1")->options, JOB_MARK_KEY));
}

static void a_damaged_entry_is_refused(void **state)
{
    struct fixture *f = *state;
    struct item item = given_evicted(f, ID);
    struct entry entry;

    for (size_t i = 0; i < item.size; i++) {
        assert_err(entry_decode(bytes_of(item.data, i), &entry), ERR_CORRUPT);
        item.data[i] ^= 1;
        assert_err(load(f, ID, &item), ERR_BADARG);
        item.data[i] ^= 1;
    }
    assert_err(load(f, NEIGHBOUR, &item), ERR_BADARG);
}

static void only_one_store_has_an_entry(void **state)
{
    struct fixture *f = *state;
    struct item item = given_evicted(f, ID);

    assert_ok(load(f, ID, &item));
    assert_ok(registry_lone_replica_set(&f->machine.registry, text(ID), now(f),
                                        DATABASE_REPLICA));
    assert_ok(run_for(f, COMMAND_MARK, ID, 0));
    assert_int_equal(
        evicted_obstacle(&f->machine.registry, sandbox_of(f, ID), 0),
        OBSTACLE_BUCKET);
    assert_int_equal(evicted_removal(&f->machine.registry, text(ID))->store,
                     ENTRIES_MEMBERS);
    assert_ok(run_for(f, COMMAND_BURY, ID, 0));
    (void)evict(f, ID);
    assert_int_equal(f->machine.registry.evicted->counts[ENTRIES_DATABASE], 1);
}

static struct item given_in_database(struct fixture *f, const char *id)
{
    const struct item item = given_evicted(f, id);

    assert_ok(load(f, id, &item));
    assert_ok(registry_lone_replica_set(&f->machine.registry, text(id), now(f),
                                        DATABASE_REPLICA));
    assert_ok(run_for(f, COMMAND_MARK, id, 0));
    assert_ok(run_for(f, COMMAND_BURY, id, 0));
    return evict(f, id);
}

static bool is_evicted(const struct fixture *f, const struct item *item)
{
    struct entry entry;

    assert_ok(entry_decode(bytes_of(item->data, item->size), &entry));
    return entry_is_evicted(&f->machine.registry, &entry);
}

static void only_an_empty_bucket_is_voided(void **state)
{
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;
    const struct item removed = given_in_database(f, ID);
    struct item other = given_in_database(f, NEIGHBOUR);

    assert_ok(load(f, ID, &removed));
    assert_ok(run_for(f, COMMAND_MARK, ID, 0));
    assert_ok(run(f, stop_of(ID)));
    assert_ok(load(f, NEIGHBOUR, &other));
    assert_ok(run_for(f, COMMAND_VOID_ENTRIES, ID, 0));
    assert_non_null(evicted_removal(registry, text(ID))); /* its MARK is open */

    other = evict(f, NEIGHBOUR);
    assert_ok(run_for(f, COMMAND_VOID_ENTRIES, ID, 0));
    assert_non_null(evicted_removal(registry, text(ID)));

    assert_ok(load(f, NEIGHBOUR, &other));
    assert_ok(run_for(f, COMMAND_MARK, NEIGHBOUR, 0));
    assert_ok(run_for(f, COMMAND_VOID_ENTRIES, ID, 0));
    assert_null(evicted_removal(registry, text(ID)));
    assert_int_equal(registry->evicted->buckets[ENTRIES_DATABASE][0].floor,
                     registry->evicted->marked);

    other = evict(f, NEIGHBOUR);
    assert_true(is_evicted(f, &other));
    assert_false(is_evicted(f, &removed));
}

static int judge(struct fixture *f, uint8_t step)
{
    return run(f, (struct command){COMMAND_BUCKET, .epoch = now(f),
                                   .eviction.step = step});
}

static void a_doubtful_alarm_is_read_again(void **state)
{
    static const char timers[] = "t\0\0\0\1w\6timersw\4true";
    struct fixture *f = *state;
    struct item item = given_evicted(f, ID);

    assert_ok(load(f, ID, &item));
    assert_ok(registry_change_options(&f->machine.registry, sandbox_of(f, ID),
                                      bytes_of(timers, sizeof(timers) - 1),
                                      &(struct resources){0}, 0));
    item = evict(f, ID);
    assert_ok(judge(f, BUCKET_STEP_DOUBT));
    assert_ok(load(f, ID, &item));
    assert_int_equal(registry_alarm_ms(&f->machine.registry, sandbox_of(f, ID)),
                     ALARM_UNREAD);
}

static void a_loss_is_no_new_key(void **state)
{
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;
    const struct item item = given_evicted(f, ID);

    (void)given_evicted(f, NEIGHBOUR);
    assert_ok(run(f, (struct command){COMMAND_RECOVER, .replica_count = 1,
                                      .replicas = {9},
                                      .recovery = {9, 1, COMMAND_EPOCH_JUMP}}));
    assert_int_equal(registry->evicted->unsound[ENTRIES_MEMBERS], 1);
    assert_ok(load(f, ID, &item));
    assert_int_equal(sandbox_of(f, ID)->status, SANDBOX_FAILED);
    assert_true(bytes_is(sandbox_of(f, ID)->reason, "w\012state_lost"));
    assert_err(judge(f, BUCKET_STEP_CLEAR), ERR_STALE_EPOCH);
    assert_ok(judge(f, BUCKET_STEP_LOST));
    through_a_snapshot(f, NULL);
    assert_true(evicted_may_have(registry, text(NEIGHBOUR)));
    assert_ok(judge(f, BUCKET_STEP_CLEAR));
    assert_false(evicted_may_have(registry, text(NEIGHBOUR)));
    assert_int_equal(registry_states_at(registry, 9), 1);
    assert_int_equal(registry->evicted->tally_count, 0);
}

/* --- States without an entry ---------------------------------------------- */

/* With a version, the item is that of a report. */
static int run_kept(struct fixture *f, enum kept_step step, uint64_t member,
                    uint64_t version)
{
    buf_clear(&f->trace);
    buf_put_block(&f->trace, text(ID));
    if (version != 0) {
        buf_put_u64(&f->trace, version);
        buf_put_u64(&f->trace, 1);
    }
    return run(f, (struct command){
                      COMMAND_KEPT_STATES, .epoch = now(f),
                      .kept = {buf_bytes(&f->trace), member, (uint8_t)step}});
}

static int claim_checked(struct fixture *f, const char *id)
{
    struct command command = claim_of(id, "a", LEASE);

    command.checked = now(f);
    return run(f, command);
}

static void given_lost(struct fixture *f)
{
    assert_ok(run(f, (struct command){COMMAND_RAISE,
                                      .cluster.version = COMMAND_VERSION_6}));
    (void)given_evicted(f, ID);
    assert_ok(judge(f, BUCKET_STEP_LOST));
}

/* The members 8 and 9 have the newest version. */
static void given_kept(struct fixture *f)
{
    given_lost(f);
    assert_ok(run_kept(f, KEPT_STEP_ACCEPT, 0, 0));
    assert_ok(run_kept(f, KEPT_STEP_FOUND, 7, 4));
    assert_ok(run_kept(f, KEPT_STEP_FOUND, 8, 5));
    assert_ok(run_kept(f, KEPT_STEP_FOUND, 9, 5));
    assert_ok(run_kept(f, KEPT_STEP_FOUND, 9, 5));
    assert_ok(run_kept(f, KEPT_STEP_FOUND, 7, 4));
    assert_ok(run_kept(f, KEPT_STEP_SEARCHED, 7, 0));
    through_a_snapshot(f, NULL);
    assert_ok(judge(f, BUCKET_STEP_SOUND)); /* too late: it stays lost */
    assert_ok(judge(f, BUCKET_STEP_CLEAR));
    through_a_snapshot(f, NULL);
}

static void nothing_is_kept_without_the_operator(void **state)
{
    struct fixture *f = *state;

    given_lost(f);
    assert_ok(run_kept(f, KEPT_STEP_FOUND, 7, 4));
    assert_int_equal(kept_count(&f->machine.registry), 0);
    assert_err(judge(f, BUCKET_STEP_CLEAR), ERR_STALE_EPOCH);
    assert_int_equal(registry_presence(&f->machine.registry, text(ID), now(f)),
                     PRESENCE_LOST);
}

static void a_kept_id_is_not_new_until_it_is_erased(void **state)
{
    struct fixture *f = *state;
    const struct registry *registry = &f->machine.registry;

    given_kept(f);
    assert_int_equal(registry_presence(registry, text(ID), now(f)),
                     PRESENCE_KEPT);
    assert_int_equal(registry_presence(registry, text(NEIGHBOUR), 0),
                     PRESENCE_ABSENT);
    assert_err(claim_checked(f, ID), ERR_EVICTED);
    assert_true(kept_is_unsearched(registry->evicted, 0, 7));
    assert_ok(run_kept(f, KEPT_STEP_SEARCHED, 7, 0));
    assert_false(kept_is_unsearched(registry->evicted, 0, 7));
    assert_ok(run_kept(f, KEPT_STEP_ERASE, 0, 0));
    assert_ok(claim_checked(f, ID));
    assert_int_equal(sandbox_of(f, ID)->created_epoch, now(f));
}

static void a_claim_specifies_an_adopted_state(void **state)
{
    struct fixture *f = *state;
    const struct sandbox *sandbox;

    given_kept(f);
    assert_ok(run_kept(f, KEPT_STEP_ADOPT, 0, 0));
    assert_ok(run_kept(f, KEPT_STEP_ERASE, 0, 0));
    assert_ok(run(f, (struct command){COMMAND_RETRY, .id = text(ID)}));
    through_a_snapshot(f, NULL);
    assert_true(kept_is_adopted(sandbox_of(f, ID)));
    assert_ok(claim_checked(f, ID));
    sandbox = sandbox_of(f, ID);
    assert_int_equal(sandbox->status, SANDBOX_STARTING);
    assert_int_equal(sandbox->created_epoch, 5);
    assert_int_equal(sandbox->replica_count, 2);
    assert_int_equal(sandbox->replicas[0], 8);
    assert_int_equal(sandbox->replicas[1], 9);
    assert_err(claim_checked(f, ID), ERR_EXISTS);
}

/* The second bucket would not fit into the table beside the first. */
static void a_large_loss_is_accepted_in_parts(void **state)
{
    struct fixture *f = *state;
    struct evicted *evicted;

    given_lost(f);
    evicted = f->machine.registry.evicted;
    evicted_put_condition(evicted, ENTRIES_MEMBERS, 1, BUCKET_LOST);
    evicted->buckets[ENTRIES_MEMBERS][1].count = KEPT_STATES_WANTED;
    assert_ok(run_kept(f, KEPT_STEP_ACCEPT, 0, 0));
    assert_ok(run_kept(f, KEPT_STEP_FOUND, 7, 4));
    assert_ok(judge(f, BUCKET_STEP_CLEAR));
    assert_int_equal(evicted->kept.losses[1], LOSS_NONE);
    assert_err(run_kept(f, KEPT_STEP_ACCEPT, 0, 0), ERR_STALE_EPOCH);
    assert_ok(run_kept(f, KEPT_STEP_ADOPT, 0, 0));
    assert_ok(run_kept(f, KEPT_STEP_ACCEPT, 0, 0));
    assert_int_equal(evicted->kept.losses[1], LOSS_ACCEPTED);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up, tear_down_machine)
    const struct CMUnitTest tests[] = {
        TEST(the_format_never_changes),
        TEST(it_is_counted_and_comes_back),
        TEST(failed_jobs_are_counted_also_in_snapshots),
        TEST(a_damaged_entry_is_refused),
        TEST(only_one_store_has_an_entry),
        TEST(only_an_empty_bucket_is_voided),
        TEST(a_doubtful_alarm_is_read_again),
        TEST(a_loss_is_no_new_key),
        TEST(nothing_is_kept_without_the_operator),
        TEST(a_kept_id_is_not_new_until_it_is_erased),
        TEST(a_claim_specifies_an_adopted_state),
        TEST(a_large_loss_is_accepted_in_parts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
