/* SPDX-License-Identifier: Apache-2.0
 * Which voters a cluster gets by itself: single cases, and what must hold
 * whatever the members do. */
#include "base/rng.h"
#include "cluster/voter_plan.h"
#include "lib/test.h"

#include <stdio.h>
#include <string.h>

enum { WELL_MS = 10, LOST_MS = 60, SEEDS = 300, STEPS = 300, NODES = 12 };
enum { SETTLE_MS = 3, PATIENCE_MS = 50 };

/* Members 1, 2, ...: the voters first, then the learners, then those that
 * wait. All are there, and have been for long. */
struct cluster {
    struct membership now;
    struct voter_plan_member members[NODES];
    struct voter_plan_input input;
};

static void given(struct cluster *c, uint32_t voters, uint32_t learners,
                  uint32_t waiting, uint32_t wanted)
{
    memset(c, 0, sizeof(*c));
    for (uint32_t i = 0; i < voters + learners + waiting; i++) {
        c->members[i] = (struct voter_plan_member){
            .id = i + 1, .is_heard = true, .since_ms = 1000, .has_log = true};
        if (i < voters) {
            c->now.voters[c->now.voter_count++] = i + 1;
        } else if (i < voters + learners) {
            c->now.learners[c->now.learner_count++] = i + 1;
        }
    }
    c->input = (struct voter_plan_input){
        .now = &c->now,
        .members = c->members,
        .count = voters + learners + waiting,
        .settings = {
            .voters = wanted, .replace_after_ms = LOST_MS, .well_ms = WELL_MS}};
}

static void silent(struct cluster *c, uint64_t id, uint32_t ms)
{
    c->members[id - 1].is_heard = false;
    c->members[id - 1].since_ms = ms;
}

/* "replace 3 4: 1 2 4 / 3": what is done, who loses and gains, and the voters
 * and learners of then. */
static void expect(const struct cluster *c, const char *text)
{
    static const char *const types[] = {"none",    "take in",  "grow",
                                        "replace", "leave",    "drop",
                                        "spread",  "make room"};
    struct voter_plan plan = voter_plan_next(&c->input);
    char got[200];
    int size = snprintf(got, sizeof(got), "%s", types[plan.type]);

    if (plan.type != VOTER_PLAN_NONE) {
        size += snprintf(got + size, sizeof(got) - (size_t)size,
                         " %d %d:", (int)plan.loses, (int)plan.gains);
        for (uint32_t i = 0; i < plan.target.voter_count; i++) {
            size += snprintf(got + size, sizeof(got) - (size_t)size, " %d",
                             (int)plan.target.voters[i]);
        }
        size += snprintf(got + size, sizeof(got) - (size_t)size, " /");
        for (uint32_t i = 0; i < plan.target.learner_count; i++) {
            size += snprintf(got + size, sizeof(got) - (size_t)size, " %d",
                             (int)plan.target.learners[i]);
        }
    }
    assert_string_equal(got, text);
}

static void one_grows_to_three_at_once_and_never_to_two(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 1, 0, 2, 3);
    expect(&c, "take in 0 2: 1 / 2");
    given(&c, 1, 1, 0, 3);
    expect(&c, "none");
    given(&c, 1, 2, 0, 3);
    c.members[2].since_ms = WELL_MS - 1;
    expect(&c, "none");
    c.members[2].since_ms = WELL_MS;
    expect(&c, "grow 0 3: 1 2 3 /");
    c.members[2].has_log = false;
    expect(&c, "none");
    given(&c, 1, 5, 0, 5);
    expect(&c, "grow 0 5: 1 2 3 4 5 / 6");
    given(&c, 1, 3, 0, 5);
    expect(&c, "grow 0 3: 1 2 3 / 4");
    given(&c, 2, 1, 0, 3); /* a person has made them two */
    expect(&c, "grow 0 3: 1 2 3 /");
    given(&c, 3, 2, 0, 3);
    expect(&c, "none");
}

