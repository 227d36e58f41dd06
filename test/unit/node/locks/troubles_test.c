/* SPDX-License-Identifier: Apache-2.0
 * Locks in a cluster that is new, or has a slow or full member. */
#include "base/mem.h"
#include "etf/term.h"
#include "node/consensus/internal.h"
#include "registry/tables.h"
#include "unit/node/locks/three.h"

#include <stdio.h>

/* --- New clusters --------------------------------------------------------- */

static void a_waiting_standby_gets_an_epoch_from_the_clock(void **state)
{
    struct fixture *f = *state;
    uint64_t first = (sys_wall_ms() / 1000 - 1) << 20;
    struct remote *caller;
    uint32_t number;

    fixture_start(f, 0);
    fixture_start(f, 1);
    caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    number = remote_ask(caller, "quorum_manager", "acquire_lock", "[\"x\"]");
    await(f, requests_count(f->members[0].node) == 1);
    fixture_start(f, 2);
    assert_true(epoch_in(fixture_await_answer(f, caller, number)) > first);
}

/* The cluster of its node's peers may have the lock. */
static void an_unjoined_member_denies_no_lock(void **state)
{
    static const char *const calls[][3] = {
        {"quorum_manager", "await_unlock", "[\"x\", 3]"},
        {"quorum_manager", "renew_lock", "[\"x\", 3]"},
        {"quorum_manager", "release_lock", "[\"x\", 3]"},
        {"state_replicator", "replicate_state", "[\"x\", 3, s, #{seq => 1}]"}};
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);

    f->node->awaits_peers = true;
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        assert_string_equal(
            ask(f, caller, calls[i][0], calls[i][1], "%s", calls[i][2]),
            "{error,no_quorum}");
    }
}

/* --- A full log ----------------------------------------------------------- */

static void a_full_follower_sends_its_standbys_away(void **state)
{
    const struct three t = three_start(*state);
    struct node *follower = three_member(&t, 1)->node;
    uint64_t epoch = epoch_in(ask(t.f, t.callers[1], "quorum_manager",
                                  "acquire_lock", "[\"x\", #{ttl => 60000}]"));
    uint32_t number =
        remote_ask(t.callers[1], "quorum_manager", "await_unlock",
                   "[\"x\", %" PRIu64 ", #{timeout => 5000}]", epoch);

    await(t.f, long_polls_count(follower) == 1);
    atomic_store(&follower->consensus->wal_is_full, true);
    assert_string_equal(fixture_await_answer(t.f, t.callers[1], number),
                        "{error,no_quorum}");
}

/* --- Slow seals ----------------------------------------------------------- */

/* Returns a held lock whose only replica is the first follower. */
static struct lock *lock_at_follower(const struct three *t, char id[8])
{
    uint64_t follower = three_member(t, 1)->node->self->id;

    for (unsigned i = 0;; i++) {
        struct lock *lock;

        (void)snprintf(id, 8, "x%u", i % 1000);
        (void)epoch_in(ask(t->f, t->callers[0], "quorum_manager",
                           "acquire_lock", "[\"%s\", #{rf => 1, ttl => 60000}]",
                           id));
        lock = registry_lock(&t->leader->machine.registry, bytes_of_string(id));
        if (lock->sandbox->replicas[0] == follower) {
            return lock;
        }
    }
}

static void a_lock_that_expires_in_its_seal_is_not_granted(void **state)
{
    const struct three t = three_start(*state);
    char id[8];
    const struct lock *earlier = lock_at_follower(&t, id);
    uint32_t number;

    three_release(&t, id, earlier->sandbox->epoch);
    three_member(&t, 1)->stands_still = true;
    number = remote_ask(t.callers[0], "quorum_manager", "acquire_lock",
                        "[\"%s\", #{ttl => 1000, timeout => 20000}]", id);
    await(t.f, registry_lock(&t.leader->machine.registry,
                             bytes_of_string(id)) != NULL);
    fixture_pass(t.f, 1150);
    three_member(&t, 1)->stands_still = false;
    assert_string_equal(fixture_await_answer(t.f, t.callers[0], number),
                        "{error,timeout}");
}

