/* SPDX-License-Identifier: Apache-2.0
 * Orders come again until the log has their effect; what an agent runs is set
 * against what the log gives to it. */
#include "node/monitoring/internal.h"
#include "node/scheduling/internal.h"
#include "node/scheduling/scheduling.h"
#include "node/workers/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

#define NAME      "w@127.0.0.1"
#define OTHER_RUN "fedcba9876543210"

enum {
    SOON_MS = 60,
    AGAIN_MS = 2000,
    MANY = 5000,
    ROW_SIZE = 24,
    STATES = 3 * SEALS_MIN
};

static struct sandbox *find(const struct fixture *f, const char *id)
{
    return registry_sandbox(&f->node->machine.registry, bytes_of_string(id));
}

static uint64_t last_epoch(const struct remote *worker)
{
    return number_of(remote_heard(worker, "start"), "epoch");
}

static void tell_started(struct remote *worker, const char *id, uint64_t epoch)
{
    remote_tell(worker, "quorate", "started", "{\"%s\", %llu, @}", id,
                (unsigned long long)epoch);
}

static void an_order_comes_again_until_it_is_done(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");

    (void)remote_ask(worker, "quorate", "create_sandbox",
                     "[\"a\", {m, f, []}]");
    await(f, remote_count(worker, "start") == 1);
    f->node->now_ms += AGAIN_MS - 100;
    orders_tick(f->node);
    fixture_pass(f, SOON_MS);
    assert_int_equal(remote_count(worker, "start"), 1);
    f->node->now_ms += AGAIN_MS;
    orders_tick(f->node);
    await(f, remote_count(worker, "start") == 2);
    tell_started(worker, "a", last_epoch(worker));
    await(f, find(f, "a")->status == SANDBOX_RUNNING);
    f->node->now_ms += 10 * AGAIN_MS;
    orders_tick(f->node);
    fixture_pass(f, SOON_MS);
    assert_int_equal(remote_count(worker, "start"), 2);
}

static void relocate(struct fixture *f, const char *name)
{
    const struct worker *target =
        registry_worker(&f->node->machine.registry, bytes_of_string(name));

    consensus_submit(f->node, &(struct command){.type = COMMAND_RELOCATE,
                                                .id = bytes_of_string("a"),
                                                .epoch = find(f, "a")->epoch,
                                                .worker = target->name,
                                                .lease = target->lease});
}

static struct remote *given_starting(struct fixture *f)
{
    struct remote *worker;

    fixture_keep_leases(f);
    await(f, f->node->machine.version == COMMAND_VERSION_MAX);
    worker = fixture_worker(f, 0, NAME, "[]");
    (void)remote_ask(worker, "quorate", "create_sandbox",
                     "[\"a\", {m, f, []}]");
    await(f, remote_count(worker, "start") == 1);
    return worker;
}

static void a_start_is_repeated_after_a_move_away_and_back(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = given_starting(f);

    (void)fixture_worker(f, 1, "v@127.0.0.1", "[]");
    relocate(f, "v@127.0.0.1");
    await(f, find(f, "a")->is_moving);
    relocate(f, NAME);
    await(f, !find(f, "a")->is_moving);
    remote_forget(worker);
    f->node->now_ms += 2 * AGAIN_MS;
    orders_tick(f->node);
    await(f, remote_heard(worker, "start") != NULL);
}

static bool has_slow_start(struct fixture *f, struct remote *worker)
{
    slow_starts_restart(f->node);
    slow_starts_tick(f->node);
    return strstr(
               ask(f, worker, "health_checker", "perform_health_check", "[]"),
               "sandboxes_starting") != NULL;
}

static void a_slow_start_is_a_note(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = given_starting(f);

    assert_false(has_slow_start(f, worker));
    find(f, "a")->worker->renewed_clock += 30000;
    assert_true(has_slow_start(f, worker));
    tell_started(worker, "a", last_epoch(worker));
    await(f, find(f, "a")->status == SANDBOX_RUNNING);
    assert_false(has_slow_start(f, worker));
}

