/* SPDX-License-Identifier: Apache-2.0
 * When a member loads an evicted sandbox. A test that needs a large registry
 * changes its counts for one call of a function, between two turns. */
#include "base/crc32c.h"
#include "node/eviction/internal.h"
#include "node/states/internal.h"
#include "state/message.h"
#include "unit/node/fixture.h"

#define REGISTRY(f) (&(f)->node->machine.registry)

/* Both are in bucket 0. */
#define ID        "s16480"
#define NEIGHBOUR "s1949"

enum { ALARM_IN_MS = 55000, MANY = 30000, NEARLY_FULL = 950000 };

/* Starts the members, and evicts ID, with an alarm or the state `old`. Nothing
 * is evicted afterwards. Returns its epoch. */
static unsigned long long given_evicted(struct fixture *f, size_t members,
                                        bool has_alarm)
{
    struct remote *worker;
    unsigned long long epoch;

    for (size_t i = 0; i < members; i++) {
        fixture_set(f, i, "sleeping_max", "0");
        fixture_start(f, i);
    }
    fixture_keep_leases(f);
    await(f, node_is_at_floor(f->node));
    worker = fixture_connect(f, 0, "w@127.0.0.1", 0);
    worker_attach(worker, WORKER_RUN, 1000, "[]", ", chains => true");
    await(f, remote_heard(worker, "attached") != NULL);
    epoch = number_of(worker_create(f, worker, ID,
                                    has_alarm
                                        ? "#{checkpoint => #{}, timers => true}"
                                        : "#{checkpoint => #{}}"),
                      "epoch");
    if (!has_alarm) {
        assert_has(ask(f, worker, "state_replicator", "replicate_state",
                       "[\"" ID "\", %llu, old]", epoch),
                   "{ok,");
    }
    assert_string_equal(ask(f, worker, "quorate", "sleep", "[\"" ID "\"]"),
                        "ok");
    await(f, remote_heard(worker, "stop") != NULL);
    remote_tell(worker, "quorate", "handed_over",
                "{\"" ID "\", %llu, {shutdown, {sleep, %llu}}}", epoch,
                (unsigned long long)sys_wall_ms() + ALARM_IN_MS);
    for (size_t i = 0; i < members; i++) {
        await(f, evicted_count(&f->members[i].node->machine.registry) == 1);
        f->members[i].settings.evict = false;
    }
    remote_forget(worker);
    return epoch;
}

/* Returns how far ahead the alarms are read with such counts; -1: not at all.
 */
static int64_t ahead_ms(struct fixture *f, uint32_t all, uint32_t sleeping,
                        uint32_t unplaced)
{
    struct alarm_scan *scan = &f->node->eviction->alarms[ENTRIES_MEMBERS];
    struct registry *registry = REGISTRY(f);
    uint64_t now_ms;

    await(f, scan->pending == 0);
    now_ms = sys_wall_ms();
    scan->due_ms = 0;
    f->members[0].settings.sleeping_max = 1;
    registry->sandboxes.count += all;
    registry->sleeping_count += sleeping;
    registry->unplaced_count += unplaced;
    alarm_scans_tick(f->node);
    registry->sandboxes.count -= all;
    registry->sleeping_count -= sleeping;
    registry->unplaced_count -= unplaced;
    f->members[0].settings.sleeping_max = 0;
    return scan->pending == 0 ? -1 : (int64_t)(scan->ask.job.until_ms - now_ms);
}

static void a_crowded_registry_gets_only_due_alarms(void **state)
{
    struct fixture *f = *state;

    (void)given_evicted(f, 1, true);
    assert_in_range(ahead_ms(f, MANY, MANY, 0), 0, ALARM_IN_MS / 2);
    assert_in_range(ahead_ms(f, MANY, 0, MANY), 0, ALARM_IN_MS / 2);
    assert_in_range(ahead_ms(f, NEARLY_FULL, 0, 0), 0, ALARM_IN_MS / 2);
    assert_true(ahead_ms(f, NEARLY_FULL, 0, MANY) < 0);
    assert_true(ahead_ms(f, MANY, 0, 0) > ALARM_IN_MS);
    await(f, evicted_count(REGISTRY(f)) == 0);
}