static bool is_written;

static void note_written(struct node *node, struct states_task *task,
                         const struct state_completion *done)
{
    (void)node;
    (void)task;
    assert_ok(done->rv);
    is_written = true;
}

static void save(const struct three *t, const struct lock *lock, size_t size)
{
    struct states_task task = {.done = note_written};
    uint8_t *value = mem_alloc(size);
    struct state_request write = {.type = STATE_WRITE,
                                  .has_task = true,
                                  .epoch = lock->sandbox->epoch,
                                  .seq = 1,
                                  .value = bytes_of(value, size),
                                  .deadline_ms = t->leader->now_ms + 60000,
                                  .user = (uintptr_t)&task};

    assert_non_null(value);
    states_address(&write, lock->sandbox->id,
                   registry_replica_set_of(lock->sandbox));
    is_written = false;
    assert_ok(states_start(t->leader, &write));
    await(t->f, is_written);
    mem_free(value);
}

/* The replica sends a window of the state in each of its rare turns, so the
 * seal takes longer than its first timeout. A new leader doesn't know of the
 * holder's seal. */
static void a_slow_seal_before_the_expiry_completes(void **state)
{
    const struct three t = three_start(*state);
    struct registry *registry = &t.leader->machine.registry;
    char id[8];
    struct lock *lock = lock_at_follower(&t, id);
    uint64_t began_ms;

    save(&t, lock, (size_t)1536 * 1024);
    lock->is_sealed = false;
    lock->ttl_ms = 1;
    lock_deadlines_check_at(registry, lock, 0);
    began_ms = loop_clock_ms();
    while (registry_lock(registry, bytes_of_string(id)) != NULL) {
        assert_true(loop_clock_ms() - began_ms < 30000);
        assert_true(lock->seal_timeouts == 0);
        three_member(&t, 1)->stands_still = loop_clock_ms() - began_ms < 6000;
        fixture_pass(t.f, 400);
        three_member(&t, 1)->stands_still = false;
        fixture_turn(t.f);
    }
    assert_true(loop_clock_ms() - began_ms > 5000);
}

/* --- Holders -------------------------------------------------------------- */

static void a_holder_that_is_a_string_reads_as_text(void **state)
{
    static const uint8_t wide[] = {108, 0, 0, 0, 1, 98, 0, 0, 0x20, 0xac, 106};
    static const uint8_t latin[] = {107, 0, 2, 'J', 0xf6};
    static const uint8_t numbers[] = {107, 0, 2, 1, 'a'};
    struct buf room;

    (void)state;
    assert_true(bytes_is(
        term_binary(lock_readable_holder(bytes_of(wide, sizeof(wide)), &room)),
        "\xe2\x82\xac"));
    buf_close(&room);
    assert_true(bytes_is(term_binary(lock_readable_holder(
                             bytes_of(latin, sizeof(latin)), &room)),
                         "J\xc3\xb6"));
    buf_close(&room);
    assert_ptr_equal(
        lock_readable_holder(bytes_of(numbers, sizeof(numbers)), &room).data,
        numbers);
    buf_close(&room);
}

int main(void)
{
#define TEST(name, set_up) \
    cmocka_unit_test_setup_teardown(name, set_up, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_waiting_standby_gets_an_epoch_from_the_clock, fixture_three),
        TEST(an_unjoined_member_denies_no_lock, fixture_alone),
        TEST(a_full_follower_sends_its_standbys_away, fixture_three),
        TEST(a_lock_that_expires_in_its_seal_is_not_granted, fixture_three),
        TEST(a_slow_seal_before_the_expiry_completes, fixture_three),
        cmocka_unit_test(a_holder_that_is_a_string_reads_as_text),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
