/* SPDX-License-Identifier: Apache-2.0
 * The planner: which sandboxes move, how many at once, and which ones never. */
#include "base/mem.h"
#include "lib/placement_steps.h"
#include "lib/test.h"
#include "placement/planner.h"

#include <stdlib.h>

enum { WORKERS_MAX = 64, SANDBOXES_MAX = 20000 };

/* A cluster that carries out the moves: after STEP_MS all have ended. */
enum { STEP_MS = 50 };

struct cluster {
    struct placement_workers workers;
    struct planner planner;
    struct {
        struct planner_sandbox sandbox;
        size_t worker;
        unsigned moves;
    } sandboxes[SANDBOXES_MAX];
    size_t sandbox_count;
    uint64_t now_ms;
    size_t move_count;
    size_t forbidden_worker; /* by allows(); SIZE_MAX: none */
};

static int set_up(void **state)
{
    struct cluster *cluster = mem_alloc(sizeof(*cluster));

    assert_non_null(cluster);
    cluster->now_ms = 1000000;
    cluster->forbidden_worker = SIZE_MAX;
    *state = cluster;
    return 0;
}

static int tear_down(void **state)
{
    struct cluster *cluster = *state;

    planner_close(&cluster->planner);
    placement_workers_close(&cluster->workers);
    mem_free(cluster);
    return 0;
}

static void add_workers(struct cluster *cluster, size_t count, uint32_t cpu,
                        uint32_t memory)
{
    const struct placement_candidate row = {
        .is_ready = true, .cpu_capacity = cpu, .memory_capacity = memory};
    size_t first = cluster->workers.count;

    assert_ok(placement_workers_resize(&cluster->workers, first + count));
    for (size_t i = first; i < first + count; i++) {
        placement_workers_set(&cluster->workers, i, &row);
    }
}

static struct placement_request request_of(uint32_t cpu, uint32_t memory)
{
    return (struct placement_request){.cpu = cpu, .memory = memory};
}

static struct planner_sandbox *add_sandbox(struct cluster *cluster,
                                           size_t worker, uint32_t cpu,
                                           uint32_t memory)
{
    struct placement_request request = request_of(cpu, memory);
    size_t id = cluster->sandbox_count++;

    assert_true(id < SANDBOXES_MAX);
    cluster->sandboxes[id].worker = worker;
    cluster->sandboxes[id].sandbox =
        (struct planner_sandbox){.id = id, .cpu = cpu, .memory = memory};
    placement_workers_reserve(&cluster->workers, worker, &request);
    return &cluster->sandboxes[id].sandbox;
}

static bool allows(void *arg, uint64_t sandbox, size_t to)
{
    const struct cluster *cluster = arg;

    assert_in_range(sandbox, 0, cluster->sandbox_count - 1);
    return to != cluster->forbidden_worker;
}

/* Makes a plan, and returns its moves, which are then under way. */
static size_t plan(struct cluster *cluster, struct planner_move *moves,
                   size_t moves_max)
{
    size_t count = 0;
    size_t source;

    assert_ok(
        planner_begin(&cluster->planner, &cluster->workers, cluster->now_ms));
    while (count + PLANNER_OUT_MAX <= moves_max &&
           planner_source(&cluster->planner, &cluster->workers, &source)) {
        size_t first = count;

        for (size_t i = 0; i < cluster->sandbox_count; i++) {
            if (cluster->sandboxes[i].worker == source) {
                planner_offer(&cluster->planner,
                              &cluster->sandboxes[i].sandbox);
            }
        }
        count += planner_choose(&cluster->planner, &cluster->workers, allows,
                                cluster, moves + count);
        for (size_t i = first; i < count; i++) {
            struct placement_request request =
                request_of(moves[i].cpu, moves[i].memory);

            assert_int_equal(moves[i].from, source);
            cluster->sandboxes[moves[i].sandbox].sandbox.is_moving = true;
            placement_workers_reserve(&cluster->workers, moves[i].to, &request);
        }
    }
    return count;
}