static void with_takeovers_two_nodes_return_to_one_voter(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 0, 0, 3);
    c.input.leader = 2;
    c.input.may_shrink = true;
    silent(&c, 3, LOST_MS);
    expect(&c, "none"); /* it has crashed, and is missed */
    c.members[2].is_stopping = true;
    c.members[2].is_leaving = true;
    expect(&c, "leave 3 0: 2 / 1 3");
    silent(&c, 3, LOST_MS - 1);
    expect(&c, "none");
    silent(&c, 3, LOST_MS);
    c.members[2].keeps_size = true;
    expect(&c, "none");
    c.members[2].keeps_size = false;
    c.input.may_shrink = false;
    expect(&c, "none");
}

static void a_lost_voter_gets_a_successor(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 1, 0, 3);
    silent(&c, 3, LOST_MS - 1);
    expect(&c, "none");
    silent(&c, 3, LOST_MS);
    expect(&c, "replace 3 4: 1 2 4 / 3");
    c.members[3].has_log = false;
    expect(&c, "none");
    given(&c, 3, 1, 0, 3);
    silent(&c, 3, LOST_MS);
    c.input.settings.replace_after_ms = VOTER_PLAN_NEVER;
    expect(&c, "none");
}

static void a_lost_voter_without_a_successor_stays(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 0, 0, 3);
    silent(&c, 3, UINT32_MAX);
    expect(&c, "none");
    given(&c, 3, 0, 1, 3);
    silent(&c, 3, UINT32_MAX);
    expect(&c, "take in 0 4: 1 2 3 / 4");
}

static void a_minority_changes_nothing(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 3, 1, 5);
    silent(&c, 2, UINT32_MAX);
    silent(&c, 3, UINT32_MAX);
    expect(&c, "none");
    given(&c, 2, 3, 0, 3);
    silent(&c, 2, UINT32_MAX);
    expect(&c, "none");
}

static void who_leaves_gives_its_vote_away(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 1, 0, 3);
    c.members[0].is_leaving = true;
    c.members[3].since_ms = 0;
    expect(&c, "leave 1 4: 2 3 4 / 1");
    /* Nobody can take it, but the other two are there. */
    given(&c, 3, 0, 0, 3);
    c.members[0].is_leaving = true;
    expect(&c, "none");
    assert_true(voter_plan_may_end(&c.input, 1));
    /* The last two become one. */
    silent(&c, 3, 1);
    assert_false(voter_plan_may_end(&c.input, 1));
    expect(&c, "leave 1 0: 2 / 1 3");
    given(&c, 5, 0, 0, 3);
    c.members[0].is_leaving = true;
    silent(&c, 3, 1);
    expect(&c, "leave 1 0: 2 4 5 / 1 3");
    given(&c, 1, 0, 0, 3);
    c.members[0].is_leaving = true;
    expect(&c, "none");
    assert_true(voter_plan_may_end(&c.input, 1));
}

static void leaves(struct cluster *c, uint64_t id, uint32_t ms)
{
    c->members[id - 1].is_stopping = true;
    c->members[id - 1].is_leaving = true;
    c->members[id - 1].may_return = true;
    c->members[id - 1].stopping_ms = ms;
    c->input.settings.settle_ms = SETTLE_MS;
    c->input.settings.patience_ms = PATIENCE_MS;
}

static void leavers_are_seen_together(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 3, 0, 3);
    for (uint64_t id = 1; id <= 3; id++) {
        leaves(&c, id, SETTLE_MS - 1);
    }
    expect(&c, "none");
    assert_false(voter_plan_may_end(&c.input, 2));
    leaves(&c, 1, SETTLE_MS);
    expect(&c, "leave 3 6: 4 5 6 / 1 2 3");
    /* The standbys are stopping too, so nobody waits. */
    for (uint64_t id = 4; id <= 6; id++) {
        c.members[id - 1].is_stopping = true;
    }
    expect(&c, "none");
    assert_true(voter_plan_may_end(&c.input, 2));
}

static void by_default_voters_become_fewer_only_for_the_majority(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 5, 0, 0, 5);
    leaves(&c, 1, SETTLE_MS);
    silent(&c, 3, 2);
    expect(&c, "none");
    assert_true(voter_plan_may_end(&c.input, 1));
    silent(&c, 4, 1);
    expect(&c, "leave 1 0: 2 4 5 / 1 3");
    /* Leavers don't count on each other. */
    given(&c, 3, 0, 0, 3);
    leaves(&c, 1, SETTLE_MS);
    leaves(&c, 2, 0);
    assert_false(voter_plan_may_end(&c.input, 2));
    expect(&c, "leave 1 0: 3 / 1 2");
}

