/* SPDX-License-Identifier: Apache-2.0
 * Replays the traces by three seeds, and prints what became of the sandboxes.
 *   replay DATA [PLOT]
 * PLOT: an SVG file to write. Exit code 1: a bar was missed. */
#include "base/ensure.h"
#include "bench/replay/bursts.h"
#include "bench/replay/plot.h"
#include "bench/replay/replay.h"
#include "bench/replay/shifting.h"

#include <stdio.h>

enum { SEEDS = 3, LEADER_KILL_MS = 60000, PLAN_MS = 10000, EXIT_USAGE = 64 };

struct contender {
    const char *name;
    struct replay_setup setup;
};

/* A leader is killed about once a minute, and 1 % of the messages are lost. */
#define USUAL(kind, plan_ms)           \
    {.profile = (kind),                \
     .leader_kill_ms = LEADER_KILL_MS, \
     .rebalance_ms = (plan_ms),        \
     .loss_permille = 10}
/* And workers are killed, 5 % of the messages are lost, others are late, and
 * other programs use up to a fifth of each worker. */
#define FAULTY(kind, plan_ms)          \
    {.profile = (kind),                \
     .leader_kill_ms = LEADER_KILL_MS, \
     .rebalance_ms = (plan_ms),        \
     .worker_kill_ms = 60000,          \
     .loss_permille = 50,              \
     .slow_permille = 20,              \
     .other_permille = 200}

enum {
    SPREAD,
    SPREAD_MOVES,
    PACK,
    BALANCED,
    RANDOM,
    FAULTS,
    FAULTS_MOVES,
    FAULTS_PACK,
    FAULTS_BALANCED,
    FAULTS_RANDOM,
    BY_BEST,
    BY_COUNT,
    BY_TWO,
    BY_RANDOM,
    BY_HASH,
    CONTENDERS
};

static const struct contender contenders[CONTENDERS] = {
    [SPREAD] = {"spread", USUAL(PLACEMENT_SPREAD, 0)},
    [SPREAD_MOVES] = {"spread, with moves", USUAL(PLACEMENT_SPREAD, PLAN_MS)},
    [PACK] = {"pack", USUAL(PLACEMENT_PACK, 0)},
    [BALANCED] = {"balanced", USUAL(PLACEMENT_BALANCED, 0)},
    [RANDOM] = {"random", USUAL(PLACEMENT_RANDOM, 0)},
    [FAULTS] = {"faults: spread", FAULTY(PLACEMENT_SPREAD, 0)},
    [FAULTS_MOVES] = {"  spread, with moves",
                      FAULTY(PLACEMENT_SPREAD, PLAN_MS)},
    [FAULTS_PACK] = {"  pack", FAULTY(PLACEMENT_PACK, 0)},
    [FAULTS_BALANCED] = {"  balanced", FAULTY(PLACEMENT_BALANCED, 0)},
    [FAULTS_RANDOM] = {"  random", FAULTY(PLACEMENT_RANDOM, 0)},
    [BY_BEST] = {"reports: the best", {.rival = RIVAL_BEST}},
    [BY_COUNT] = {"  the fewest", {.rival = RIVAL_COUNT}},
    [BY_TWO] = {"  better one of two", {.rival = RIVAL_TWO}},
    [BY_RANDOM] = {"  any with room", {.rival = RIVAL_RANDOM}},
    [BY_HASH] = {"hash of the id", {.rival = RIVAL_HASH}},
};

static const struct {
    const char *name;
    const char *text;
} traces[] = {
    [TRACE_OPENB] = {"openb", "100 workers of many sizes, sandboxes up to a "
                              "whole worker"},
    [TRACE_LLM] = {"llm", "50 equal workers, 48 requests a second in bursts"},
    [TRACE_FILL] = {"fill", "the sizes of openb, until all workers are full"},
};

enum { TRACES = sizeof(traces) / sizeof(traces[0]) };

static struct replay_result results[TRACES][CONTENDERS][SEEDS];

