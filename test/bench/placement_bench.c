/* SPDX-License-Identifier: Apache-2.0
 * How long the choice of a worker takes, by the number of workers: for requests
 * of 16 sizes, as applications have, and if each one has another size. Then a
 * plan of 100 moves for a million sandboxes on 1,000 workers.
 *
 * All rounds make the same decisions, and the least time of each one counts. So
 * other programs hardly matter, and what takes longer by itself still shows.
 *   placement_bench [DECISIONS] */
#include "base/mem.h"
#include "bench/measure.h"
#include "placement/planner.h"

enum {
    SIZES = 16,
    ROUNDS = 10,
    MEMORY = 65536,
    PLANS = 100,
    PLAN_MOVES = 100,
    PLAN_WORKERS = 1000,
    PLAN_SANDBOXES = 1000, /* on a worker, in the mean */
};

static struct placement_candidate any_worker(struct rng *rng)
{
    return (struct placement_candidate){
        .cpu_capacity = 16000 + (uint32_t)rng_below(rng, 3) * 8000,
        .memory_capacity = MEMORY,
        .cpu_committed = (uint32_t)rng_below(rng, 8000),
        .memory_committed = (uint32_t)rng_below(rng, MEMORY / 2),
        .sandboxes = (uint32_t)rng_below(rng, 60),
        .cpu_load_permille = (uint16_t)rng_below(rng, 500),
        .is_ready = true,
    };
}

/* Makes the decisions once, and keeps the least time of each. */
static void decide(size_t worker_count, uint32_t sizes, size_t decisions,
                   double *samples)
{
    struct placement_workers workers = {0};
    struct rng rng;

    rng_init(&rng, 1);
    ensure(placement_workers_resize(&workers, worker_count) == 0);
    for (size_t i = 0; i < worker_count; i++) {
        struct placement_candidate worker = any_worker(&rng);

        placement_workers_set(&workers, i, &worker);
    }
    for (size_t i = 0; i < decisions; i++) {
        uint32_t size = (uint32_t)rng_below(&rng, sizes);
        const struct placement_request request = {.cpu = 1 + size % 1000,
                                                  .memory = 1 + size / 1000};
        /* One sandbox comes, and another one ends. */
        struct placement_candidate ended = any_worker(&rng);
        size_t chosen;
        double begin;
        double took;

        placement_workers_set(&workers, rng_below(&rng, worker_count), &ended);
        begin = now_s();
        ensure(placement_choose(&workers, &request, &rng, &chosen) == 0);
        took = now_s() - begin;
        samples[i] = took < samples[i] ? took : samples[i];
        placement_workers_reserve(&workers, chosen, &request);
    }
    placement_workers_close(&workers);
}

static void measure(size_t worker_count, uint32_t sizes, size_t decisions,
                    double *samples)
{
    double p50;

    for (size_t i = 0; i < decisions; i++) {
        samples[i] = 1;
    }
    for (int round = 0; round < ROUNDS; round++) {
        decide(worker_count, sizes, decisions, samples);
    }
    p50 = quantile(samples, decisions, 0.5);
    (void)printf("%5zu workers, %s  p50 %6.2f us  p99 %6.2f us\n", worker_count,
                 sizes == SIZES ? "16 sizes      " : "any size      ", p50,
                 quantile(samples, decisions, 0.99));
}

/* --- Plans ---------------------------------------------------------------- */

struct crowd {
    struct planner_sandbox *sandboxes; /* owned */
    size_t count;
};

/* From half to one and a half times the mean. */
static void fill(struct placement_workers *workers, struct crowd *crowds)
{
    struct rng rng;

    rng_init(&rng, 2);
    ensure(placement_workers_resize(workers, PLAN_WORKERS) == 0);
    for (size_t i = 0; i < PLAN_WORKERS; i++) {
        struct placement_candidate row = {.is_ready = true,
                                          .cpu_capacity = 128000,
                                          .memory_capacity = 800000};
        size_t count = PLAN_SANDBOXES / 2 + rng_below(&rng, PLAN_SANDBOXES);

        crowds[i].sandboxes =
            mem_alloc_array(count, sizeof(*crowds[i].sandboxes));
        ensure(crowds[i].sandboxes != NULL);
        crowds[i].count = count;
        for (size_t j = 0; j < count; j++) {
            struct planner_sandbox *sandbox = &crowds[i].sandboxes[j];

            sandbox->id = i * PLAN_SANDBOXES * 2 + j;
            sandbox->cpu = 10 + (uint32_t)rng_below(&rng, 100);
            sandbox->memory = 100 + (uint32_t)rng_below(&rng, 500);
            row.cpu_committed += sandbox->cpu;
            row.memory_committed += sandbox->memory;
        }
        row.sandboxes = (uint32_t)count;
        placement_workers_set(workers, i, &row);
    }
}

/* Returns how many moves there are. */
static size_t plan(const struct placement_workers *workers,
                   const struct crowd *crowds)
{
    struct planner planner = {0};
    struct planner_move moves[PLANNER_OUT_MAX];
    size_t count = 0;
    size_t source;

    ensure(planner_begin(&planner, workers, 1) == 0);
    while (count < PLAN_MOVES && planner_source(&planner, workers, &source)) {
        for (size_t i = 0; i < crowds[source].count; i++) {
            planner_offer(&planner, &crowds[source].sandboxes[i]);
        }
        count += planner_choose(&planner, workers, NULL, NULL, moves);
    }
    planner_close(&planner);
    return count;
}

static void measure_plans(double *samples)
{
    static struct crowd crowds[PLAN_WORKERS];
    struct placement_workers workers = {0};
    size_t moves = 0;
    double p50;

    fill(&workers, crowds);
    for (size_t i = 0; i < PLANS; i++) {
        double begin = now_s();

        moves = plan(&workers, crowds);
        samples[i] = now_s() - begin;
    }
    p50 = quantile(samples, PLANS, 0.5);
    (void)printf("plan of %zu moves  p50 %.2f ms  least %.2f ms\n", moves,
                 p50 / 1e3, quantile(samples, PLANS, 0) / 1e3);
    for (size_t i = 0; i < PLAN_WORKERS; i++) {
        mem_free(crowds[i].sandboxes);
    }
    placement_workers_close(&workers);
}

int main(int argc, char *argv[])
{
    static const size_t counts[] = {3, 100, 1000, 4096};
    static double samples[SAMPLES_MAX];
    size_t decisions = argc > 1 ? strtoul(argv[1], NULL, 10) : 20000;

    ensure(decisions > 0 && decisions <= SAMPLES_MAX);
    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        measure(counts[i], SIZES, decisions, samples);
        measure(counts[i], 1000000, decisions, samples);
    }
    measure_plans(samples);
    return 0;
}