/* The owner before saved it; the next one gets it with its order. */
static void the_next_owner_begins_with_the_state(void **state)
{
    struct fixture *f = *state;
    struct remote *one = fixture_worker(f, 0, NAME, "[]");
    struct remote *two = fixture_worker(f, 1, "v@127.0.0.1", "[]");
    struct remote *owner;
    uint32_t number =
        remote_ask(one, "quorate", "create_sandbox", "[\"a\", {m, f, []}]");
    struct remote *next;
    char expected[64];

    await(f, remote_heard(one, "start") != NULL ||
                 remote_heard(two, "start") != NULL);
    owner = remote_heard(one, "start") != NULL ? one : two;
    next = owner == one ? two : one;
    assert_has(remote_heard(owner, "start"), "state=>none");
    tell_started(owner, "a", last_epoch(owner));
    assert_has(fixture_await_answer(f, one, number), "{ok,");
    assert_has(ask(f, owner, "state_replicator", "replicate_state",
                   "[\"a\", %llu, saved]",
                   (unsigned long long)last_epoch(owner)),
               "{ok,");
    remote_tell(owner, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, remote_heard(next, "start") != NULL);
    /* It is the new owner's from then on. */
    (void)snprintf(expected, sizeof(expected), "state=>{{%llu,0},\".w.saved\"}",
                   (unsigned long long)last_epoch(next));
    assert_has(remote_heard(next, "start"), expected);
}

