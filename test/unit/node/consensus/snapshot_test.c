/* SPDX-License-Identifier: Apache-2.0
 * A snapshot in place of the state: at a start, and at a member that lacks what
 * was cut from the log. */
#include "node/consensus/internal.h"
#include "node/workers/agents.h"
#include "raft/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

enum {
    PAYLOAD = 60 * 1024, /* bytes of a specification: the log grows quickly */
    SANDBOXES = 12,
    LAST = FIXTURE_MEMBERS - 1,
};

/* A sandbox whose record is long. */
static void create_long(struct fixture *f, struct remote *worker, int number)
{
    static char payload[PAYLOAD + 1];
    uint32_t started = remote_count(worker, "start");
    uint32_t call;

    memset(payload, 'p', PAYLOAD);
    call = remote_ask(worker, "quorate", "create_sandbox",
                      "[\"s%d\", {m, f, [\"%s\"]}]", number, payload);
    await(f, remote_count(worker, "start") > started);
    remote_tell(
        worker, "quorate", "started", "{\"s%d\", %llu, @}", number,
        (unsigned long long)number_of(remote_heard(worker, "start"), "epoch"));
    assert_has(fixture_await_answer(f, worker, call), "{ok,");
}

static void take(struct fixture *f, size_t member)
{
    struct node *node = f->members[member].node;
    uint64_t taken = consensus_snapshots(node)->taken_count;

    node->consensus->snapshot.is_wanted = true;
    await(f, consensus_snapshots(node)->taken_count > taken);
}

static void a_start_goes_on_behind_it(void **state)
{
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    uint64_t index;

    create_long(f, worker, 0);
    take(f, 0);
    index = consensus_snapshots(f->node)->last_index;
    create_long(f, worker, 1);
    fixture_stop(f, 0);
    fixture_start(f, 0);
    assert_int_equal(consensus_restored_index(f->node), index);
    assert_int_equal(f->node->machine.registry.sandboxes.count, 1);
    await(f, f->node->is_ready);
    assert_int_equal(f->node->machine.registry.sandboxes.count, 2);
}

/* The entry is too long to stay behind the snapshot, and no other follows. */
static void a_leader_goes_on_without_its_last_entry(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 0, "c@127.0.0.1", 0);

    await(f, f->node->machine.version == COMMAND_VERSION_MAX);
    f->node->consensus->raft->config.trailing_size = 1;
    assert_has(ask(f, caller, "quorum_manager", "acquire_lock",
                   "[\"a\", #{ttl => 60000}]"),
               "{ok,");
    take(f, 0);
    await(f, raft_first_index(f->node->consensus->raft) >
                 f->node->machine.applied_index);
    assert_has(ask(f, caller, "quorum_manager", "acquire_lock", "[\"b\"]"),
               "{ok,");
}

static int start_three(void **state)
{
    int rv = fixture_three(state);

    fixture_keep_leases(*state);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_set(*state, i, "snapshot_log_size", "1MiB");
        fixture_start(*state, i);
    }
    return rv;
}

/* It stood still while the others continued, and cut their logs. Its workers
 * may have missed something, and are to attach again. */
static void who_lacks_what_was_cut_gets_all(void **state)
{
    struct fixture *f = *state;
    struct node *late = f->members[LAST].node;
    struct remote *agent;
    struct remote *worker;

    (void)fixture_leader(f);
    await(f, late->machine.version == COMMAND_VERSION_MAX);
    agent = fixture_connect(f, 0, "v@127.0.0.1", LAST);
    worker_attach(agent, WORKER_RUN, 1000, "[]", ", serves => none");
    await(f, remote_heard(agent, "attached") != NULL);
    f->members[LAST].stands_still = true;
    for (size_t i = 0; i < LAST; i++) {
        fixture_stop(f, i); /* else all is in its sockets when it continues */
    }
    for (size_t i = 0; i < LAST; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    worker = fixture_worker(f, 1, "w@127.0.0.1", "[]");
    for (int i = 0; i < SANDBOXES; i++) {
        create_long(f, worker, i);
    }
    take(f, 0);
    take(f, 1);
    assert_int_equal(late->machine.registry.sandboxes.count, 0);
    f->members[LAST].stands_still = false;
    await(f, late->machine.registry.sandboxes.count == SANDBOXES);
    assert_int_equal(consensus_snapshots(late)->installed_count, 1);
    await(f, agent->peer == NULL);
    await(f, late->machine.applied_index == f->node->machine.applied_index);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_start_goes_on_behind_it,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(a_leader_goes_on_without_its_last_entry,
                                        fixture_alone, fixture_close),
        cmocka_unit_test_setup_teardown(who_lacks_what_was_cut_gets_all,
                                        start_three, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