static bool wants_all(const struct node *node, const struct entry *entry)
{
    (void)node;
    (void)entry;
    return true;
}

static void pass(struct fixture *f, struct eviction_sweep *sweep, uint32_t all)
{
    sweep->due_ms = 0;
    REGISTRY(f)->sandboxes.count += all;
    eviction_sweep(f->node, sweep);
    REGISTRY(f)->sandboxes.count -= all;
    await(f, sweep->pending == 0);
}

static void doubt(struct fixture *f)
{
    f->node->eviction->checks.all[ENTRIES_MEMBERS][0].due_ms = UINT64_MAX;
    evicted_doubt(REGISTRY(f), ENTRIES_MEMBERS, eviction_epoch(f->node));
}

static void check(struct fixture *f)
{
    f->node->eviction->checks.all[ENTRIES_MEMBERS][0].due_ms = 0;
    await(f, REGISTRY(f)->evicted->unsound[ENTRIES_MEMBERS] == 0);
}

static void a_sweep_waits_for_capacity_and_checks(void **state)
{
    struct fixture *f = *state;
    struct eviction_sweep sweep = {.wants = wants_all};

    (void)given_evicted(f, 1, false);
    pass(f, &sweep, NEARLY_FULL);
    doubt(f);
    pass(f, &sweep, 0);
    assert_int_equal(evicted_count(REGISTRY(f)), 1);
    assert_int_equal(sweep.passes, 0);
    check(f);
    pass(f, &sweep, 0);
    assert_int_equal(evicted_count(REGISTRY(f)), 0);
    assert_int_equal(sweep.passes, 1);
}

static void a_recovery_ends_without_a_load(void **state)
{
    struct fixture *f = *state;
    struct evicted_set *set;

    (void)given_evicted(f, 1, false);
    set = &REGISTRY(f)->evicted->sets[0];
    set->recovered = eviction_epoch(f->node);
    doubt(f);
    fixture_pass(f, 200);
    assert_int_not_equal(set->recovered, 0);
    check(f);
    await(f, set->recovered == 0);
    assert_int_equal(f->node->eviction->loaded, 0);
}

static void note_mark(struct node *node, void *arg,
                      const struct command_result *result)
{
    (void)result;
    *(uint64_t *)arg = node->machine.registry.evicted->marked;
}

/* As after a failed write, or a change of the leader. */
static void an_open_mark_is_closed(void **state)
{
    struct fixture *f = *state;
    struct command mark = {COMMAND_MARK, .replica_count = 1,
                           .eviction.items = bytes_of("\0\0\0\1x", 5)};
    uint64_t marked = 0;

    (void)given_evicted(f, 1, false);
    mark.replicas[0] = f->node->self->id;
    assert_ok(consensus_propose(f->node, &mark, note_mark, &marked));
    await(f, marked != 0);
    await(f, REGISTRY(f)->evicted->marked == 0);
}

static void a_duplicate_learns_of_its_evicted_owner(void **state)
{
    struct fixture *f = *state;
    unsigned long long epoch = given_evicted(f, 1, false);
    struct remote *worker = &f->remotes[0];

    doubt(f);
    remote_tell(worker, "quorate", "running",
                "{\"" WORKER_RUN "\", [{\"" NEIGHBOUR "\", 1, @}, {\"" ID
                "\", 1, @}]}");
    await(f, remote_heard(worker, "stop") != NULL);
    assert_int_equal(remote_count(worker, "stop"), 1);
    assert_int_equal(number_of(remote_heard(worker, "stop"), "owner_epoch"),
                     epoch);
    check(f);
    await(f, remote_count(worker, "stop") == 2);
    assert_has(remote_heard(worker, "stop"), "owner_epoch=>none");
}

static void a_sandbox_without_a_state_is_not_loaded(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = &f->remotes[0];

    (void)given_evicted(f, 1, true);
    assert_string_equal(
        ask(f, worker, "state_replicator", "recover_state", "[\"" ID "\"]"),
        "{error,not_found}");
    assert_has(ask(f, worker, "state_replicator", "stored_value",
                   "[\"" ID "\", 0, #{}]"),
               "{ok,none,");
    assert_int_equal(f->node->eviction->loaded, 0);
}

