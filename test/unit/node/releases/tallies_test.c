/* SPDX-License-Identifier: Apache-2.0
 * node/releases/tallies.c: a count takes several turns, and misses nothing. */
#include "node/calls/requests.h"
#include "node/releases/internal.h"
#include "registry/tables.h"
#include "unit/node/fixture.h"

#include <stdio.h>
#include <string.h>

enum { COUNT = 5000 };

static struct census counted;
static size_t ids_size;

static void done(struct node *node, struct request *request,
                 const struct tally *tally)
{
    (void)node;
    (void)request;
    counted = tally->census;
    ids_size = tally->ids.size;
}

static struct sandbox *add_sandbox(struct node *node, unsigned number)
{
    /* #{app => shop} */
    static const uint8_t options[] = {116, 0,   0,   0, 1,   119, 3,   'a',
                                      'p', 'p', 119, 4, 's', 'h', 'o', 'p'};
    struct sandbox values = {.options = bytes_of(options, sizeof(options)),
                             .created_epoch = 1,
                             .epoch = 1};
    struct sandbox *sandbox;
    char id[16];

    (void)snprintf(id, sizeof(id), "s%05u", number);
    values.id = bytes_of_string(id);
    assert_ok(
        registry_add_unplaced(&node->machine.registry, &values, &sandbox));
    return sandbox;
}

static void counts_in_steps_while_sandboxes_come_and_go(void **state)
{
    const struct deployment deployment = {.app = "shop",
                                          .share = RELEASE_SHARE_ALL};
    struct fixture *f = *state;
    struct remote *worker = fixture_worker(f, 0, "w@127.0.0.1", "[]");
    struct registry *registry = &f->node->machine.registry;
    struct request *request = NULL;
    struct sandbox *last_counted;
    size_t position = 0;

    /* Any call that waits will do. */
    (void)remote_ask(worker, "quorate", "create_sandbox",
                     "[\"a\", {m, f, []}, #{}]");
    await(f, registry->sandboxes.count == 1);
    request = requests_next(f->node, &position);
    assert_non_null(request);
    for (unsigned i = 1; i <= COUNT; i++) {
        (void)add_sandbox(f->node, i);
    }
    tallies_begin(f->node, request, &deployment, 2, done);
    assert_int_equal(counted.total, 0);
    last_counted = registry_sandbox(registry, bytes_of_string("s01999"));
    registry_take_sandbox(registry, last_counted);
    registry_free_sandbox(last_counted);
    (void)add_sandbox(f->node, COUNT + 1);
    tallies_turn(f->node);
    assert_int_equal(counted.total, 0);
    tallies_turn(f->node);
    assert_int_equal(counted.total, COUNT + 1);
    assert_int_equal(counted.chosen, COUNT + 1);
    assert_int_equal(ids_size, 2 * (5 + 5 + strlen("s00001")));
    assert_int_equal(f->node->releases->tally_count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            counts_in_steps_while_sandboxes_come_and_go, fixture_alone,
            fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
