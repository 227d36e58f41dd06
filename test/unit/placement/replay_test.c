/* SPDX-License-Identifier: Apache-2.0
 * A short form of `make replay`: recorded arrivals, and everything goes wrong.
 */
#include "bench/replay/bursts.h"
#include "bench/replay/replay.h"
#include "bench/replay/shifting.h"
#include "lib/test.h"

static const struct replay_setup faulty = {.leader_kill_ms = 20000,
                                           .worker_kill_ms = 30000,
                                           .loss_permille = 50,
                                           .slow_permille = 20,
                                           .other_permille = 200};

static struct replay_result run(enum trace_name name, struct replay_setup setup,
                                uint64_t seed)
{
    struct replay_result result;
    struct trace trace;

    trace_open(&trace, name, seed, "test/bench/replay/data");
    replay_run(&trace, &setup, seed, &result);
    trace_close(&trace);
    replay_result_close(&result);
    return result;
}

static void faults_overload_nobody(void **state)
{
    (void)state;
    for (int profile = 0; profile < PLACEMENT_PROFILES; profile++) {
        struct replay_setup setup = faulty;
        struct replay_result result;

        setup.profile = (enum placement_profile)profile;
        result = run(TRACE_LLM, setup, 4);
        assert_int_equal(result.overloads, 0);
        assert_in_range(result.leaders, 10, 100);
        assert_in_range(result.workers, 10, 100);
        assert_true(result.refusals > 0);
        assert_true(result.placed * 1000 > result.arrivals * 995);
    }
}

static void the_load_is_even(void **state)
{
    const struct replay_setup setup = {.loss_permille = 10};
    struct replay_result result = run(TRACE_LLM, setup, 4);

    (void)state;
    assert_int_equal(result.placed, result.arrivals);
    assert_true(result.difference_mean <= 32);
    assert_true(result.difference_p95 <= 45);
}

static void moves_make_it_more_even(void **state)
{
    const struct replay_setup without = {.loss_permille = 10};
    const struct replay_setup with = {
        .loss_permille = 10, .leader_kill_ms = 60000, .rebalance_ms = 10000};
    struct replay_result first = run(TRACE_OPENB, without, 4);
    struct replay_result second = run(TRACE_OPENB, with, 4);

    (void)state;
    assert_true(second.difference_mean < 0.9 * first.difference_mean);
    assert_in_range(second.moves, 1, second.arrivals / 10);
    assert_int_equal(second.moved_again, 0);
    assert_int_equal(second.overloads, 0);
}

/* Also if the leader is killed before it is done. */
static void a_new_worker_gets_its_part(void **state)
{
    const struct replay_setup setup = {
        .loss_permille = 10, .leader_kill_ms = 10000, .rebalance_ms = 100};
    struct replay_result result = run(TRACE_JOIN, setup, 4);

    (void)state;
    assert_in_range(result.leaders, 3, 30);
    assert_in_range(result.even_ms, 1, 60000);
    assert_in_range(result.moves, 1, result.fewest_moves * 11 / 10);
    assert_int_equal(result.moved_again, 0);
}

/* So the replay can tell who overloads. */
static void old_reports_mislead_others(void **state)
{
    const struct replay_setup setup = {.rival = RIVAL_BEST};
    struct replay_result result = run(TRACE_FILL, setup, 4);

    (void)state;
    assert_true(result.overloads * 2 > result.arrivals);
}

static void a_seed_determines_all(void **state)
{
    struct replay_result first = run(TRACE_LLM, faulty, 5);
    struct replay_result second = run(TRACE_LLM, faulty, 5);
    struct replay_result other = run(TRACE_LLM, faulty, 6);

    (void)state;
    assert_int_equal(first.refusals, second.refusals);
    assert_true(first.difference_mean == second.difference_mean);
    assert_true(first.difference_mean != other.difference_mean);
}

static void shedding_follows_a_shifting_load(void **state)
{
    struct shifting_result without = shifting_run(SHIFTING_COUNTS, 4);
    struct shifting_result with = shifting_run(SHIFTING_SHED, 4);

    (void)state;
    assert_true(3 * with.overloaded_s < without.overloaded_s);
}

static void only_a_lasting_difference_directs_a_burst(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 10 * BURST_READINGS; seed++) {
        struct burst_setup setup = {.readings =
                                        (enum burst_readings)(seed / 10),
                                    .has_caller = seed % 2 == 1};
        struct burst_result result = burst_run(setup, seed);

        setup.uses_latest = true;
        if (setup.readings == BURST_HOT) {
            assert_true(result.first <= burst_run(setup, seed).first);
        } else {
            assert_true(result.fullest <= 1.25);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(faults_overload_nobody),
        cmocka_unit_test(the_load_is_even),
        cmocka_unit_test(moves_make_it_more_even),
        cmocka_unit_test(a_new_worker_gets_its_part),
        cmocka_unit_test(old_reports_mislead_others),
        cmocka_unit_test(a_seed_determines_all),
        cmocka_unit_test(shedding_follows_a_shifting_load),
        cmocka_unit_test(only_a_lasting_difference_directs_a_burst),
    };

    return cmocka_run_group_tests_name("replay", tests, NULL, NULL);
}