static uint64_t stored_seq(struct node *node, uint64_t epoch)
{
    uint64_t seq = 0;
    struct buf value;
    int rv;

    buf_init(&value, STATE_MESSAGE_SIZE_MAX);
    rv = state_db_get(node->states->db, bytes_of_string(ID), epoch, &epoch,
                      &seq, &value);
    buf_close(&value);
    return rv == 0 ? seq : 0;
}

/* Bypasses the log, which refuses writes to an evicted state. */
static void store_write(struct fixture *f, struct node *node, uint64_t epoch,
                        uint64_t seq)
{
    const struct bytes value = bytes_of_string("w\3new");
    const struct state_message write = {.kind = STATE_KIND_WRITE,
                                        .has_version = true,
                                        .has_value = true,
                                        .created_epoch = epoch,
                                        .stamp.version = {epoch, seq},
                                        .crc = crc32c(0, value),
                                        .id = bytes_of_string(ID),
                                        .value = value};
    struct buf message;

    buf_init(&message, STATE_MESSAGE_SIZE_MAX);
    assert_ok(state_message_encode(&write, &message));
    assert_ok(
        state_db_submit(node->states->db, node->self->id, buf_bytes(&message)));
    buf_close(&message);
    await(f, stored_seq(node, epoch) == seq);
}

/* Each replica gets another write that was never acknowledged. */
static void replicas_that_differ_need_a_load(void **state)
{
    struct fixture *f = *state;
    unsigned long long epoch = given_evicted(f, FIXTURE_MEMBERS, false);

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        await(f, f->members[i].node->states->holder.round.last.epoch >=
                     REGISTRY(f)->evicted->buckets[ENTRIES_MEMBERS][0].changed);
    }
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        store_write(f, f->members[i].node, epoch, 2 + i);
    }
    assert_has(ask(f, &f->remotes[0], "state_replicator", "recover_state",
                   "[\"" ID "\", #{timeout => 30000}]"),
               "{ok,new,");
    await(f, f->node->eviction->loaded == 1);
}

static void add_sleeper(struct fixture *f, const char *id)
{
    struct remote *worker = &f->remotes[0];
    uint32_t before = REGISTRY(f)->sleep_number_last;
    unsigned long long epoch = number_of(
        worker_create(f, worker, id, "#{checkpoint => #{}}"), "epoch");

    assert_string_equal(ask(f, worker, "quorate", "sleep", "[\"%s\"]", id),
                        "ok");
    await(f, remote_heard(worker, "stop") != NULL);
    remote_tell(worker, "quorate", "handed_over",
                "{\"%s\", %llu, {shutdown, {sleep, infinity}}}", id, epoch);
    await(f, REGISTRY(f)->sleep_number_last != before);
    remote_forget(worker);
}

static void a_small_excess_waits_for_a_larger_batch(void **state)
{
    struct fixture *f = *state;
    struct evictor *evictor;

    (void)given_evicted(f, 1, false);
    evictor = &f->node->eviction->evictor;
    assert_in_range(evictor->gather_ms, 1, f->node->now_ms + 1000);
    evictor->gather_ms = UINT64_MAX;
    f->members[0].settings.sleeping_max = 2;
    f->members[0].settings.evict = true;
    add_sleeper(f, "a");
    add_sleeper(f, "b");
    add_sleeper(f, "c");
    fixture_pass(f, 600);
    assert_int_equal(evicted_count(REGISTRY(f)), 1);
    /* Twice the limit doesn't wait, and a smaller excess not for long. */
    add_sleeper(f, "d");
    await(f, evicted_count(REGISTRY(f)) == 3);
    add_sleeper(f, "e");
    await(f, evicted_count(REGISTRY(f)) == 4);
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_crowded_registry_gets_only_due_alarms, fixture_idle),
        TEST(a_sweep_waits_for_capacity_and_checks, fixture_idle),
        TEST(a_recovery_ends_without_a_load, fixture_idle),
        TEST(a_small_excess_waits_for_a_larger_batch, fixture_idle),
        TEST(an_open_mark_is_closed, fixture_idle),
        TEST(a_duplicate_learns_of_its_evicted_owner, fixture_idle),
        TEST(a_sandbox_without_a_state_is_not_loaded, fixture_idle),
        TEST(replicas_that_differ_need_a_load, fixture_three),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
