/* SPDX-License-Identifier: Apache-2.0
 * How long the choice of a worker takes, by the number of workers: for requests
 * of 16 sizes, as applications have, and if each one has another size. Then
 * the whole choice of a leader, which first writes the rows of the workers that
 * have changed, by what the sandboxes demand. At last a plan of 100 moves for a
 * million sandboxes on 1,000 workers.
 *
 * All rounds make the same decisions, and the least time of each one counts. So
 * other programs hardly matter, and what takes longer by itself still shows.
 *   placement_bench [DECISIONS] */
#include "base/mem.h"
#include "bench/measure.h"
#include "etf/writer.h"
#include "lib/placement_steps.h"
#include "node/scheduling/internal.h"
#include "placement/planner.h"
#include "registry/tables.h"

enum {
    SIZES = 16,
    ROUNDS = 10,
    MEMORY = 65536,
    LEADER_WORKERS = 4096,
    LEADER_SANDBOXES = 2 * LEADER_WORKERS, /* that come and go */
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

/* --- The choice of a leader ----------------------------------------------- */

struct work {
    const char *name;
    void (*put_options)(struct buf *options);
    bool has_size;
    uint32_t others; /* sandboxes that each worker has besides */
};

static void put_nothing(struct buf *options)
{
    etf_put_map(options, 0);
}

/* Begins #{Option => #{Key => #{... */
static void put_path(struct buf *options, const char *option, const char *key,
                     uint32_t pairs)
{
    etf_put_map(options, 1);
    etf_put_atom(options, option);
    etf_put_map(options, 1);
    etf_put_atom(options, key);
    etf_put_map(options, pairs);
}

static void put_gpu(struct buf *options)
{
    put_path(options, "resources", "custom", 1);
    etf_put_atom(options, "gpu");
    etf_put_u64(options, 1);
}

static void put_ssd(struct buf *options, const char *key)
{
    put_path(options, "placement", key, 1);
    etf_put_atom(options, "disk");
    etf_put_atom(options, "ssd");
}

static void put_required(struct buf *options)
{
    put_ssd(options, "required");
}

static void put_preferred(struct buf *options)
{
    put_ssd(options, "preferred");
}

static void put_label(struct buf *labels, const char *key, const char *value)
{
    etf_put_binary(labels, bytes_of(key, strlen(key)));
    etf_put_binary(labels, bytes_of(value, strlen(value)));
}

static void add_worker(struct node *node, size_t number, uint32_t others)
{
    const struct placement_candidate figures = any_worker(&node->rng);
    struct worker *worker;
    struct buf labels;

    ensure(registry_add_worker(&node->machine.registry,
                               bytes_of(&number, sizeof(number)),
                               &worker) == 0);
    worker->lease = 1 + number;
    worker->serves = SERVES_ALL;
    worker->capacity.cpu = figures.cpu_capacity;
    worker->capacity.memory = figures.memory_capacity;
    worker->committed.cpu = figures.cpu_committed;
    worker->committed.memory = figures.memory_committed;
    worker->sandbox_count = figures.sandboxes + others;
    buf_init(&labels, REGISTRY_LABELS_SIZE_MAX);
    etf_put_map(&labels, 3);
    put_label(&labels, "disk", number % 2 == 0 ? "ssd" : "hdd");
    put_label(&labels, "gpu", "8");
    put_label(&labels, "zone", number % 3 == 0 ? "a" : "b");
    ensure(registry_put_labels(worker, buf_bytes(&labels)) == 0);
    buf_close(&labels);
}

/* Only the parts of a member that a choice needs. */
static struct node *new_leader(uint32_t others)
{
    struct node *node = mem_alloc(sizeof(*node));

    ensure(node != NULL);
    node->scheduling = mem_alloc(sizeof(*node->scheduling));
    ensure(node->scheduling != NULL);
    rng_init(&node->rng, 1);
    registry_init(&node->machine.registry, 1);
    worker_locals_init(node);
    worker_table_init(node);
    for (size_t i = 0; i < LEADER_WORKERS; i++) {
        add_worker(node, i, others);
    }
    return node;
}

static void free_leader(struct node *node)
{
    selection_close(&node->scheduling->selection);
    worker_table_close(node);
    worker_locals_close(node);
    registry_close(&node->machine.registry);
    mem_free(node->scheduling);
    mem_free(node);
}

/* One sandbox comes, and an earlier one ends. */
static void replace(struct registry *registry, size_t number,
                    struct sandbox values, struct worker *worker)
{
    size_t id = number % LEADER_SANDBOXES;
    struct sandbox *sandbox;

    values.id = bytes_of(&id, sizeof(id));
    sandbox = registry_sandbox(registry, values.id);
    if (sandbox != NULL) {
        registry_take_sandbox(registry, sandbox);
        registry_free_sandbox(sandbox);
    }
    ensure(registry_add_sandbox(registry, &values, worker, &sandbox) == 0);
}

static void lead(const struct work *work, struct bytes options,
                 size_t decisions, double *samples)
{
    static const uint64_t replica = 1;
    struct node *node = new_leader(work->others);
    const struct selector_choice choice = {.options = options};
    struct sandbox values = {.spec = options,
                             .options = options,
                             .replicas = &replica,
                             .replica_count = 1,
                             .created_epoch = 1,
                             .epoch = 1};

    for (size_t i = 0; i < decisions; i++) {
        struct placement_request request = {0};
        struct placement_view view;
        double begin;
        double took;

        if (work->has_size) {
            request.cpu = 1 + (uint32_t)rng_below(&node->rng, 1000);
            request.memory = 1 + (uint32_t)rng_below(&node->rng, 1000);
        }
        begin = now_s();
        ensure(selector_choose(node, &request, &choice, &view) == 0);
        took = now_s() - begin;
        samples[i] = took < samples[i] ? took : samples[i];
        values.need.cpu = request.cpu;
        values.need.memory = request.memory;
        replace(&node->machine.registry, i, values, view.workers[view.chosen]);
    }
    free_leader(node);
}

static void measure_leader(const struct work *work, size_t decisions,
                           double *samples)
{
    struct buf options;
    double p50;

    buf_init(&options, REGISTRY_LABELS_SIZE_MAX);
    work->put_options(&options);
    for (size_t i = 0; i < decisions; i++) {
        samples[i] = 1;
    }
    for (int round = 0; round < ROUNDS; round++) {
        lead(work, buf_bytes(&options), decisions, samples);
    }
    buf_close(&options);
    p50 = quantile(samples, decisions, 0.5);
    (void)printf("leader of %d workers, %-34s  p50 %6.2f us  p99 %6.2f us\n",
                 LEADER_WORKERS, work->name, p50,
                 quantile(samples, decisions, 0.99));
}

static void measure_leaders(size_t decisions, double *samples)
{
    static const struct work works[] = {
        {"any size", put_nothing, true, 0},
        {"no resources, 1,000 on each", put_nothing, false, 1000},
        {"a custom resource", put_gpu, false, 0},
        {"any size and a custom resource", put_gpu, true, 0},
        {"any size and a required label", put_required, true, 0},
        {"any size and a preferred label", put_preferred, true, 0},
    };

    for (size_t i = 0; i < sizeof(works) / sizeof(works[0]); i++) {
        measure_leader(&works[i], decisions, samples);
    }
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
    measure_leaders(decisions, samples);
    measure_plans(samples);
    return 0;
}