static void end_move(struct cluster *cluster, const struct planner_move *move)
{
    struct placement_request request = request_of(move->cpu, move->memory);

    placement_workers_release(&cluster->workers, move->from, &request);
    planner_ended(&cluster->planner, move);
    cluster->sandboxes[move->sandbox].worker = move->to;
    cluster->sandboxes[move->sandbox].moves++;
    cluster->sandboxes[move->sandbox].sandbox.is_moving = false;
    cluster->sandboxes[move->sandbox].sandbox.moved_ms = cluster->now_ms;
    cluster->move_count++;
}

/* Until there is nothing more to do. */
static void balance(struct cluster *cluster)
{
    struct planner_move moves[WORKERS_MAX * PLANNER_OUT_MAX];
    size_t count;

    do {
        count = plan(cluster, moves, WORKERS_MAX * PLANNER_OUT_MAX);
        cluster->now_ms += STEP_MS;
        for (size_t i = 0; i < count; i++) {
            end_move(cluster, &moves[i]);
        }
    } while (count > 0);
}

static void small_differences_are_left_alone(void **state)
{
    struct cluster *cluster = *state;
    struct planner_move moves[8];

    add_workers(cluster, 2, 1000, 1000);
    for (int i = 0; i < 4; i++) {
        (void)add_sandbox(cluster, 0, 100, 0);
    }
    assert_int_equal(plan(cluster, moves, 8), 0);
    assert_int_equal(planner_state(&cluster->planner), PLANNER_EVEN);
    (void)add_sandbox(cluster, 0, 1, 0); /* 40.1 points */
    assert_int_equal(plan(cluster, moves, 8), 1);
    assert_int_equal(planner_state(&cluster->planner), PLANNER_MOVING);
    assert_int_equal(moves[0].cpu, 100);
    assert_int_equal(moves[0].to, 1);
}

/* One that would only change places with the difference stays. */
static void a_move_must_improve_it(void **state)
{
    struct cluster *cluster = *state;
    struct planner_move moves[8];

    add_workers(cluster, 2, 1000, 1000);
    (void)add_sandbox(cluster, 0, 900, 0);
    assert_int_equal(plan(cluster, moves, 8), 0);
    assert_int_equal(planner_state(&cluster->planner), PLANNER_IMPOSSIBLE);
    (void)add_sandbox(cluster, 0, 60, 0);
    assert_int_equal(plan(cluster, moves, 8), 1);
    assert_int_equal(moves[0].cpu, 60);
}

static void sandboxes_with_tasks_move_last(void **state)
{
    struct cluster *cluster = *state;
    struct planner_move moves[8];

    add_workers(cluster, 2, 1000, 1000);
    for (int i = 0; i < 9; i++) {
        add_sandbox(cluster, 0, 100, 0)->has_tasks = i != 4;
    }
    assert_true(plan(cluster, moves, 8) > 1);
    assert_int_equal(moves[0].sandbox, 4);
}

static void a_sandbox_can_stay(void **state)
{
    struct cluster *cluster = *state;
    struct planner_move moves[8];

    add_workers(cluster, 3, 1000, 1000);
    add_sandbox(cluster, 0, 200, 0)->is_pinned = true;
    add_sandbox(cluster, 0, 200, 0)->is_forbidden = true;
    add_sandbox(cluster, 0, 200, 0)->moved_ms =
        cluster->now_ms - PLANNER_PAUSE_MS + 1;
    add_sandbox(cluster, 0, 200, 0)->moved_ms = cluster->now_ms + 5000;
    assert_int_equal(plan(cluster, moves, 8), 0);
    assert_int_equal(cluster->planner.skipped.pinned, 1);
    assert_int_equal(cluster->planner.skipped.forbidden, 1);
    assert_int_equal(cluster->planner.skipped.resting, 2);
    cluster->forbidden_worker = 1;
    cluster->now_ms++;
    assert_int_equal(plan(cluster, moves, 8), 1);
    assert_int_equal(moves[0].sandbox, 2);
    assert_int_equal(moves[0].to, 2);
}

