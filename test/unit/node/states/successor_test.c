/* SPDX-License-Identifier: Apache-2.0
 * Which standbys copy the states. */
#include "base/numbers.h"
#include "node/consensus/consensus.h"
#include "node/states/sets/sets.h"
#include "unit/node/fixture.h"

enum { HAS_COPY = MEMBER_COPYING | MEMBER_HAS_COPY };

static struct member *add(struct node *node, const char *name, const char *zone)
{
    struct directory_entry entry;
    struct member *member;

    assert_ok(directory_entry_init(&entry, node->members.count + 1, 1,
                                   bytes_of_string(name), bytes_of(NULL, 0)));
    assert_ok(members_add(&node->members, &entry, &member));
    member->is_expected = member->is_up = true;
    location_set(&member->location, SPREAD_ZONE, bytes_of_string(zone));
    return member;
}

static bool is_chosen(const struct node *node, const struct member *member)
{
    const struct spread_set chosen = standbys_chosen(node);

    return u64_is_among(member->id, chosen.ids, chosen.count);
}

/* The fixture has too few members. So this gives a copy of the node a table of
 * five, and changes the membership between two turns. */
static void the_last_copy_stays_until_a_better_standby_has_one(void **state)
{
    struct fixture *f = *state;
    struct membership *now =
        (struct membership *)(uintptr_t)consensus_membership(f->node);
    const struct membership before = *now;
    static struct node node;
    struct member *old;
    struct member *better;

    node = *f->node;
    members_init(&node.members);
    *now = (struct membership){.voter_count = 3, .learner_count = 2};
    now->voters[0] = add(&node, "a@h", "a")->id;
    now->voters[1] = add(&node, "b@h", "b")->id;
    now->voters[2] = add(&node, "c@h", "c")->id;
    old = add(&node, "old@h", "");
    better = add(&node, "better@h", "d");
    now->learners[0] = old->id;
    now->learners[1] = better->id;
    assert_true(is_chosen(&node, better) && !is_chosen(&node, old));

    old->flags = HAS_COPY;
    better->flags = MEMBER_COPYING;
    assert_true(is_chosen(&node, better) && is_chosen(&node, old));

    better->flags = HAS_COPY;
    assert_true(is_chosen(&node, better) && !is_chosen(&node, old));
    *now = before;
    members_close(&node.members);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            the_last_copy_stays_until_a_better_standby_has_one, fixture_alone,
            fixture_close),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