/* Big states would need more memory than there is. */
static void big_states_are_recovered_a_few_at_a_time(void **state)
{
    struct fixture *f = *state;
    struct remote *owner;
    struct remote *next;
    uint64_t most = 0;
    uint64_t until;
    char id[8];

    fixture_keep_leases(f);
    owner = fixture_worker(f, 0, NAME, "[]");
    for (uint32_t i = 0; i < STATES; i++) {
        (void)snprintf(id, sizeof(id), "s%u", i);
        (void)remote_ask(owner, "quorate", "create_sandbox",
                         "[\"%s\", {m, f, []}]", id);
        await(f, remote_count(owner, "start") == i + 1);
        tell_started(owner, id, last_epoch(owner));
        await(f, find(f, id)->status == SANDBOX_RUNNING);
    }
    next = fixture_worker(f, 1, "v@127.0.0.1", "[]");
    f->node->workers->seal_size = SEALS_BYTES;
    remote_tell(owner, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    until = fixture_patience();
    while (remote_count(next, "start") < STATES) {
        assert_true(loop_clock_us() < until);
        fixture_turn(f);
        assert_in_range(f->node->workers->seal_count, 0, SEALS_MIN);
        most = most > f->node->workers->seal_count
                   ? most
                   : f->node->workers->seal_count;
        /* Their real size is 0. */
        f->node->workers->seal_size = SEALS_BYTES;
    }
    assert_int_equal(most, SEALS_MIN);
    assert_int_equal(f->node->workers->seal_count, 0);
}

/* --- What it runs --------------------------------------------------------- */

/* It may have been started by the word of another member. */
static void what_is_missing_in_the_list_is_asked_for(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    uint64_t epoch;

    (void)worker_create(f, worker, "a", "#{}");
    epoch = last_epoch(worker);
    worker_attach(worker, WORKER_RUN, 2000, "[]", "");
    await(f, remote_heard(worker, "confirm") != NULL);
    assert_int_equal(number_of(remote_heard(worker, "confirm"), "epoch"),
                     epoch);
    tell_started(worker, "a", epoch);
    await(f, list_is_empty(&f->node->workers->orders));
    assert_int_equal(find(f, "a")->status, SANDBOX_RUNNING);
    assert_int_equal(remote_count(worker, "start"), 1);
}

static void many_restarts_are_ordered_and_reported_in_bulk(void **state)
{
    enum { LOST = 150 }; /* more than a batch */
    struct fixture *f = *state;
    struct remote *owner;
    struct remote *next;
    uint64_t unknown;

    fixture_keep_leases(f);
    owner = fixture_worker(f, 0, NAME, "[]");
    for (uint32_t i = 0; i < LOST; i++) {
        char id[8];

        (void)snprintf(id, sizeof(id), "s%u", i);
        (void)remote_ask(owner, "quorate", "create_sandbox",
                         "[\"%s\", {m, f, []}]", id);
        await(f, remote_count(owner, "start") > i);
        tell_started(owner, id, last_epoch(owner));
        await(f, find(f, id)->status == SANDBOX_RUNNING);
    }
    assert_null(strstr(remote_heard(owner, "start"), "bulk"));
    remote_tell(owner, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, f->node->machine.registry.unplaced_count == LOST);
    /* One batch, and then the leader searches no more. */
    f->node->scheduling->due_ms = UINT64_MAX;
    next = fixture_worker(f, 1, "v@127.0.0.1", "[]");
    f->node->scheduling->due_ms = 0;
    await(f, f->node->scheduling->places_in_flight > 0);
    f->node->scheduling->due_ms = UINT64_MAX;
    await(f, remote_heard(next, "start") != NULL);
    assert_has(remote_heard(next, "start"), "bulk=>true");

    unknown = f->node->counters.unknown_messages;
    remote_tell(next, "quorate", "all_started", "ok");
    remote_tell(next, "quorate", "all_started", "\"ab\"");
    remote_tell(next, "quorate", "all_started",
                "[{\"s0\", %llu, @}, wrong, {\"s1\", %llu, @}]",
                (unsigned long long)find(f, "s0")->epoch,
                (unsigned long long)find(f, "s1")->epoch);
    await(f, find(f, "s1")->status == SANDBOX_RUNNING);
    assert_int_equal(find(f, "s0")->status, SANDBOX_RUNNING);
    assert_int_equal(f->node->counters.unknown_messages, unknown + 3);
}

/* The log gets the start, and loses the end that was reported right after. */
static void a_lost_end_is_asked_for_again(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");

    (void)remote_ask(worker, "quorate", "create_sandbox",
                     "[\"a\", {m, f, []}]");
    await(f, remote_count(worker, "start") == 1);
    assert_null(strstr(remote_heard(worker, "start"), "may_sleep"));
    tell_started(worker, "a", last_epoch(worker));
    orders_await_report(f->node, find(f, "a"));
    await(f, find(f, "a")->status == SANDBOX_RUNNING);
    f->node->now_ms += AGAIN_MS;
    orders_tick(f->node);
    await(f, remote_heard(worker, "confirm") != NULL);
    remote_tell(worker, "quorate", "asleep",
                "[wrong, {\"a\", %llu, {shutdown, {asleep, unknown}}}]",
                (unsigned long long)last_epoch(worker));
    await(f, find(f, "a")->status == SANDBOX_SLEEPING);
}

static void what_it_does_not_own_it_is_to_end(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[{\"stray\", 1, @}]");

    await(f, remote_heard(worker, "stop") != NULL);
    assert_has(remote_heard(worker, "stop"),
               "#{id=>\"stray\",mode=>none,epoch=>1,reason=>not_owner,"
               "owner_epoch=>none,cluster=>");
}

static void a_long_list_takes_more_than_a_turn(void **state)
{
    static char running[MANY * ROW_SIZE];
    struct fixture *f = *state;
    struct remote *worker = fixture_connect(f, 0, NAME, 0);
    size_t size = 0;

    fixture_keep_leases(f);
    running[size++] = '[';
    for (int i = 0; i < MANY; i++) {
        size += (size_t)snprintf(running + size, sizeof(running) - size,
                                 "{\"s%04d\",1,@},", i);
    }
    running[size++] = ']';
    running[size] = '\0';
    worker_attach(worker, WORKER_RUN, 1000, running, "");
    await(f, !list_is_empty(&f->node->workers->reconciling));
    assert_true(remote_count(worker, "stop") < MANY);
    await(f, list_is_empty(&f->node->workers->reconciling));
    await(f, remote_count(worker, "stop") == MANY);
    /* Its lease may end in the middle of it. */
    worker_attach(worker, WORKER_RUN, 2000, running, "");
    await(f, !list_is_empty(&f->node->workers->reconciling));
    remote_tell(worker, "quorate", "detach", "#{incarnation => \"%s\"}",
                WORKER_RUN);
    await(f, remote_heard(worker, "lease_lost") != NULL);
    assert_true(list_is_empty(&f->node->workers->reconciling));
}

/* --- Available sandboxes that continued -------------------------------------
 */

/* Its lease has run out, and it is back. */
static void lose_lease(struct fixture *f, struct remote *worker)
{
    f->node->now_ms += f->members[0].settings.ttl_leader_ms;
    controller_turn(f->node);
    await(f, remote_heard(worker, "lease_lost") != NULL);
}

static void come_back(struct remote *worker, uint64_t epoch)
{
    char running[64];

    (void)snprintf(running, sizeof(running), "[{\"a\", %llu, @}]",
                   (unsigned long long)epoch);
    worker_attach(worker, OTHER_RUN, 9000, running, "");
}

static void what_went_on_goes_on(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    char expected[32];
    uint64_t epoch;

    (void)worker_create(f, worker, "a", "#{mode => available}");
    epoch = last_epoch(worker);
    lose_lease(f, worker);
    come_back(worker, epoch);
    await(f, remote_count(worker, "start") == 2);
    (void)snprintf(expected, sizeof(expected), "prior=>%llu",
                   (unsigned long long)epoch);
    assert_has(remote_heard(worker, "start"), expected);
    assert_true(last_epoch(worker) > epoch);
    assert_null(remote_heard(worker, "stop"));
    assert_true(list_is_empty(&f->node->workers->readoptions));
}

static void what_another_one_has_got_is_a_duplicate(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    struct remote *other;
    uint64_t epoch;

    (void)worker_create(f, worker, "a", "#{mode => available}");
    epoch = last_epoch(worker);
    lose_lease(f, worker);
    other = fixture_worker(f, 1, "v@127.0.0.1", "[]");
    await(f, remote_heard(other, "start") != NULL);
    come_back(worker, epoch);
    await(f, remote_heard(worker, "stop") != NULL);
    assert_has(remote_heard(worker, "stop"), "reason=>not_owner");
    assert_int_equal(number_of(remote_heard(worker, "stop"), "owner_epoch"),
                     last_epoch(other));
}

/* Nobody may continue with a strong one. */
static void a_strong_one_begins_anew(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, NAME, "[]");
    uint64_t epoch;

    (void)worker_create(f, worker, "a", "#{}");
    epoch = last_epoch(worker);
    lose_lease(f, worker);
    come_back(worker, epoch);
    await(f, remote_heard(worker, "stop") != NULL);
    await(f, remote_count(worker, "start") == 2);
    assert_has(remote_heard(worker, "start"), "prior=>none");
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(an_order_comes_again_until_it_is_done),
        TEST(a_start_is_repeated_after_a_move_away_and_back),
        TEST(a_slow_start_is_a_note),
        TEST(the_next_owner_begins_with_the_state),
        TEST(big_states_are_recovered_a_few_at_a_time),
        TEST(what_is_missing_in_the_list_is_asked_for),
        TEST(many_restarts_are_ordered_and_reported_in_bulk),
        TEST(a_lost_end_is_asked_for_again),
        TEST(what_it_does_not_own_it_is_to_end),
        TEST(a_long_list_takes_more_than_a_turn),
        TEST(what_went_on_goes_on),
        TEST(what_another_one_has_got_is_a_duplicate),
        TEST(a_strong_one_begins_anew),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