/* --- Figures -------------------------------------------------------------- */

typedef double figure(const struct replay_result *result);

static double placed(const struct replay_result *result)
{
    return 100.0 * (double)result->placed / (double)result->arrivals;
}

static double overloads(const struct replay_result *result)
{
    return 1000.0 * (double)result->overloads / (double)result->arrivals;
}

static double refusals(const struct replay_result *result)
{
    return 1000.0 * (double)result->refusals / (double)result->arrivals;
}

static double moves(const struct replay_result *result)
{
    return 1000.0 * (double)result->moves / (double)result->arrivals;
}

static double difference_mean(const struct replay_result *result)
{
    return result->difference_mean;
}

static double difference_p95(const struct replay_result *result)
{
    return result->difference_p95;
}

static double mean(const struct replay_result *seeds, figure *of)
{
    double sum = 0;

    for (size_t i = 0; i < SEEDS; i++) {
        sum += of(&seeds[i]);
    }
    return sum / SEEDS;
}

static void print_trace(size_t trace)
{
    (void)printf("\n%s: %s\n%-20s %9s %10s %8s %7s %11s %7s\n",
                 traces[trace].name, traces[trace].text, "", "placed %",
                 "overloads", "refused", "moves", "difference", "p95");
    for (size_t i = 0; i < CONTENDERS; i++) {
        const struct replay_result *seeds = results[trace][i];

        (void)printf("%-20s %9.2f %10.1f %8.1f %7.1f %11.1f %7.1f\n",
                     contenders[i].name, mean(seeds, placed),
                     mean(seeds, overloads), mean(seeds, refusals),
                     mean(seeds, moves), mean(seeds, difference_mean),
                     mean(seeds, difference_p95));
    }
}

/* --- Bars ----------------------------------------------------------------- */

struct bar {
    const char *text;
    size_t trace;
    size_t contender;
    figure *of;
    double bar;
    bool is_least; /* or the most that is allowed */
};

static const struct bar bars[] = {
    {"openb placed, spread, %", TRACE_OPENB, SPREAD, placed, 99.2, true},
    {"openb placed, pack, %", TRACE_OPENB, PACK, placed, 99.9, true},
    {"llm difference, spread, mean", TRACE_LLM, SPREAD, difference_mean, 32,
     false},
    {"llm difference, spread, p95", TRACE_LLM, SPREAD, difference_p95, 45,
     false},
};

/* What the run itself says about a figure that is not good enough. */
static void print_reason(const struct replay_result *seeds, bool is_placed)
{
    uint64_t unplaced = 0;
    uint64_t big = 0;
    double calm = 0;

    for (size_t i = 0; i < SEEDS; i++) {
        unplaced += seeds[i].arrivals - seeds[i].placed;
        big += seeds[i].unplaced_big;
        calm += seeds[i].calm_mean / SEEDS;
    }
    if (is_placed) {
        (void)printf("        %llu had no worker; %llu of them need more than "
                     "half of the largest one\n",
                     (unsigned long long)unplaced, (unsigned long long)big);
    } else {
        (void)printf("        the mean is %.1f without the ten seconds after "
                     "each loss of a leader\n",
                     calm);
    }
}

static bool check(const struct bar *bar)
{
    const struct replay_result *seeds = results[bar->trace][bar->contender];
    double value = mean(seeds, bar->of);
    bool is_met = bar->is_least ? value >= bar->bar : value <= bar->bar;

    (void)printf(
        "%s  %-36s %7.2f  (%s %g; by seed:", is_met ? "ok    " : "MISSED",
        bar->text, value, bar->is_least ? "at least" : "at most", bar->bar);
    for (size_t i = 0; i < SEEDS; i++) {
        (void)printf(" %.2f", bar->of(&seeds[i]));
    }
    (void)printf(")\n");
    if (!is_met) {
        print_reason(seeds, bar->of == placed);
    }
    return is_met;
}