static void keep_size_gives_a_vote_only_to_a_successor(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 0, 0, 3);
    silent(&c, 3, 1);
    leaves(&c, 1, SETTLE_MS);
    c.members[0].keeps_size = true;
    expect(&c, "none");
    assert_true(voter_plan_may_end(&c.input, 1));

    given(&c, 3, 1, 0, 3);
    silent(&c, 3, 1);
    leaves(&c, 1, SETTLE_MS);
    c.members[0].keeps_size = true;
    assert_false(voter_plan_may_end(&c.input, 1));
    expect(&c, "leave 1 4: 2 3 4 / 1");
    /* The standby never catches up. */
    c.members[3].has_log = false;
    leaves(&c, 1, 2 * PATIENCE_MS);
    expect(&c, "none");
    assert_true(voter_plan_may_end(&c.input, 1));
}

static void a_leaver_waits_for_a_successor_for_a_while(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 1, 0, 3);
    c.members[3].has_log = false;
    silent(&c, 3, 1);
    leaves(&c, 1, PATIENCE_MS - 1);
    expect(&c, "none");
    leaves(&c, 1, PATIENCE_MS);
    expect(&c, "leave 1 0: 2 / 4 1 3");
}

static void a_member_that_has_left_is_not_waited_for(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 1, 0, 3);
    leaves(&c, 3, 0);
    silent(&c, 3, 0);
    expect(&c, "leave 3 4: 1 2 4 / 3");
    given(&c, 3, 1, 0, 3);
    leaves(&c, 4, SETTLE_MS);
    expect(&c, "none");
    silent(&c, 4, 0);
    expect(&c, "drop 4 0: 1 2 3 /");
}

static void a_leaver_that_is_back_rejoins(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 1, 0, 3);
    c.members[3].has_left = true;
    expect(&c, "make room 4 0: 1 2 3 /");
    c.members[3].is_named = true;
    expect(&c, "none");
    c.members[3].is_named = false;
    leaves(&c, 1, 0);
    expect(&c, "none");
    leaves(&c, 1, SETTLE_MS);
    expect(&c, "leave 1 4: 2 3 4 / 1");
}

/* Of eleven members only the spare one stays. */
static void stopping_standbys_make_room_for_a_successor(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 7, 1, 3);
    for (uint64_t id = 1; id <= 10; id++) {
        leaves(&c, id, SETTLE_MS);
    }
    for (int changes = 0; changes < NODES; changes++) {
        struct voter_plan plan = voter_plan_next(&c.input);

        c.now = plan.type == VOTER_PLAN_NONE ? c.now : plan.target;
    }
    assert_int_equal(c.now.voter_count, 1);
    assert_int_equal(c.now.voters[0], 11);
}

static void a_lost_learner_stays_while_a_state_names_it(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 1, 0, 3);
    silent(&c, 4, LOST_MS);
    c.members[3].is_named = true;
    expect(&c, "none");
    c.members[3].is_named = false;
    expect(&c, "drop 4 0: 1 2 3 /");
}

static void seven_learners_are_enough(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 7, 1, 3);
    expect(&c, "none");
}

/* --- Whatever happens ----------------------------------------------------- */

static uint32_t heard(const struct cluster *c, const struct membership *of)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < of->voter_count; i++) {
        count += c->members[of->voters[i] - 1].is_heard;
    }
    return count;
}

static void check_votes(const struct cluster *c, const struct voter_plan *plan)
{
    bool has_leaver = false;

    for (uint32_t i = 0; i < NODES; i++) {
        const struct voter_plan_member *member = &c->members[i];
        bool had = (membership_roles(&c->now, member->id) & ROLE_VOTER) != 0;
        bool has =
            (membership_roles(&plan->target, member->id) & ROLE_VOTER) != 0;

        has_leaver |= had && member->is_leaving && member->is_heard;
        if (has && !had) {
            assert_int_equal(membership_roles(&c->now, member->id),
                             ROLE_LEARNER);
            assert_true(member->is_heard && member->has_log);
            assert_false(member->is_leaving || member->is_unfit);
        }
        if (had && !has) {
            assert_true(!member->is_heard || member->is_leaving);
            /* Its disk may have replicas. */
            assert_int_equal(membership_roles(&plan->target, member->id),
                             ROLE_LEARNER);
        }
    }
    if (plan->target.voter_count < c->now.voter_count) {
        assert_true(has_leaver);
    }
}

