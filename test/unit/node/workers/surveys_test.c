/* SPDX-License-Identifier: Apache-2.0
 * A member's questions to its workers. */
#include "unit/node/fixture.h"

static struct remote *attach(struct fixture *f, uint64_t clock)
{
    struct remote *worker = fixture_connect(f, 0, "w@127.0.0.1", 0);

    worker_attach(worker, WORKER_RUN, clock, "[]", ", surveys => true");
    await(f, remote_heard(worker, "attached") != NULL);
    return worker;
}

static void a_question_is_repeated_on_a_new_link(void **state)
{
    struct fixture *f = *state;
    struct remote *caller = fixture_connect(f, 1, "c@127.0.0.1", 0);
    struct remote *worker = attach(f, 1000);

    (void)remote_ask(caller, "consistency_manager",
                     "resolve_registry_conflicts", "[#{timeout => 600000}]");
    await(f, remote_heard(worker, "ask") != NULL);
    fixture_disconnect(f, worker);
    worker = attach(f, 1100);
    await(f, remote_heard(worker, "ask") != NULL);
    assert_has(remote_heard(worker, "ask"), "compare");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_question_is_repeated_on_a_new_link,
                                        fixture_alone, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
