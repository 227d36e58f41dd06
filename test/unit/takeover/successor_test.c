/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "takeover/successor.h"
#include "unit/takeover/scene.h"

static enum successor_outcome see(struct successor *it, struct scene *s)
{
    return successor_see(it, &s->me, &s->seen, &s->log);
}

/* Reads the row now, and in each millisecond of this time. */
static enum successor_plan watch(struct successor *it, struct scene *s,
                                 uint64_t ms)
{
    (void)see(it, s);
    for (uint64_t i = 0; i < ms; i++) {
        s->seen.arrived_us += 1000;
        (void)see(it, s);
    }
    return successor_plan(it, &s->me);
}

static struct scene *new_node(void)
{
    struct scene *s = scene_begin_as_leader();

    s->log = (struct database){.key = 0};
    s->me.cluster++;
    s->me.is_held = true;
    return s;
}

static void it_waits_for_the_longer_time(void **state)
{
    struct scene *s = scene_begin();
    struct successor it = {.view = ROW_UNREAD};

    (void)state;
    assert_int_equal(watch(&it, s, WAIT_MS - 1), SUCCESSOR_WATCH);
    assert_int_equal(watch(&it, s, 1), SUCCESSOR_FENCE_AND_RESTART);
    s->settings.adopt_after_ms = WAIT_MS + 1;
    assert_int_equal(watch(&it, s, 0), SUCCESSOR_WATCH);
}

static void only_watched_silence_counts(void **state)
{
    struct scene *s = scene_begin();
    struct successor it = {.view = ROW_UNREAD};

    (void)state;
    assert_int_equal(watch(&it, s, WAIT_MS - 1), SUCCESSOR_WATCH);
    s->seen.row.beat++;
    assert_int_equal(watch(&it, s, WAIT_MS - 1), SUCCESSOR_WATCH);
    successor_lose_sight(&it);
    assert_int_equal(watch(&it, s, 1), SUCCESSOR_WATCH);
    s->seen.arrived_us += UINT64_C(1000) * WAIT_MS;
    assert_int_equal(watch(&it, s, 1), SUCCESSOR_WATCH);
}

static void only_a_new_node_uses_a_release(void **state)
{
    struct scene *s = scene_begin();
    struct successor it = {.view = ROW_UNREAD};

    (void)state;
    s->seen.row.terms.is_released = true;
    assert_int_equal(watch(&it, s, 0), SUCCESSOR_WATCH);
    s = new_node();
    s->seen.row.terms.is_released = true;
    assert_int_equal(watch(&it, s, 0), SUCCESSOR_FENCE_HERE);
    assert_int_equal(see(&it, s), SUCCESSOR_UNDECIDED);
    s->seen.row.owner = s->me.cluster;
    assert_int_equal(see(&it, s), SUCCESSOR_MAY_ADOPT);
}

static void any_obstacle_stops_it(void **state)
{
    struct scene *s = scene_begin();
    struct successor it = {.view = ROW_UNREAD};

    (void)state;
    s->me.states_on_members = 1;
    assert_int_equal(watch(&it, s, WAIT_MS), SUCCESSOR_WATCH);
    s->me.states_on_members = 0;
    for (uint64_t i = 0; i <= PG_OBSTACLE_GONE_BACK + 1; i++) {
        s->seen.row.terms.obstacle = i;
        assert_int_equal(watch(&it, s, 0) == SUCCESSOR_WATCH,
                         i != PG_OBSTACLE_NONE);
    }
}

static void an_asynchronous_standby_is_not_taken_over(void **state)
{
    struct scene *s = new_node();
    struct successor it = {.view = ROW_UNREAD};

    (void)state;
    s->seen.server.timeline++;
    assert_int_equal(watch(&it, s, WAIT_MS), SUCCESSOR_WATCH);
    s->seen.row.terms.is_synchronous = true;
    assert_int_equal(watch(&it, s, 0), SUCCESSOR_FENCE_HERE);
    s->seen.server.timeline -= 2;
    assert_int_equal(watch(&it, s, WAIT_MS), SUCCESSOR_WATCH);
    s->seen.server = s->seen.row.server;
    s->seen.server.system++;
    assert_int_equal(watch(&it, s, WAIT_MS), SUCCESSOR_WATCH);
}

static void a_survivor_objects_to_lost_commits(void **state)
{
    struct scene *s = scene_begin();
    struct successor it = {.view = ROW_UNREAD};
    struct database stored = s->log;

    (void)state;
    assert_int_equal(watch(&it, s, 0), SUCCESSOR_WATCH);
    s->seen.row.beat--;
    assert_int_equal(watch(&it, s, 0), SUCCESSOR_OBJECT);
    s->seen.row.beat++;
    s->log.is_suspect = true;
    assert_int_equal(watch(&it, s, 0), SUCCESSOR_OBJECT);
    s->log.is_suspect = false;
    stored.beat = s->seen.row.beat + 1;
    s->me.stored = &stored;
    assert_int_equal(watch(&it, s, 0), SUCCESSOR_OBJECT);
}

static void it_follows_only_a_later_owner(void **state)
{
    struct scene *s = scene_begin();
    struct successor it = {.candidate = 99};

    (void)state;
    assert_int_equal(see(&it, s), SUCCESSOR_UNDECIDED);
    s->seen.row.owner = it.candidate;
    assert_int_equal(see(&it, s), SUCCESSOR_WON);
    s->seen.row.owner++;
    assert_int_equal(see(&it, s), SUCCESSOR_SUPERSEDED);
    s->seen.row.generation--;
    assert_int_equal(see(&it, s), SUCCESSOR_UNDECIDED);
}

static void a_member_with_states_keeps_its_files(void **state)
{
    struct scene *s = scene_begin();
    struct successor it = {.view = ROW_UNREAD};

    (void)state;
    assert_true(successor_may_follow(&s->me, false));
    assert_false(successor_may_follow(&s->me, true));
    s->me.states_on_members = 1;
    s->seen.row.owner++;
    assert_false(successor_may_follow(&s->me, false));
    assert_int_equal(see(&it, s), SUCCESSOR_UNDECIDED);
}

static void states_come_before_the_latest_rival(void **state)
{
    const struct pg_cluster rows[] = {{.is_rival = true, .silent_ms = 9},
                                      {.is_rival = true, .silent_ms = 5},
                                      {.is_predecessor = true, .silent_ms = 7}};
    const struct scene *s = new_node();

    (void)state;
    assert_ptr_equal(successor_find_row(&s->me, rows, 2, false), &rows[1]);
    assert_ptr_equal(successor_find_row(&s->me, rows, 3, false), &rows[2]);
    assert_null(successor_find_row(&s->me, rows, 3, true));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_waits_for_the_longer_time),
        cmocka_unit_test(only_watched_silence_counts),
        cmocka_unit_test(only_a_new_node_uses_a_release),
        cmocka_unit_test(any_obstacle_stops_it),
        cmocka_unit_test(an_asynchronous_standby_is_not_taken_over),
        cmocka_unit_test(a_survivor_objects_to_lost_commits),
        cmocka_unit_test(it_follows_only_a_later_owner),
        cmocka_unit_test(a_member_with_states_keeps_its_files),
        cmocka_unit_test(states_come_before_the_latest_rival),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