static void check(const struct cluster *c, const struct voter_plan *plan)
{
    if (plan->type == VOTER_PLAN_NONE) {
        return;
    }
    assert_ok(membership_check(&plan->target));
    assert_int_equal(plan->target.voter_count % 2, 1);
    assert_true(heard(c, &c->now) > c->now.voter_count / 2);
    assert_true(heard(c, &plan->target) > plan->target.voter_count / 2);
    check_votes(c, plan);
}

static void change_something(struct cluster *c, struct rng *rng)
{
    struct voter_plan_member *member = &c->members[rng_below(rng, NODES)];

    switch (rng_below(rng, 8)) {
    case 0:
    case 1:
        member->is_heard = !member->is_heard;
        member->since_ms = 0;
        member->is_leaving = false;
        break;
    case 2:
        member->has_log = !member->has_log;
        break;
    case 3:
        member->is_leaving = member->is_heard && !member->is_leaving;
        member->may_return = rng_below(rng, 2) == 0;
        break;
    case 4:
        member->is_named = !member->is_named;
        break;
    case 5:
        member->is_unfit = rng_below(rng, 4) == 0;
        break;
    default:
        for (uint32_t i = 0; i < NODES; i++) {
            c->members[i].since_ms += (uint32_t)rng_below(rng, LOST_MS);
        }
    }
}

static void always_odd_and_by_a_majority(void **state)
{
    uint32_t changes[VOTER_PLAN_DROP + 1] = {0};

    (void)state;
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct cluster c;
        struct rng rng;

        rng_init(&rng, seed);
        given(&c, 1, 0, NODES - 1, 1 + 2 * (uint32_t)rng_below(&rng, 4));
        for (uint32_t step = 0; step < STEPS; step++) {
            struct voter_plan plan;

            change_something(&c, &rng);
            plan = voter_plan_next(&c.input);
            check(&c, &plan);
            changes[plan.type]++;
            if (plan.type != VOTER_PLAN_NONE) {
                c.now = plan.target;
            }
        }
    }
    for (uint32_t type = 0; type <= VOTER_PLAN_DROP; type++) {
        assert_int_not_equal(changes[type], 0);
    }
}

static void the_standby_with_the_copy_gets_the_next_vote(void **state)
{
    struct cluster c;

    (void)state;
    given(&c, 3, 2, 0, 3);
    c.input.settings.patience_ms = PATIENCE_MS;
    c.members[2].is_stopping = true;
    c.members[2].is_leaving = true;
    c.members[4].since_ms = 1;
    c.members[4].copy_rank = 1;
    expect(&c, "leave 3 5: 1 2 5 / 4 3");
    c.members[4].has_log = false;
    expect(&c, "none");
    c.members[2].stopping_ms = PATIENCE_MS;
    expect(&c, "leave 3 4: 1 2 4 / 5 3");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keep_size_gives_a_vote_only_to_a_successor),
        cmocka_unit_test(one_grows_to_three_at_once_and_never_to_two),
        cmocka_unit_test(a_lost_voter_gets_a_successor),
        cmocka_unit_test(a_lost_voter_without_a_successor_stays),
        cmocka_unit_test(a_minority_changes_nothing),
        cmocka_unit_test(who_leaves_gives_its_vote_away),
        cmocka_unit_test(leavers_are_seen_together),
        cmocka_unit_test(by_default_voters_become_fewer_only_for_the_majority),
        cmocka_unit_test(a_leaver_waits_for_a_successor_for_a_while),
        cmocka_unit_test(a_member_that_has_left_is_not_waited_for),
        cmocka_unit_test(a_leaver_that_is_back_rejoins),
        cmocka_unit_test(stopping_standbys_make_room_for_a_successor),
        cmocka_unit_test(a_lost_learner_stays_while_a_state_names_it),
        cmocka_unit_test(the_standby_with_the_copy_gets_the_next_vote),
        cmocka_unit_test(with_takeovers_two_nodes_return_to_one_voter),
        cmocka_unit_test(seven_learners_are_enough),
        cmocka_unit_test(always_odd_and_by_a_majority),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
