/* SPDX-License-Identifier: Apache-2.0
 * node/releases/moves.c: how long a move counts for `max_parallel`. */
#include "node/releases/internal.h"
#include "registry/relocations.h"
#include "unit/node/fixture.h"

enum { MINUTE_MS = 60000 };

static struct rollout rollout;

/* Returns how many moves count after this time. The deployment is paused, so
 * that it begins no further move. */
static uint32_t count_after(struct node *node, uint64_t ms,
                            enum deployment_phase phase)
{
    const struct deployment deployment = {.phase = phase, .is_paused = true};

    node->now_ms += ms;
    moves_turn(node, &rollout, &deployment);
    return rollout.moves.count;
}

static void take_slot(const struct node *node, const struct sandbox *sandbox)
{
    rollout.moves.count = 1;
    rollout.moves.slots[0].until_ms = node->now_ms + 1;
    id_buf_set(&rollout.moves.slots[0].id, sandbox->id);
}

static void a_move_counts_while_its_server_waits(void **state)
{
    struct fixture *f = *state;
    struct node *node = f->node;
    struct registry *registry = &node->machine.registry;
    struct sandbox *sandbox;
    uint64_t now_ms;

    fixture_keep_leases(f);
    (void)worker_create(f, fixture_worker(f, 0, "a@127.0.0.1", "[]"), "s",
                        "#{}");
    sandbox = registry_sandbox(registry, bytes_of_string("s"));
    assert_non_null(sandbox);
    assert_int_equal(sandbox->status, SANDBOX_RUNNING);
    assert_ok(registry_relocate(registry, sandbox, NULL));
    now_ms = node->now_ms;

    take_slot(node, sandbox);
    assert_int_equal(count_after(node, MINUTE_MS, DEPLOYMENT_OPEN), 1);
    assert_int_equal(count_after(node, MINUTE_MS, DEPLOYMENT_OPEN), 1);
    /* Not in a rollback. */
    assert_int_equal(count_after(node, MINUTE_MS, DEPLOYMENT_REVERTED), 0);

    /* The time for its start begins when it has left. */
    take_slot(node, sandbox);
    assert_int_equal(count_after(node, MINUTE_MS, DEPLOYMENT_OPEN), 1);
    registry_end_relocation(registry, sandbox);
    sandbox->status = SANDBOX_STARTING;
    assert_int_equal(count_after(node, 1000, DEPLOYMENT_OPEN), 1);
    assert_int_equal(count_after(node, MINUTE_MS, DEPLOYMENT_OPEN), 0);
    sandbox->status = SANDBOX_RUNNING;
    node->now_ms = now_ms;
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_move_counts_while_its_server_waits,
                                        fixture_alone, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
