/* SPDX-License-Identifier: Apache-2.0
 * How much time the recovery of a state gets. */
#include "node/workers/internal.h"
#include "unit/node/fixture.h"

#include <stdio.h>

enum { TIMEOUT_MS = 5000, TRIES_MAX = 64 };

/* Creates sandboxes until one has its only replica at another member. */
static struct sandbox *given_sandbox(struct fixture *f)
{
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    struct sandbox *sandbox;
    int count = 0;

    do {
        char id[16];

        assert_true(count < TRIES_MAX);
        (void)snprintf(id, sizeof(id), "s%d", count++);
        assert_has(worker_create(f, worker, id, "#{rf => 1}"), "{ok,");
        sandbox =
            registry_sandbox(&f->node->machine.registry, bytes_of_string(id));
        /* Its note is freed when this member learns that it runs. */
        await(f, sandbox->status == SANDBOX_RUNNING);
    } while (sandbox->replicas[0] == f->node->self->id);
    return sandbox;
}

/* Begins a recovery that gets no answer, and checks when it is given up. */
static void assert_gets(struct node *node, struct sandbox *sandbox, uint64_t ms)
{
    const struct sandbox_note *note = sandbox_note(sandbox);

    seals_add(node, sandbox);
    seals_turn(node);
    node->now_ms += ms - 1;
    states_turn(node);
    assert_int_equal(note->sealing_epoch, sandbox->epoch);
    node->now_ms += 1;
    states_turn(node);
    assert_int_equal(note->sealing_epoch, 0);
}

static void slow_replicas_get_more_time_and_lost_ones_none(void **state)
{
    struct fixture *f = *state;
    struct sandbox *sandbox;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    (void)fixture_leader(f);
    sandbox = given_sandbox(f);
    await(f, parts_are_hearing(f->node, sandbox->replicas[0]));
    assert_gets(f->node, sandbox, TIMEOUT_MS);
    assert_gets(f->node, sandbox, UINT64_C(2) * TIMEOUT_MS);
    fixture_stop(f,
                 sandbox->replicas[0] == f->members[1].node->self->id ? 1 : 2);
    await(f, links_member(f->node, sandbox->replicas[0]) == NULL);
    assert_gets(f->node, sandbox, UINT64_C(4) * TIMEOUT_MS);
    assert_gets(f->node, sandbox, TIMEOUT_MS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            slow_replicas_get_more_time_and_lost_ones_none, fixture_three,
            fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