static void workers_that_get_nothing(void **state)
{
    static const enum placement_condition conditions[] = {
        PLACEMENT_IS_CORDONED, PLACEMENT_IS_DRAINING, PLACEMENT_IS_SUSPECT,
        PLACEMENT_IS_DOWN};
    struct cluster *cluster = *state;
    struct planner_move moves[8];

    add_workers(cluster, 6, 1000, 1000);
    for (size_t i = 0; i < 4; i++) {
        struct placement_candidate row = cluster->workers.rows[i + 2];

        row.condition = conditions[i];
        placement_workers_set(&cluster->workers, i + 2, &row);
    }
    for (int i = 0; i < 9; i++) {
        (void)add_sandbox(cluster, 0, 100, 0);
    }
    assert_int_equal(plan(cluster, moves, 8), 3);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(moves[i].to, 1);
    }
}

static void budgets_limit_what_is_under_way(void **state)
{
    struct cluster *cluster = *state;
    struct planner_move moves[64];
    size_t count;

    add_workers(cluster, 5, 100000, 0);
    for (size_t i = 0; i < 4 * 500; i++) {
        (void)add_sandbox(cluster, i % 4, 200, 0);
    }
    planner_joined(&cluster->planner);
    count = plan(cluster, moves, 64);
    assert_int_equal(count, PLANNER_IN_MAX);
    assert_int_equal(plan(cluster, moves + count, 32), 0);
    end_move(cluster, &moves[0]);
    end_move(cluster, &moves[7]);
    assert_int_equal(plan(cluster, moves + count, 32), 2);
    for (size_t i = 0; i < 4; i++) {
        size_t out = 0;

        for (size_t j = 1; j < count + 2; j++) {
            out += j != 7 && moves[j].from == i;
        }
        assert_true(out <= PLANNER_OUT_MAX);
    }
}

static int descending(const void *left, const void *right)
{
    const uint64_t *a = left;
    const uint64_t *b = right;

    return (*a < *b) - (*a > *b);
}

/* The fewest moves after which no worker is above 110 % of the mean: each gives
 * its largest sandboxes. */
static size_t fewest_moves(const struct cluster *cluster, bool is_by_number)
{
    static uint64_t sizes[SANDBOXES_MAX];
    uint64_t all = 0;
    size_t moves = 0;

    for (size_t i = 0; i < cluster->sandbox_count; i++) {
        all += is_by_number ? 1 : cluster->sandboxes[i].sandbox.cpu;
    }
    for (size_t worker = 0; worker < cluster->workers.count; worker++) {
        uint64_t load = 0;
        size_t count = 0;

        for (size_t i = 0; i < cluster->sandbox_count; i++) {
            if (cluster->sandboxes[i].worker == worker) {
                sizes[count] =
                    is_by_number ? 1 : cluster->sandboxes[i].sandbox.cpu;
                load += sizes[count++];
            }
        }
        qsort(sizes, count, sizeof(*sizes), descending);
        for (size_t i = 0; load * cluster->workers.count * 10 > all * 11; i++) {
            load -= sizes[i];
            moves++;
        }
    }
    return moves;
}

/* A fourth worker joins three with 10,000 sandboxes. */
static void fourth_joins(struct cluster *cluster, uint32_t cpu_least,
                         uint32_t cpu_most)
{
    struct rng rng;
    size_t fewest;
    uint64_t begin_ms = cluster->now_ms;

    rng_init(&rng, 3);
    add_workers(cluster, 4, cpu_most == 0 ? 0 : 8000000, 0);
    for (size_t i = 0; i < 10000; i++) {
        (void)add_sandbox(
            cluster, i % 3,
            cpu_least + (uint32_t)rng_below(&rng, cpu_most - cpu_least + 1), 0);
    }
    fewest = fewest_moves(cluster, cpu_most == 0);
    planner_joined(&cluster->planner);
    balance(cluster);
    assert_int_equal(fewest_moves(cluster, cpu_most == 0), 0);
    assert_true(cluster->move_count * 10 <= fewest * 11);
    for (size_t i = 0; i < cluster->sandbox_count; i++) {
        assert_true(cluster->sandboxes[i].moves <= 1);
    }
    assert_true(cluster->now_ms - begin_ms < 60000);
    balance(cluster);
    assert_int_equal(planner_state(&cluster->planner), PLANNER_EVEN);
}

