/* SPDX-License-Identifier: Apache-2.0
 * Which sandboxes leave a hot worker, and when shedding comes to rest. */
#include "base/numbers.h"
#include "lib/test.h"
#include "placement/shedding.h"

enum { WORKERS = 3, SANDBOXES_MAX = 1000, POINT = PLACEMENT_POINT };

static struct {
    struct shedding_worker workers[WORKERS];
    struct shedding_offer sandboxes[SANDBOXES_MAX];
    size_t owners[SANDBOXES_MAX];
    size_t count;
    size_t forbidden;           /* a worker */
    enum planner_reason reason; /* of the last move */
} cluster;

static int set_up(void **state)
{
    (void)state;
    memset(&cluster, 0, sizeof(cluster));
    cluster.forbidden = SIZE_MAX;
    for (size_t i = 0; i < WORKERS; i++) {
        cluster.workers[i] = (struct shedding_worker){
            .total = {PLACEMENT_SCORE_MAX, PLACEMENT_SCORE_MAX},
            .is_target = true};
    }
    return 0;
}

static void add(size_t worker, size_t count, uint32_t cpu, uint32_t memory)
{
    for (size_t i = 0; i < count; i++) {
        size_t id = cluster.count++;

        cluster.sandboxes[id] = (struct shedding_offer){
            .id = id, .usage = {cpu, memory}, .may_move = true};
        cluster.owners[id] = worker;
        cluster.workers[worker].load[HEAT_CPU] += cpu;
        cluster.workers[worker].load[HEAT_MEMORY] += memory;
        cluster.workers[worker].row.sandboxes++;
    }
}

static bool allows(void *arg, uint64_t sandbox, size_t to)
{
    (void)arg;
    (void)sandbox;
    return to != cluster.forbidden;
}

static void chosen(void *arg, const struct planner_move *move)
{
    (void)arg;
    assert_int_equal(cluster.owners[move->sandbox], move->from);
    assert_true(cluster.sandboxes[move->sandbox].may_move);
    cluster.owners[move->sandbox] = move->to;
    cluster.reason = move->reason;
}

/* Runs a round, and returns the number of its moves. */
static size_t shed(bool is_requested)
{
    static struct shedding_offer offers[SANDBOXES_MAX];
    struct shedding round = {.workers = cluster.workers,
                             .worker_count = WORKERS,
                             .is_requested = is_requested,
                             .moves_left = SIZE_MAX,
                             .allows = allows,
                             .chosen = chosen};

    for (size_t source = 0; source < WORKERS; source++) {
        size_t count = 0;

        for (size_t i = 0; i < cluster.count; i++) {
            if (cluster.owners[i] == source) {
                offers[count++] = cluster.sandboxes[i];
            }
        }
        shedding_choose(&round, source, offers, count);
    }
    return SIZE_MAX - round.moves_left;
}

static void only_the_busy_sandboxes_move(void **state)
{
    (void)state;
    add(0, 94, 20, 1);
    add(0, 6, 15 * POINT, 1);
    assert_int_equal(shed(false), 4);
    assert_int_equal(cluster.reason, PLANNER_FOR_CPU);
    assert_int_equal(cluster.workers[1].load[HEAT_CPU], 30 * POINT);
    assert_int_equal(cluster.workers[2].load[HEAT_CPU], 30 * POINT);
    assert_int_equal(shed(true), 0);
}

static void the_threshold_is_40_points(void **state)
{
    (void)state;
    add(0, 4, 2 * POINT, 8 * POINT);
    assert_int_equal(shed(true), 0);
    add(0, 1, 1, 0);
    assert_int_equal(shed(false), 2);
    assert_int_equal(cluster.reason, PLANNER_FOR_MEMORY);
}

static void many_light_sandboxes_add_up(void **state)
{
    (void)state;
    add(0, 900, POINT / 10, 0);
    assert_in_range(shed(false), 400, 600);
    assert_int_equal(shed(false), 0);
}

static void one_that_is_too_hot_for_any_worker_stays(void **state)
{
    (void)state;
    add(0, 1, 90 * POINT, 0);
    add(0, 100, 20, 0);
    cluster.workers[0].load[HEAT_MEMORY] = 50 * POINT;
    assert_int_equal(shed(true), 0);
}

