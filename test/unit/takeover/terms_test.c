/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "registry/registry.h"
#include "takeover/terms.h"
#include "unit/takeover/scene.h"

static struct pg_terms recorded(const struct scene *s, bool is_proposing)
{
    struct worker worker = {.lease = 1, .term_ms = 6000, .extension_ms = 1000};
    struct pg_terms terms;
    struct map workers;

    map_init(&workers, 1, 0);
    assert_ok(map_put(&workers, bytes_of_string("worker"), &worker));
    terms = terms_of(&s->me, &workers, is_proposing);
    map_close(&workers);
    return terms;
}

static void the_wait_has_room_for_the_longest_lease(void **state)
{
    struct scene *s = scene_begin_as_leader();

    (void)state;
    assert_int_equal(recorded(s, false).wait_ms, 6180 + 2000 + 1060);
    s->settings.adopt_after_ms = 15000;
    assert_int_equal(recorded(s, false).wait_ms, 15000 + 1060);
    assert_int_equal(terms_passed_ms(&s->seen, 1000000), 980);
}

static void merges_and_restores_are_obstacles(void **state)
{
    struct scene *s = scene_begin_as_leader();
    bool *const causes[] = {&s->me.is_merging, &s->me.is_merge_target,
                            &s->me.is_stopped_or_restoring};

    (void)state;
    for (size_t i = 0; i < sizeof(causes) / sizeof(causes[0]); i++) {
        assert_int_equal(recorded(s, false).obstacle, PG_OBSTACLE_NONE);
        *causes[i] = true;
        assert_int_equal(recorded(s, false).obstacle, PG_OBSTACLE_BUSY);
        *causes[i] = false;
    }
}

static void the_merge_of_an_empty_cluster_is_no_obstacle(void **state)
{
    struct scene *s = scene_begin_as_leader();

    (void)state;
    s->me.is_merging = true;
    s->me.is_empty = true;
    assert_int_equal(recorded(s, false).obstacle, PG_OBSTACLE_NONE);
}

static void members_and_their_states_are_obstacles(void **state)
{
    struct scene *s = scene_begin_as_leader();

    (void)state;
    assert_true(terms_begin_with_rule(&s->me));
    s->me.has_member_without_setting = true;
    assert_false(terms_begin_with_rule(&s->me));
    assert_int_equal(recorded(s, false).obstacle, PG_OBSTACLE_MEMBER);
    s->me.states_on_members = 1;
    assert_int_equal(recorded(s, false).obstacle, PG_OBSTACLE_STATES);
    s->me.states_on_members = 0;
    s->log.target = STORE_MEMBERS;
    assert_int_equal(recorded(s, false).obstacle, PG_OBSTACLE_STATES);
}

static void the_log_gets_the_rule_first(void **state)
{
    struct scene *s = scene_begin_as_leader();

    (void)state;
    s->log.rule = LEASE_RULE_OFF;
    s->seen.row.terms = recorded(s, false);
    assert_int_equal(s->seen.row.terms.obstacle, PG_OBSTACLE_NO_RULE);
    assert_int_equal(terms_wanted_rule(&s->me, &s->seen.row.terms),
                     LEASE_RULE_ON);
}

static void the_log_drops_the_rule_last(void **state)
{
    struct scene *s = scene_begin_as_leader();
    struct pg_terms *terms = &s->seen.row.terms;

    (void)state;
    s->settings.postgres_failover = false;
    assert_int_equal(terms_wanted_rule(&s->me, terms), LEASE_RULE_ON);
    *terms = recorded(s, false);
    assert_int_equal(terms_wanted_rule(&s->me, terms), LEASE_RULE_OFF);
    terms->epoch = s->me.epoch_before_term;
    assert_int_equal(terms_wanted_rule(&s->me, terms), LEASE_RULE_ON);
}

static void the_log_has_a_release_as_long_as_the_terms(void **state)
{
    struct scene *s = scene_begin_as_leader();
    struct pg_terms *terms = &s->seen.row.terms;

    (void)state;
    s->me.is_releasing = true;
    assert_false(recorded(s, false).is_released);
    s->log.rule = LEASE_RULE_RELEASED;
    assert_false(recorded(s, true).is_released);
    *terms = recorded(s, false);
    assert_true(terms->is_released);
    s->me.is_releasing = false;
    assert_int_equal(terms_wanted_rule(&s->me, terms), LEASE_RULE_RELEASED);
    *terms = recorded(s, false);
    assert_int_equal(terms_wanted_rule(&s->me, terms), LEASE_RULE_ON);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_wait_has_room_for_the_longest_lease),
        cmocka_unit_test(merges_and_restores_are_obstacles),
        cmocka_unit_test(the_merge_of_an_empty_cluster_is_no_obstacle),
        cmocka_unit_test(members_and_their_states_are_obstacles),
        cmocka_unit_test(the_log_gets_the_rule_first),
        cmocka_unit_test(the_log_drops_the_rule_last),
        cmocka_unit_test(the_log_has_a_release_as_long_as_the_terms),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
