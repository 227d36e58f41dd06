/* SPDX-License-Identifier: Apache-2.0 */
#include "lib/test.h"
#include "takeover/witness.h"
#include "unit/takeover/scene.h"

enum { SELF = 1, OTHER = 2, LIMIT_MS = 9000 };

static const struct membership both = {.voters = {SELF},
                                       .voter_count = 1,
                                       .learners = {OTHER},
                                       .learner_count = 1};

static void probe(struct witness *it, const struct scene *s, bool has_beaten)
{
    witness_send_probe(it);
    witness_see_current(it, &s->seen, has_beaten);
}

static struct scene *begin(struct witness *it)
{
    struct scene *s = scene_begin();

    witness_init(it);
    witness_follow_log(it, &s->log);
    witness_follow_members(it, &both, 0, TERM_MS);
    assert_false(witness_can_prove(it));
    probe(it, s, true);
    return s;
}

static enum witness_step next(const struct witness *it, const struct scene *s)
{
    return witness_next(it, &s->log, &s->seen.row, SELF);
}

static enum witness_step promote(struct witness *it, struct scene *s,
                                 uint64_t now_ms)
{
    const struct lease_limit limit = {.owner = s->log.owner,
                                      .until_ms = LIMIT_MS};

    s->seen.server.timeline++;
    witness_see_server(it, &s->log, &limit, &s->seen.server, now_ms);
    return next(it, s);
}

static void each_member_proves_this_server(void **state)
{
    struct witness it;
    struct scene *s = begin(&it);
    struct buf rows;

    (void)state;
    assert_int_equal(promote(&it, s, 0), WITNESS_WAIT);
    s->log.is_suspect = true;
    assert_int_equal(next(&it, s), WITNESS_CHECK);
    witness_begin_check(&it, &rows);
    buf_close(&rows);
    witness_end_check(&it, s->log.generation, &s->seen.server, 0);
    witness_take_proof(&it, OTHER, s->log.generation - 1, &s->seen.server);
    witness_take_proof(&it, OTHER, s->log.generation, &s->log.server);
    assert_int_equal(next(&it, s), WITNESS_WAIT);
    witness_take_proof(&it, OTHER, s->log.generation, &s->seen.server);
    assert_int_equal(next(&it, s), WITNESS_CONTINUE);
    assert_int_equal(promote(&it, s, 0), WITNESS_CHECK);
    assert_int_equal(witness_find_silent(&it, SELF), OTHER);
    s->log.generation++;
    witness_follow_log(&it, &s->log);
    assert_false(witness_takes_answer(&it, s->log.generation - 1));
    assert_true(witness_takes_answer(&it, s->log.generation));
}

static void the_server_answers_before_any_successor(void **state)
{
    struct witness it;
    struct scene *s = begin(&it);

    (void)state;
    assert_int_equal(promote(&it, s, LIMIT_MS - 1), WITNESS_WAIT);
    assert_int_equal(promote(&it, s, LIMIT_MS), WITNESS_TOO_LATE);
    s->log.rule = LEASE_RULE_OFF;
    assert_int_equal(promote(&it, s, s->seen.sent_ms + 4899), WITNESS_WAIT);
    assert_int_equal(promote(&it, s, s->seen.sent_ms + 4900), WITNESS_TOO_LATE);
    s->seen.server.system++;
    assert_int_equal(promote(&it, s, 0), WITNESS_NO_SWITCHOVER);
}

static void a_new_leader_does_not_blame_the_server(void **state)
{
    struct witness it;
    struct scene *s = begin(&it);

    (void)state;
    s->seen.row.beat++;
    s->seen.sent_ms += 60000;
    probe(&it, s, false);
    assert_int_equal(promote(&it, s, LIMIT_MS), WITNESS_TOO_LATE);
    s->log.rule = LEASE_RULE_OFF;
    assert_int_equal(promote(&it, s, s->seen.sent_ms), WITNESS_NEW_LEADER);
    probe(&it, s, true);
    assert_int_equal(promote(&it, s, s->seen.sent_ms + 4900), WITNESS_TOO_LATE);
}

static void a_follower_needs_two_further_beats(void **state)
{
    struct witness it;
    struct scene *s = begin(&it);

    (void)state;
    witness_note_gap(&it);
    for (int beats = 0; beats <= 2; beats++) {
        probe(&it, s, false);
        assert_int_equal(witness_can_prove(&it), beats == 2);
        s->seen.row.beat++;
    }
}

static void a_removal_leaves_a_gap_for_a_lease(void **state)
{
    struct witness it;
    struct scene *s = begin(&it);
    const struct membership alone = {.voters = {SELF}, .voter_count = 1};

    (void)state;
    for (uint64_t ms = 0; ms <= TERM_MS + 1000; ms += 1000) {
        witness_follow_members(&it, &alone, ms, TERM_MS);
        assert_int_equal(witness_can_prove(&it), ms > TERM_MS);
        probe(&it, s, true);
    }
}

static void too_many_rows_leave_a_gap(void **state)
{
    struct witness it;
    struct scene *s = begin(&it);
    const struct row_progress progress = {{1}};

    (void)state;
    for (size_t i = 0; i < WITNESS_ROWS_SIZE_MAX / sizeof(progress); i++) {
        witness_note_row(&it, bytes_of_string("id"), &progress);
    }
    assert_false(witness_can_prove(&it));
    probe(&it, s, true);
    probe(&it, s, true);
    witness_note_row(&it, bytes_of_string("id"), &progress);
    assert_true(witness_can_prove(&it));
    witness_close(&it);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_member_proves_this_server),
        cmocka_unit_test(the_server_answers_before_any_successor),
        cmocka_unit_test(a_new_leader_does_not_blame_the_server),
        cmocka_unit_test(a_follower_needs_two_further_beats),
        cmocka_unit_test(a_removal_leaves_a_gap_for_a_lease),
        cmocka_unit_test(too_many_rows_leave_a_gap),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