static void a_new_worker_gets_its_part_by_number(void **state)
{
    fourth_joins(*state, 0, 0);
}

static void a_new_worker_gets_its_part_of_equal_ones(void **state)
{
    fourth_joins(*state, 500, 500);
}

static void a_new_worker_gets_its_part_of_unequal_ones(void **state)
{
    fourth_joins(*state, 100, 1500);
}

/* The greatest load of a worker, and whether each has capacity for what it has.
 */
static double greatest_load(const struct cluster *cluster)
{
    double greatest = 0;

    for (size_t i = 0; i < cluster->workers.count; i++) {
        const struct placement_candidate *row = &cluster->workers.rows[i];
        double load = 1.0 * row->cpu_committed / row->cpu_capacity +
                      1.0 * row->memory_committed / row->memory_capacity;

        assert_true(row->cpu_committed <= row->cpu_capacity);
        assert_true(row->memory_committed <= row->memory_capacity);
        greatest = load > greatest ? load : greatest;
    }
    return greatest;
}

static void check_budgets(const struct cluster *cluster,
                          const struct planner_move *moves, size_t count)
{
    unsigned out[WORKERS_MAX] = {0};
    unsigned in[WORKERS_MAX] = {0};

    for (size_t i = 0; i < count; i++) {
        assert_int_not_equal(moves[i].from, moves[i].to);
        out[moves[i].from]++;
        in[moves[i].to]++;
    }
    for (size_t i = 0; i < cluster->workers.count; i++) {
        assert_true(out[i] <= PLANNER_OUT_MAX);
        assert_true(in[i] <= PLANNER_IN_MAX);
    }
}

/* Random workers and sandboxes: no plan breaks a limit or makes it worse, and
 * there is an end. Some moves fail. */
static void any_cluster_comes_to_rest(void **state)
{
    struct rng rng;

    rng_init(&rng, 12);
    for (int round = 0; round < 200; round++) {
        struct planner_move moves[WORKERS_MAX * PLANNER_OUT_MAX];
        struct cluster *cluster = *state;
        size_t count = 1;
        int plans = 0;

        (void)tear_down(state);
        (void)set_up(state);
        cluster = *state;
        for (size_t i = 1 + rng_below(&rng, 20); i > 0; i--) {
            add_workers(cluster, 1, 4000 + (uint32_t)rng_below(&rng, 60000),
                        8000 + (uint32_t)rng_below(&rng, 90000));
        }
        for (int i = 0; i < 300; i++) {
            size_t worker = rng_below(&rng, cluster->workers.count);
            const struct placement_candidate *row =
                &cluster->workers.rows[worker];

            worker = rng_below(&rng, worker + 1);
            row = &cluster->workers.rows[worker];
            (void)add_sandbox(
                cluster, worker,
                (uint32_t)rng_below(
                    &rng, (row->cpu_capacity - row->cpu_committed) / 4 + 1),
                (uint32_t)rng_below(
                    &rng,
                    (row->memory_capacity - row->memory_committed) / 4 + 1));
        }
        if (rng_below(&rng, 2) == 0) {
            planner_joined(&cluster->planner);
        }
        while (count > 0) {
            double before = greatest_load(cluster);

            assert_true(++plans < 300);
            count = plan(cluster, moves, WORKERS_MAX * PLANNER_OUT_MAX);
            check_budgets(cluster, moves, count);
            for (size_t i = 0; i < count; i++) {
                struct placement_request request =
                    request_of(moves[i].cpu, moves[i].memory);

                if (rng_below(&rng, 10) > 0) {
                    end_move(cluster, &moves[i]);
                    continue;
                }
                planner_ended(&cluster->planner, &moves[i]);
                placement_workers_release(&cluster->workers, moves[i].to,
                                          &request);
                cluster->sandboxes[moves[i].sandbox].sandbox.is_moving = false;
            }
            assert_true(greatest_load(cluster) <= before + 1e-9);
            cluster->now_ms += STEP_MS;
        }
        assert_int_not_equal(planner_state(&cluster->planner), PLANNER_MOVING);
        assert_int_equal(cluster->planner.under_way, 0);
    }
}