static void a_move_that_only_swaps_the_loads_is_not_made(void **state)
{
    (void)state;
    add(0, 1, 50 * POINT, 0);
    cluster.workers[0].load[HEAT_CPU] += 9 * POINT;
    assert_int_equal(shed(true), 0);
    /* Its sample may have caught a quieter moment. */
    cluster.workers[0].load[HEAT_CPU] = 70 * POINT;
    assert_int_equal(shed(true), 0);
    cluster.workers[0].load[HEAT_CPU] = 100 * POINT;
    assert_int_equal(shed(true), 0);
    cluster.workers[1].total[HEAT_CPU] *= 4;
    assert_int_equal(shed(false), 1);
}

static void foreign_load_moves_sandboxes_only_on_request(void **state)
{
    (void)state;
    for (size_t i = 0; i < WORKERS; i++) {
        add(i, 50, 20, 0);
    }
    cluster.workers[0].load[HEAT_CPU] = 100 * POINT;
    assert_int_equal(shed(false), 0);
    assert_in_range(shed(true), 19, 21);
    assert_int_equal(cluster.reason, PLANNER_FOR_HOT_WORKER);
    cluster.workers[0].load[HEAT_MEMORY] = 5 * POINT;
    assert_int_equal(shed(true), 0);
}

static void workers_on_one_host_gain_load_together(void **state)
{
    (void)state;
    cluster.workers[1].host[HEAT_CPU] = 7;
    cluster.workers[2].host[HEAT_CPU] = 7;
    add(0, 6, 15 * POINT, 0);
    assert_int_equal(shed(false), 3);
}

static void workers_on_one_host_lose_load_together(void **state)
{
    (void)state;
    for (size_t i = 0; i < 2; i++) {
        add(i, 3, 15 * POINT, 0);
        cluster.workers[i].host[HEAT_CPU] = 7;
        cluster.workers[i].load[HEAT_CPU] = 90 * POINT;
    }
    assert_int_equal(shed(false), 3);
    assert_int_equal(cluster.workers[2].row.sandboxes, 3);
}

static void a_target_must_be_allowed_and_large_enough(void **state)
{
    (void)state;
    add(0, 6, 15 * POINT, 0);
    cluster.forbidden = 1;
    cluster.workers[2].total[HEAT_CPU] /= 8;
    assert_int_equal(shed(true), 0);
    cluster.forbidden = SIZE_MAX;
    cluster.workers[1].row.sandboxes_max = 1;
    assert_int_equal(shed(true), 1);
}

static uint64_t greatest_load(void)
{
    uint64_t most = 0;

    for (size_t i = 0; i < WORKERS; i++) {
        most = u64_max(most, heat_sum(cluster.workers[i].load));
    }
    return most;
}

static void any_cluster_comes_to_rest(void **state)
{
    struct rng rng;

    rng_init(&rng, 1);
    for (int run = 0; run < 1000; run++) {
        uint64_t before;

        (void)set_up(state);
        for (size_t i = 0; i < 12; i++) {
            size_t worker = rng_below(&rng, 1 + rng_below(&rng, WORKERS));
            uint32_t cpu = (uint32_t)rng_below(&rng, 20000);

            add(worker, 1, cpu, (uint32_t)rng_below(&rng, 8000));
            cluster.sandboxes[i].may_move = rng_below(&rng, 4) > 0;
        }
        before = greatest_load();
        for (int rounds = 0; shed(false) > 0; rounds++) {
            assert_true(rounds < 4);
            assert_true(greatest_load() <= before);
        }
    }
}

static void report(struct heat *heat, uint64_t *now_ms, uint16_t cpu, int ms)
{
    const struct load load = {{[LOAD_CPU] = cpu}};

    for (; ms > 0; ms -= HEAT_TICK_MS) {
        *now_ms += HEAT_TICK_MS;
        heat_add(heat, &load);
        heat_compare(heat, 0, *now_ms);
    }
}