static bool check_overloads(void)
{
    uint64_t count = 0;
    uint64_t placed_count = 0;

    for (size_t i = 0; i < TRACES * CONTENDERS * SEEDS; i++) {
        const struct replay_result *result = &results[0][0][0] + i;

        if (contenders[i / SEEDS % CONTENDERS].setup.rival == RIVAL_NONE) {
            count += result->overloads;
            placed_count += result->placed;
        }
    }
    (void)printf("\n%s  overloads by Quorate, of %llu placements: %llu\n",
                 count == 0 ? "ok    " : "MISSED",
                 (unsigned long long)placed_count, (unsigned long long)count);
    return count == 0;
}

/* Moves must help, and no sandbox may move again soon. */
static bool check_moves(void)
{
    double without = mean(results[TRACE_OPENB][SPREAD], difference_mean);
    double with = mean(results[TRACE_OPENB][SPREAD_MOVES], difference_mean);
    uint64_t again = 0;

    for (size_t i = 0; i < TRACES * CONTENDERS * SEEDS; i++) {
        again += (&results[0][0][0] + i)->moved_again;
    }
    (void)printf("%s  openb difference with moves, mean     %7.2f  (without: "
                 "%.2f)\n%s  sandboxes that moved again within a minute: "
                 "%llu\n",
                 with < without ? "ok    " : "MISSED", with, without,
                 again == 0 ? "ok    " : "MISSED", (unsigned long long)again);
    return with < without && again == 0;
}

/* A fourth worker joins three with 10,000 sandboxes. */
static bool check_join(const char *dir)
{
    static const struct replay_setup setup = {.loss_permille = 10,
                                              .leader_kill_ms = LEADER_KILL_MS,
                                              .rebalance_ms = 100};
    bool is_good = true;

    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct replay_result result;
        struct trace trace;
        bool is_met;

        trace_open(&trace, TRACE_JOIN, seed, dir);
        replay_run(&trace, &setup, seed, &result);
        trace_close(&trace);
        is_met = result.even_ms > 0 && result.even_ms <= 60000 &&
                 result.moves * 10 <= result.fewest_moves * 11 &&
                 result.moved_again == 0;
        (void)printf("%s  a fourth worker joins: even after %llu s, by %llu "
                     "moves (fewest: %llu; again: %llu)\n",
                     is_met ? "ok    " : "MISSED",
                     (unsigned long long)result.even_ms / 1000,
                     (unsigned long long)result.moves,
                     (unsigned long long)result.fewest_moves,
                     (unsigned long long)result.moved_again);
        replay_result_close(&result);
        is_good = is_good && is_met;
    }
    return is_good;
}

/* Shedding must leave at most a third of the overload. */
static bool check_shifting(void)
{
    static const char *const names[] = {"even counts", "shed_load",
                                        "an oracle"};
    double overloaded_s[SHIFTING_METHODS] = {0};
    bool is_met;

    (void)printf("\nshifting: 20 workers, 2,000 sandboxes without resources, "
                 "one hour\n%-20s %26s %7s\n",
                 "", "overloaded worker-seconds", "moves");
    for (int i = 0; i < SHIFTING_METHODS; i++) {
        double moved = 0;

        for (uint64_t seed = 1; seed <= SEEDS; seed++) {
            struct shifting_result result =
                shifting_run((enum shifting_method)i, seed);

            overloaded_s[i] += (double)result.overloaded_s / SEEDS;
            moved += (double)result.moves / SEEDS;
        }
        (void)printf("%-20s %26.0f %7.0f\n", names[i], overloaded_s[i], moved);
    }
    is_met = 3 * overloaded_s[SHIFTING_SHED] <= overloaded_s[SHIFTING_COUNTS];
    (void)printf("%s  shed_load leaves at most a third of the overload\n",
                 is_met ? "ok    " : "MISSED");
    return is_met;
}

/* Random readings sometimes stay apart for so long that they rightly count. So
 * one burst in a hundred may be uneven. */
