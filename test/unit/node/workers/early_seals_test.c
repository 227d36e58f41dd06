/* SPDX-License-Identifier: Apache-2.0
 * The seal of a wake begins before the grant is committed, and serves only the
 * owner for whom it is safe. The replica's promise shows which seal was last.
 */
#include "node/workers/internal.h"
#include "registry/tables.h"
#include "unit/node/fixture.h"

#include <stdio.h>

#define NAME "w@127.0.0.1"

struct task {
    struct states_task states;
    bool is_done;
    uint64_t promised;
};

static struct sandbox *find(const struct fixture *f)
{
    return registry_sandbox(&f->node->machine.registry, bytes_of_string("a"));
}

static uint64_t last_epoch(const struct fixture *f)
{
    return command_epoch(&f->node->machine, f->node->machine.applied_index);
}

static const char *save(struct fixture *f, struct remote *remote,
                        const char *state)
{
    return ask(f, remote, "state_replicator", "replicate_state",
               "[\"a\", %llu, %s]", (unsigned long long)find(f)->epoch, state);
}

/* "a" has saved a state, and sleeps. Returns its worker. */
static struct remote *given_sleeper(struct fixture *f)
{
    struct remote *worker;

    fixture_keep_leases(f);
    await(f, node_is_at_floor(f->node));
    worker = fixture_worker(f, 0, NAME, "[]");
    (void)worker_create(f, worker, "a", "#{checkpoint => #{}}");
    assert_has(save(f, worker, "saved"), "{ok,");
    assert_string_equal(ask(f, worker, "quorate", "sleep", "[\"a\"]"), "ok");
    remote_tell(worker, "quorate", "handed_over", "{\"a\", %llu, shutdown}",
                (unsigned long long)find(f)->epoch);
    await(f, find(f)->status == SANDBOX_SLEEPING);
    remote_forget(worker);
    return worker;
}

static void done(struct node *node, struct states_task *states,
                 const struct state_completion *completion)
{
    struct task *task = LIST_ENTRY(states, struct task, states);

    (void)node;
    assert_ok(completion->rv);
    task->is_done = true;
    task->promised = completion->record->promised;
}

/* Runs an operation on the state. Returns the promise that a read has found. */
static uint64_t run(struct fixture *f, struct state_request request)
{
    struct task task = {.states.done = done};

    states_address(&request, find(f)->id, registry_replica_set_of(find(f)));
    if (request.type == STATE_READ) {
        request.replica_set = STATE_REPLICA_SET_ANY;
    }
    request.deadline_ms = UINT64_MAX;
    request.user = (uint64_t)(uintptr_t)&task.states;
    assert_ok(states_start(f->node, &request));
    await(f, task.is_done);
    return task.promised;
}

static uint64_t read_promise(struct fixture *f)
{
    return run(
        f, (struct state_request){.type = STATE_READ, .only_version = true});
}

/* Adds a command about "a" and its worker to the next entry. */
static void propose(struct fixture *f, enum command_type type)
{
    const struct agent *agent = agents_find(f->node, bytes_of_string(NAME));
    const struct command command = {.type = type,
                                    .id = find(f)->id,
                                    .epoch = find(f)->epoch,
                                    .worker = agent->worker,
                                    .lease = agent->lease};

    assert_ok(consensus_propose(f->node, &command, NULL, NULL));
}

/* Appends that entry, which is not on the disk before the next turn. */
static void append_and_seal(struct fixture *f)
{
    (void)consensus_settle(f->node);
    early_seals_turn(f->node);
    assert_int_equal(f->node->workers->early_count, 1);
    assert_int_equal(find(f)->status, SANDBOX_SLEEPING);
}

static void assert_starts_with(struct fixture *f, struct remote *worker,
                               const char *state)
{
    char expected[64];

    await(f, remote_heard(worker, "start") != NULL);
    (void)snprintf(expected, sizeof(expected), "state=>{{%llu,0},\".w.%s\"}",
                   (unsigned long long)find(f)->epoch, state);
    assert_has(remote_heard(worker, "start"), expected);
    /* The order is not repeated, with another seal. */
    remote_tell(worker, "quorate", "started", "{\"a\", %llu, @}",
                (unsigned long long)find(f)->epoch);
    await(f, find(f)->status == SANDBOX_RUNNING);
    await(f, f->node->workers->seal_count == 0);
    assert_int_equal(f->node->workers->early_count, 0);
}

/* Also with a write that the last owner doesn't know of. */
static void a_wake_needs_no_seal_after_its_grant(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = given_sleeper(f);
    uint64_t slept = find(f)->epoch;

    assert_has(save(f, fixture_connect(f, 1, "c@127.0.0.1", 0), "later"),
               "{ok,");
    (void)remote_ask(worker, "quorate", "wake", "[\"a\"]");
    assert_starts_with(f, worker, "later");
    assert_in_range(read_promise(f), slept + 1, find(f)->epoch - 1);
    assert_has(save(f, worker, "next"), "{ok,");
}

/* The PLACE is refused, since no WAKE comes before it. */
static void a_seal_without_a_grant_fences_no_owner(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = given_sleeper(f);

    propose(f, COMMAND_PLACE);
    append_and_seal(f);
    await(f, f->node->workers->seal_count == 0);
    assert_int_equal(find(f)->status, SANDBOX_SLEEPING);
    assert_has(ask(f, worker, "state_replicator", "recover_state", "[\"a\"]"),
               "{ok,saved,");
    (void)remote_ask(worker, "quorate", "wake", "[\"a\"]");
    assert_starts_with(f, worker, "saved");
    assert_has(save(f, worker, "next"), "{ok,");
}

static void a_move_before_the_grant_needs_another_seal(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = given_sleeper(f);
    struct command move = {.type = COMMAND_MOVE, .id = find(f)->id};

    move.replica_set.created_epoch = find(f)->created_epoch;
    move.replicas[0] = f->node->self->id;
    move.replica_count = 1;
    assert_ok(consensus_propose(f->node, &move, NULL, NULL));
    propose(f, COMMAND_WAKE);
    propose(f, COMMAND_PLACE);
    append_and_seal(f);
    assert_starts_with(f, worker, "saved");
    assert_int_equal(read_promise(f), find(f)->epoch);
}

/* The higher promise reaches the replica first. */
static void a_refused_seal_is_followed_by_the_owners(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = given_sleeper(f);
    struct task higher = {.states.done = done};
    struct state_request seal = {.type = STATE_SEAL,
                                 .epoch = last_epoch(f) + 1,
                                 .may_keep = true,
                                 .deadline_ms = UINT64_MAX,
                                 .user = (uint64_t)(uintptr_t)&higher.states};

    states_address(&seal, find(f)->id, registry_replica_set_of(find(f)));
    assert_ok(states_start(f->node, &seal));
    propose(f, COMMAND_WAKE);
    propose(f, COMMAND_PLACE);
    append_and_seal(f);
    assert_starts_with(f, worker, "saved");
    assert_true(higher.is_done);
    assert_int_equal(read_promise(f), find(f)->epoch);
}

int main(void)
{
#define TEST(name) \
    cmocka_unit_test_setup_teardown(name, fixture_alone, fixture_close)
    const struct CMUnitTest tests[] = {
        TEST(a_wake_needs_no_seal_after_its_grant),
        TEST(a_seal_without_a_grant_fences_no_owner),
        TEST(a_move_before_the_grant_needs_another_seal),
        TEST(a_refused_seal_is_followed_by_the_owners),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
