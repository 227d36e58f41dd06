/* SPDX-License-Identifier: Apache-2.0 */
#include "base/err.h"
#include "etf/term.h"
#include "machine.h"
#include "registry/lock_deadlines.h"
#include "registry/lost_states.h"

#include <stdio.h>

static int set_up(void **state)
{
    int rv = set_up_version_3(state);
    struct fixture *f = *state;

    for (uint32_t version = COMMAND_VERSION_4; version <= COMMAND_VERSION_8;
         version++) {
        assert_ok(apply(f, (struct command){.type = COMMAND_RAISE,
                                            .cluster.version = version}));
    }
    buf_clear(&f->trace);
    return rv;
}

static struct command write_of(const char *id)
{
    return (struct command){.type = COMMAND_LOCK,
                            .id = text(id),
                            .lock.ttl_ms = LOCK_TTL_MS_MIN,
                            .replica_count = 1,
                            .replicas = {9}};
}

static struct command acquire_of(const char *id)
{
    struct command command = write_of(id);

    command.lock.is_acquisition = 1;
    command.lock.ttl_ms = LOCK_TTL_MS_DEFAULT;
    command.lock.holder = text("w\3ann");
    return command;
}

static struct command unlock_of(const char *id, uint64_t epoch)
{
    return (struct command){
        .type = COMMAND_UNLOCK, .id = text(id), .epoch = epoch};
}

static struct command named(enum command_type type, const char *id,
                            uint64_t epoch)
{
    return (struct command){.type = type, .id = text(id), .epoch = epoch};
}

static uint64_t given_locked(struct fixture *f, const char *id)
{
    assert_ok(apply(f, acquire_of(id)));
    return f->result.epoch;
}

/* --- The log -------------------------------------------------------------- */

static void each_lock_has_a_new_epoch(void **state)
{
    struct fixture *f = *state;
    uint64_t first = given_locked(f, "s");
    uint64_t second;

    assert_err(apply(f, acquire_of("s")), ERR_IN_USE);
    assert_ok(apply(f, unlock_of("s", first)));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_SLEEPING);
    second = given_locked(f, "s");
    assert_true(second > first);
    assert_int_equal(sandbox_of(f, "s")->created_epoch, first);
    assert_ok(apply(f, unlock_of("s", first)));
    assert_int_equal(sandbox_of(f, "s")->status, SANDBOX_LOCKED);
    assert_events(f, "locked s\nunlocked s\nlocked s\n");
}

static void an_entry_grants_its_epoch_once(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_locked(f, "s");

    assert_ok(apply_same_entry(f, unlock_of("s", epoch)));
    assert_err(apply_same_entry(f, acquire_of("s")), ERR_BUSY);
    assert_ok(apply_same_entry(f, stop_of("s")));
    assert_err(apply_same_entry(f, acquire_of("s")), ERR_BUSY);
    assert_ok(apply(f, acquire_of("s")));
}

static void an_owners_state_needs_its_epoch(void **state)
{
    struct fixture *f = *state;

    (void)given_running(f, "room", "a", given_worker(f, "a"));
    assert_err(apply(f, write_of("room")), ERR_FORBIDDEN);
    assert_err(apply(f, acquire_of("room")), ERR_EXISTS);
    assert_ok(apply(f, write_of("s")));
    assert_ok(apply(f, unlock_of("s", f->index)));
    assert_ok(apply(f, write_of("s")));
    assert_ok(apply(f, unlock_of("s", f->index)));
    assert_ok(apply(f, unlock_of("s", given_locked(f, "s"))));
    assert_err(apply(f, write_of("s")), ERR_FORBIDDEN);
}

static void no_worker_gets_the_record(void **state)
{
    struct fixture *f = *state;
    uint64_t a = given_worker(f, "a");
    uint64_t epoch = given_locked(f, "s");

    assert_err(apply(f, stop_of("s")), ERR_IN_USE);
    for (int is_unlocked = 0; is_unlocked <= 1; is_unlocked++) {
        assert_err(apply(f, claim_of("s", "a", a)), ERR_NOT_A_SANDBOX);
        assert_err(apply(f, place_of("s", epoch, "a", a)), ERR_NOT_A_SANDBOX);
        assert_err(apply(f, named(COMMAND_WAKE, "s", 0)), ERR_NOT_A_SANDBOX);
        assert_err(apply(f, started_of("s", epoch, "pid")), ERR_STALE_EPOCH);
        assert_ok(apply(f, named(COMMAND_RETRY, "s", 0)));
        assert_int_equal(f->machine.registry.unplaced_count, 0);
        assert_ok(apply(f, unlock_of("s", epoch)));
    }
    assert_ok(apply(f, stop_of("s")));
    assert_ok(apply(f, claim_of("s", "a", a)));
}