static void without_memory_nothing_moves(void **state)
{
    struct cluster *cluster = *state;
    struct planner_move moves[8];
    size_t source;

    add_workers(cluster, 2, 1000, 1000);
    for (int i = 0; i < 9; i++) {
        (void)add_sandbox(cluster, 0, 100, 0);
    }
    mem_fail_after(0);
    assert_err(planner_begin(&cluster->planner, &cluster->workers, 0),
               ERR_NOMEM);
    mem_fail_after(UINT64_MAX);
    assert_ok(planner_begin(&cluster->planner, &cluster->workers, 0));
    assert_true(planner_source(&cluster->planner, &cluster->workers, &source));
    mem_fail_after(0);
    planner_offer(&cluster->planner, &cluster->sandboxes[0].sandbox);
    mem_fail_after(UINT64_MAX);
    assert_int_equal(cluster->planner.skipped.too_many, 1);
    assert_int_equal(
        planner_choose(&cluster->planner, &cluster->workers, NULL, NULL, moves),
        0);
    assert_int_equal(plan(cluster, moves, 8), 3);
}

static void join_with(struct cluster *cluster, int sandboxes)
{
    add_workers(cluster, 2, 1000, 1000);
    for (int i = 0; i < sandboxes; i++) {
        (void)add_sandbox(cluster, 0, 0, 0);
    }
    planner_joined(&cluster->planner);
}

static void sandboxes_without_resources_always_count(void **state)
{
    struct cluster *cluster = *state;

    join_with(cluster, 99);
    (void)add_sandbox(cluster, 0, 0, 64);
    balance(cluster);
    assert_int_equal(cluster->workers.rows[1].sandboxes, 46);
    assert_int_equal(cluster->workers.rows[1].memory_committed, 0);
}

static void a_fuller_worker_gets_its_share_once_it_is_cool(void **state)
{
    struct cluster *cluster = *state;

    join_with(cluster, 20);
    placement_workers_report(&cluster->workers, 0, 500, 200);
    placement_workers_report(&cluster->workers, 1, 700, 401);
    balance(cluster);
    placement_workers_report(&cluster->workers, 1, 0, 900);
    balance(cluster);
    assert_int_equal(cluster->move_count, 0);
    placement_workers_report(&cluster->workers, 1, 700, 400);
    balance(cluster);
    assert_int_equal(cluster->move_count, 10);
}

static void counts_do_not_undo_shedding(void **state)
{
    struct cluster *cluster = *state;

    join_with(cluster, 100);
    cluster->workers.rows[1].has_shed = true;
    balance(cluster);
    assert_int_equal(cluster->move_count, 0);
    placement_workers_report(&cluster->workers, 0, 500, 0);
    balance(cluster);
    assert_int_equal(cluster->move_count, 30);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(small_differences_are_left_alone),
        TEST(a_move_must_improve_it),
        TEST(sandboxes_with_tasks_move_last),
        TEST(a_sandbox_can_stay),
        TEST(workers_that_get_nothing),
        TEST(budgets_limit_what_is_under_way),
        TEST(a_new_worker_gets_its_part_by_number),
        TEST(a_new_worker_gets_its_part_of_equal_ones),
        TEST(a_new_worker_gets_its_part_of_unequal_ones),
        TEST(any_cluster_comes_to_rest),
        TEST(without_memory_nothing_moves),
        TEST(sandboxes_without_resources_always_count),
        TEST(a_fuller_worker_gets_its_share_once_it_is_cool),
        TEST(counts_do_not_undo_shedding),
    };

    return cmocka_run_group_tests_name("planner", tests, NULL, NULL);
}