static bool check_burst(const char *name, struct burst_setup setup)
{
    enum { BURSTS = 1000 };
    double first[2] = {0};
    int uneven[2] = {0};

    (void)printf("%-8s %-11s", name,
                 setup.has_caller ? "servers" : "sandboxes");
    for (int i = 0; i < 2; i++) {
        double fullest = 0;

        setup.uses_latest = i == 1;
        for (uint64_t seed = 1; seed <= BURSTS; seed++) {
            struct burst_result result = burst_run(setup, seed);

            fullest += result.fullest / BURSTS;
            first[i] += (double)result.first / BURSTS;
            uneven[i] += result.fullest > 1.25;
        }
        (void)printf(" %12.2f %7d %6.0f", fullest, uneven[i], first[i]);
    }
    (void)printf("\n");
    return setup.readings == BURST_HOT ? first[0] <= first[1]
                                       : uneven[0] <= BURSTS / 100;
}

static bool check_bursts(void)
{
    static const char *const names[] = {"jumping", "boot", "dip", "hot"};
    bool is_met = true;

    (void)printf("\nbursts: 1,000 times 900 without resources on three "
                 "workers. The fullest over\nthe mean, the bursts above 1.25, "
                 "and what the first worker gets\n%-20s %27s %27s\n",
                 "CPU readings", "by what has lasted", "by the latest");
    for (int i = 0; i < 2 * BURST_READINGS; i++) {
        const struct burst_setup setup = {
            .readings = (enum burst_readings)(i / 2), .has_caller = i % 2 == 1};

        is_met = check_burst(names[i / 2], setup) && is_met;
    }
    (void)printf("%s  only a lasting difference directs a burst\n",
                 is_met ? "ok    " : "MISSED");
    return is_met;
}

static void write_plot(const char *path)
{
    static const struct {
        const char *name;
        size_t contender;
    } lines[] = {{"hash of the id", BY_HASH},
                 {"better one of two", BY_TWO},
                 {"random", RANDOM},
                 {"spread", SPREAD}};
    struct plot_line plotted[4];

    for (size_t i = 0; i < 4; i++) {
        const struct replay_result *result =
            &results[TRACE_LLM][lines[i].contender][0];

        plotted[i] = (struct plot_line){.name = lines[i].name,
                                        .values = result->differences,
                                        .count = result->difference_count};
    }
    plot_write(path, plotted, 4);
}

int main(int argc, char *argv[])
{
    bool is_good;

    if (argc < 2 || argc > 3) {
        (void)fprintf(stderr, "usage: replay DATA [PLOT]\n");
        return EXIT_USAGE;
    }
    (void)printf("Means of %d seeds. Overloads, refusals by workers and moves "
                 "are for 1,000 sandboxes.\nThe difference is between the "
                 "workers with the most and the least load: percent of\n"
                 "processors + percent of memory.\n",
                 SEEDS);
    for (size_t i = 0; i < TRACES; i++) {
        for (uint64_t seed = 0; seed < SEEDS; seed++) {
            struct trace trace;

            trace_open(&trace, (enum trace_name)i, seed + 1, argv[1]);
            for (size_t j = 0; j < CONTENDERS; j++) {
                replay_run(&trace, &contenders[j].setup, seed + 1,
                           &results[i][j][seed]);
            }
            trace_close(&trace);
        }
        print_trace(i);
    }
    is_good = check_overloads();
    for (size_t i = 0; i < sizeof(bars) / sizeof(bars[0]); i++) {
        is_good = check(&bars[i]) && is_good;
    }
    is_good = check_moves() && is_good;
    is_good = check_join(argv[1]) && is_good;
    is_good = check_shifting() && is_good;
    is_good = check_bursts() && is_good;
    if (argc == 3) {
        write_plot(argv[2]);
    }
    for (size_t i = 0; i < TRACES * CONTENDERS * SEEDS; i++) {
        replay_result_close(&results[0][0][0] + i);
    }
    return is_good ? 0 : 1;
}