static void a_lost_state_waits_for_a_retry(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_locked(f, "s");
    struct command lost = unlock_of("s", epoch);

    assert_ok(apply(f, named(COMMAND_SAVED, "s", epoch)));
    assert_true(sandbox_of(f, "s")->has_state);
    lost.lock.is_lost = 1;
    assert_ok(apply(f, lost));
    assert_true(lost_state_is_recorded(sandbox_of(f, "s")));
    assert_err(apply(f, acquire_of("s")), ERR_STATE_LOST);
    assert_err(apply(f, named(COMMAND_SAVED, "s", epoch)), ERR_STALE_EPOCH);
    assert_ok(apply(f, named(COMMAND_RETRY, "s", 0)));
    assert_ok(apply(f, acquire_of("s")));
    assert_false(sandbox_of(f, "s")->has_state);
}

static void snapshots_have_locks(void **state)
{
    struct fixture *f = *state;
    uint64_t epoch = given_locked(f, "held");
    const struct lock *lock;

    assert_ok(apply(f, unlock_of("free", given_locked(f, "free"))));
    through_a_snapshot(f, trace_event);
    lock = registry_lock_at(&f->machine.registry, text("held"), epoch);
    assert_non_null(lock);
    assert_int_equal(lock->ttl_ms, LOCK_TTL_MS_DEFAULT);
    assert_true(term_is(lock_option_of(lock->sandbox->options).holder, "ann"));
    assert_err(apply(f, write_of("free")), ERR_FORBIDDEN);
    assert_ok(apply(f, acquire_of("free")));
}

static void held_locks_are_limited(void **state)
{
    struct fixture *f = *state;
    char id[16];

    f->machine.event_cb = NULL;
    f->index++;
    for (unsigned i = 0; i < LOCKS_HELD_MAX; i++) {
        struct command command;

        (void)snprintf(id, sizeof(id), "%u", i);
        command = acquire_of(id);
        assert_ok(command_apply(&f->machine, f->index, &command, &f->result));
        assert_ok(f->result.rv);
    }
    assert_err(apply(f, acquire_of("s")), ERR_LIMIT);
    assert_null(sandbox_of(f, "s"));
    assert_ok(apply(f, unlock_of("0", sandbox_of(f, "0")->epoch)));
    assert_ok(apply(f, acquire_of("s")));
}

static void a_holder_must_be_a_term(void **state)
{
    struct fixture *f = *state;
    struct command command = acquire_of("s");

    command.lock.holder = text("w\7ann");
    assert_err(apply(f, command), ERR_BADARG);
    assert_null(sandbox_of(f, "s"));
}

/* --- Deadlines ------------------------------------------------------------ */

static bool has_expired(struct fixture *f,
                        const struct lock_deadlines *deadlines, uint64_t now_ms)
{
    struct lock *expired = NULL;

    return lock_deadlines_check(deadlines, &f->machine.registry, now_ms,
                                now_ms + 1, &expired) &&
           expired != NULL;
}

static void a_renewal_counts_only_before_the_deadline(void **state)
{
    struct fixture *f = *state;
    struct lock_deadlines deadlines = {0};
    struct lock *lock =
        registry_lock_at(&f->machine.registry, text("s"), given_locked(f, "s"));

    lock_deadlines_lead(&deadlines, 1, 100);
    assert_false(has_expired(f, &deadlines, 1000));
    assert_true(lock_deadlines_renew(&deadlines, lock, 11299));
    assert_false(has_expired(f, &deadlines, 21598));
    assert_false(lock_deadlines_renew(&deadlines, lock, 21599));
    assert_true(has_expired(f, &deadlines, 21599));
    assert_true(has_expired(f, &deadlines, 21600));
}

static void only_a_new_term_restarts_the_deadline(void **state)
{
    struct fixture *f = *state;
    struct lock_deadlines deadlines = {0};

    (void)given_locked(f, "s");
    lock_deadlines_lead(&deadlines, 1, 100);
    assert_false(has_expired(f, &deadlines, 100));
    lock_deadlines_lead(&deadlines, 1, 20000);
    assert_true(has_expired(f, &deadlines, 20000));
    lock_deadlines_lead(&deadlines, 3, 30000);
    assert_false(has_expired(f, &deadlines, 40299));
    assert_true(has_expired(f, &deadlines, 40300));
}

#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, set_up, tear_down_machine)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(each_lock_has_a_new_epoch),
        TEST(an_entry_grants_its_epoch_once),
        TEST(an_owners_state_needs_its_epoch),
        TEST(no_worker_gets_the_record),
        TEST(a_lost_state_waits_for_a_retry),
        TEST(snapshots_have_locks),
        TEST(held_locks_are_limited),
        TEST(a_holder_must_be_a_term),
        TEST(a_renewal_counts_only_before_the_deadline),
        TEST(only_a_new_term_restarts_the_deadline),
    };

    return cmocka_run_group_tests_name("command_locks", tests, NULL, NULL);
}
