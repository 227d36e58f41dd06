/* SPDX-License-Identifier: Apache-2.0
 * Who asked for another leader is told what became of it. */
#include "node/consensus/consensus.h"
#include "node/membership/internal.h"
#include "unit/node/fixture.h"

#include <string.h>

/* The successor did not win, and the leader of before leads again. */
static void a_transfer_ends_with_its_term(void **state)
{
    struct fixture *f = *state;
    const struct node *leader;
    struct remote *caller;
    size_t at = 0;
    size_t to;
    uint32_t number;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        fixture_start(f, i);
    }
    leader = fixture_leader(f);
    await(f, members_up(&leader->members) == FIXTURE_MEMBERS);
    while (f->members[at].node != leader) {
        at++;
    }
    to = (at + 1) % FIXTURE_MEMBERS;
    caller = fixture_connect(f, 0, "c@127.0.0.1", at);
    f->members[to].stands_still = true;
    number = remote_ask(caller, "quorum_manager", "transfer_leadership",
                        "['%s']", f->members[to].settings.name);
    await(f, leader->membership->transfer.request != 0);
    leader->membership->transfer.term--; /* as if it was elected again */
    fixture_turn(f);
    assert_int_equal(leader->membership->transfer.request, 0);
    assert_string_equal(fixture_await_answer(f, caller, number),
                        "{error,not_taken_over}");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_transfer_ends_with_its_term,
                                        fixture_three, fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
