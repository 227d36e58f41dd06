/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "takeover/verdict.h"
#include "unit/takeover/scene.h"

static enum database_verdict judge(const struct scene *s)
{
    return verdict_of(&s->me, &s->seen.server, &s->seen.row, 20);
}

static void only_a_synchronous_standby_is_trusted(void **state)
{
    struct scene *s = scene_begin_as_leader();

    (void)state;
    assert_int_equal(judge(s), DATABASE_IS_CURRENT);
    s->seen.server.timeline++;
    assert_int_equal(judge(s), DATABASE_MAY_LACK_COMMITS);
    s->log.server.is_synchronous = true;
    assert_int_equal(judge(s), DATABASE_HAS_FAILED_OVER);
    s->seen.server.timeline -= 2;
    assert_int_equal(judge(s), DATABASE_IS_FORMER_PRIMARY);
    s->seen.server.system++;
    assert_int_equal(judge(s), DATABASE_IS_OTHER_SYSTEM);
    s->me.leads = false;
    assert_int_equal(judge(s), DATABASE_AWAITS_LEADER);
}

static void a_deletion_hides_no_lost_beat(void **state)
{
    struct scene *s = scene_begin();

    (void)state;
    s->seen.row.beat--;
    assert_int_equal(judge(s), DATABASE_LACKS_COMMITS);
    s->seen.row.beat = 0;
    s->seen.row.beat_at_deletion = 20;
    assert_int_equal(judge(s), DATABASE_LACKS_ROWS);
    s->seen.row.beat_at_deletion--;
    assert_int_equal(judge(s), DATABASE_LACKS_COMMITS);
    s->me.has_used_database = false;
    assert_int_equal(judge(s), DATABASE_MAY_BE_WRONG_URL);
}

static void an_old_log_is_noticed_without_states(void **state)
{
    struct scene *s = scene_begin_as_leader();

    (void)state;
    s->me.trusts_log = false;
    s->seen.row.epoch = s->me.epoch_before_term;
    assert_int_equal(judge(s), DATABASE_IS_CURRENT);
    s->seen.row.epoch++;
    assert_int_equal(judge(s), DATABASE_HAS_LATER_EPOCH);
    s->seen.row.terms.obstacle = PG_OBSTACLE_NO_RULE;
    assert_int_equal(judge(s), DATABASE_IS_CURRENT);
    s->seen.row.states = 1;
    assert_int_equal(judge(s), DATABASE_HAS_LATER_EPOCH);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_synchronous_standby_is_trusted),
        cmocka_unit_test(a_deletion_hides_no_lost_beat),
        cmocka_unit_test(an_old_log_is_noticed_without_states),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