static void heat_that_follows_a_sandbox_ends_its_moves(void **state)
{
    struct heat heat = {0};
    uint64_t now_ms = 0;
    uint64_t shed_ms;

    (void)state;
    report(&heat, &now_ms, 0, 5000);
    shed_ms = now_ms;
    report(&heat, &now_ms, 1000, 1000);
    assert_int_equal(heat.hot_ms, 0); /* so far it may be a spike */
    report(&heat, &now_ms, 1000, 600000);
    report(&heat, &now_ms, 350, 60000);
    report(&heat, &now_ms, 1000, 60000);
    assert_false(heat_may_shed_again(&heat, shed_ms));
    report(&heat, &now_ms, 0, 60000);
    report(&heat, &now_ms, 1000, 60000);
    assert_true(heat_may_shed_again(&heat, shed_ms));
}

static void no_target_is_filled_beyond_the_ceiling(void **state)
{
    (void)state;
    add(0, 5, 20 * POINT, 0);
    cluster.workers[0].load[HEAT_MEMORY] = 90 * POINT;
    cluster.workers[1].load[HEAT_CPU] = 66 * POINT;
    cluster.workers[2].load[HEAT_CPU] = 65 * POINT;
    assert_int_equal(shed(false), 1);
    assert_int_equal(cluster.workers[2].row.sandboxes, 1);
}

static void a_target_stays_clearly_cooler_than_the_source_was(void **state)
{
    (void)state;
    add(0, 1, 0, 50 * POINT);
    cluster.workers[0].load[HEAT_MEMORY] = 74 * POINT;
    assert_int_equal(shed(false), 0);
    cluster.workers[0].load[HEAT_MEMORY] = 75 * POINT;
    assert_int_equal(shed(false), 1);
}

static void a_source_needs_lasting_heat_and_a_sample_of_it(void **state)
{
    enum { HOT = 100000, LATER = HOT + HEAT_SETTLE_MS };
    static const struct {
        uint64_t moved_ms, from_ms, sample_ms, now_ms;
        uint32_t coolest_cpu;
        bool is_requested, is_source;
    } rows[] = {
        {0, HOT, HOT, LATER, 0, false, true},
        {0, HOT, HOT, LATER - 1, 0, false, false},
        {0, HOT, HOT, LATER - 1, 0, true, true},
        {HOT + 1, HOT, HOT, LATER, 0, true, false},
        {0, HOT, HOT, HOT + 60001, 0, true, false},
        {0, HOT - 1, HOT, LATER, 0, true, false},
        /* Memory has made it hot, which a sample shows at once. */
        {0, HOT - 1, HOT, LATER, 80 * POINT, true, true},
        {0, HOT - 1, HOT - 1, LATER, 80 * POINT, true, false},
    };
    const struct heat heat = {
        .load = {90 * POINT, 90 * POINT}, .ticks = 1000, .hot_ms = HOT};

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const struct shedding_evidence evidence = {
            .heat = &heat,
            .moved_ms = rows[i].moved_ms,
            .sample_ms = rows[i].sample_ms,
            .sample_from_ms = rows[i].from_ms};

        assert_int_equal(shedding_is_source(&evidence, rows[i].coolest_cpu,
                                            rows[i].is_requested,
                                            rows[i].now_ms),
                         rows[i].is_source);
    }
}

#define TEST(name) cmocka_unit_test_setup(name, set_up)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_source_needs_lasting_heat_and_a_sample_of_it),
        TEST(no_target_is_filled_beyond_the_ceiling),
        TEST(a_target_stays_clearly_cooler_than_the_source_was),
        TEST(only_the_busy_sandboxes_move),
        TEST(the_threshold_is_40_points),
        TEST(many_light_sandboxes_add_up),
        TEST(one_that_is_too_hot_for_any_worker_stays),
        TEST(a_move_that_only_swaps_the_loads_is_not_made),
        TEST(foreign_load_moves_sandboxes_only_on_request),
        TEST(workers_on_one_host_gain_load_together),
        TEST(workers_on_one_host_lose_load_together),
        TEST(a_target_must_be_allowed_and_large_enough),
        TEST(any_cluster_comes_to_rest),
        TEST(heat_that_follows_a_sandbox_ends_its_moves),
    };

    return cmocka_run_group_tests_name("shedding", tests, NULL, NULL);
}
