/* SPDX-License-Identifier: Apache-2.0
 * When a seal that finds no state reports a loss. The leader may seal a lock
 * again while its holder still writes. */
#include "base/err.h"
#include "node/locks/internal.h"
#include "unit/node/fixture.h"

static bool is_done;
static int seal_rv;

static void note_result(struct node *node, uint64_t user, struct lock *lock,
                        const struct state_completion *done)
{
    (void)node;
    (void)user;
    (void)lock;
    is_done = true;
    seal_rv = done->rv;
}

static struct lock *find(const struct fixture *f)
{
    return registry_lock(&f->node->machine.registry, bytes_of_string("a"));
}

static void acquire(struct fixture *f)
{
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);

    assert_has(ask(f, caller, "quorum_manager", "acquire_lock",
                   "[\"a\", #{ttl => 60000}]"),
               "{ok,");
}

static void begin_seal(struct fixture *f)
{
    is_done = false;
    assert_ok(sealing_start(f->node, find(f), f->node->now_ms + 60000,
                            note_result, 0));
}

/* As SAVED does it. */
static void note_a_write(const struct fixture *f)
{
    find(f)->sandbox->has_state = true;
}

static void a_state_from_before_the_seal_is_missed(void **state)
{
    struct fixture *f = *state;

    acquire(f);
    note_a_write(f);
    begin_seal(f);
    await(f, is_done);
    assert_int_equal(seal_rv, ERR_STATE_LOST);
    await(f, find(f) == NULL);
}

/* The replicas have answered the seal before they got that write. */
static void a_first_write_during_the_seal_is_no_loss(void **state)
{
    struct fixture *f = *state;

    acquire(f);
    begin_seal(f);
    note_a_write(f);
    await(f, is_done);
    assert_ok(seal_rv);
}

/* Commands of one turn share an entry, and so an epoch, which this returns. */
static unsigned long long lock_and_stop(struct fixture *f,
                                        const struct command *stop)
{
    /* These are the last entries that a new cluster writes by itself. */
    await(f, f->node->machine.version == COMMAND_VERSION_MAX &&
                 f->node->machine.directory.count == 1 &&
                 sessions_of(&f->node->machine.sessions, f->node->self->id) !=
                     NULL);
    consensus_submit(f->node, &(struct command){
                                  .type = COMMAND_LOCK,
                                  .id = bytes_of_string("a"),
                                  .lock = {.is_acquisition = 1,
                                           .ttl_ms = 60000,
                                           .holder = bytes_of_string("w\001c")},
                                  .replica_count = 1,
                                  .replicas = {f->node->self->id}});
    consensus_submit(f->node, stop);
    await(f, !mode_may_place(&f->node->machine));
    assert_int_equal(find(f)->sandbox->epoch, consensus_applied_epoch(f->node));
    return find(f)->sandbox->epoch;
}

static void assert_fenced(struct fixture *f, struct remote *caller,
                          unsigned long long epoch)
{
    assert_has(ask(f, caller, "state_replicator", "replicate_state",
                   "[\"a\", %llu, late, #{seq => 1}]", epoch),
               "{error,{stale_epoch,");
}

static void a_final_backup_fences_a_lock_of_its_own_entry(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    unsigned long long epoch = lock_and_stop(
        f, &(struct command){.type = COMMAND_BACKUP_STOP, .backup.run = 1});

    assert_has(ask(f, caller, "backup_manager", "export",
                   "[#{id => \"a\", birth => %llu, seal => true}]", epoch),
               "{ok,");
    assert_fenced(f, caller, epoch);
}

static void a_merge_fences_a_lock_of_its_own_entry(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);
    unsigned long long epoch = lock_and_stop(
        f, &(struct command){.type = COMMAND_SUSPEND,
                             .merge = {.cluster = 7, .attempt = 1}});

    assert_has(ask(f, caller, "cluster_merger", "take", "[\"a\"]"), "{ok,");
    assert_fenced(f, caller, epoch);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_state_from_before_the_seal_is_missed),
        TEST(a_first_write_during_the_seal_is_no_loss),
        TEST(a_final_backup_fences_a_lock_of_its_own_entry),
        TEST(a_merge_fences_a_lock_of_its_own_entry),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
