/* SPDX-License-Identifier: Apache-2.0
 * One trace alone is too thin for so many workers, so copies of it lie over one
 * another, each with another beginning. */
#include "bench/replay/trace.h"

#include "base/ensure.h"
#include "base/mem.h"
#include "base/rng.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    LINES_MAX = 20000,
    FIELDS_MAX = 4,
    ARRIVALS_MAX = 200000,
    OPENB_WORKERS = 100,
    OPENB_FASTER = 60, /* a minute of the trace is a second */
    OPENB_LIFE_MAX_S = 24 * 3600,
    LLM_WORKERS = 50,
    LLM_COPIES = 8,
    LLM_TOKEN_MS = 50,
    FILL_A_SECOND = 50,
    JOIN_SANDBOXES = 10000,
};

struct table {
    uint64_t (*lines)[FIELDS_MAX]; /* owned */
    size_t count;
};

static struct table read_table(const char *dir, const char *name)
{
    struct table table = {.lines =
                              mem_alloc_array(LINES_MAX, sizeof(*table.lines))};
    char path[4096];
    char line[128];
    FILE *file;

    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    file = fopen(path, "r");
    if (file == NULL) {
        perror(path);
    }
    ensure(file != NULL);
    ensure(table.lines != NULL);
    while (fgets(line, sizeof(line), file) != NULL) {
        char *next = line;

        ensure(table.count < LINES_MAX);
        for (size_t i = 0; i < FIELDS_MAX; i++) {
            table.lines[table.count][i] = strtoull(next, &next, 10);
        }
        table.count++;
    }
    ensure(fclose(file) == 0);
    return table;
}

static void add(struct trace *trace, struct arrival arrival)
{
    ensure(trace->arrival_count < ARRIVALS_MAX);
    trace->arrivals[trace->arrival_count++] = arrival;
}

static int compare(const void *left, const void *right)
{
    const struct arrival *a = left;
    const struct arrival *b = right;

    if (a->at_ms == b->at_ms) { /* the same order everywhere */
        return memcmp(a, b, sizeof(*a));
    }
    return a->at_ms > b->at_ms ? 1 : -1;
}

/* --- openb ---------------------------------------------------------------- */

/* Draws nodes without taking one twice. */
static void openb_workers(struct trace *trace, const char *dir, struct rng *rng)
{
    struct table nodes = read_table(dir, "openb_nodes.txt");
    uint64_t left = 0;

    for (size_t i = 0; i < nodes.count; i++) {
        left += nodes.lines[i][0];
    }
    trace->worker_count = OPENB_WORKERS;
    for (size_t i = 0; i < OPENB_WORKERS; i++) {
        uint64_t skip = rng_below(rng, left--);
        size_t line = 0;

        while (skip >= nodes.lines[line][0]) {
            skip -= nodes.lines[line++][0];
        }
        nodes.lines[line][0]--;
        trace->workers[i] =
            (struct shape){.cpu = (uint32_t)nodes.lines[line][1],
                           .memory = (uint32_t)nodes.lines[line][2],
                           .slots = (uint32_t)nodes.lines[line][1] / 1000 * 2};
    }
    mem_free(nodes.lines);
}

static uint64_t all_cpu(const struct trace *trace)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < trace->worker_count; i++) {
        sum += trace->workers[i].cpu;
    }
    return sum;
}

/* Makes the times absolute and leaves out the first tenth, in which little
 * happens. Returns the length of the rest. */
static uint64_t prepare_pods(struct table *pods)
{
    size_t first = pods->count / 10;
    uint64_t time = 0;

    for (size_t i = 0; i < pods->count; i++) {
        time = i <= first ? 0 : time + pods->lines[i][0];
        pods->lines[i][0] = time;
        if (pods->lines[i][1] > OPENB_LIFE_MAX_S) {
            pods->lines[i][1] = OPENB_LIFE_MAX_S;
        }
    }
    pods->count -= first;
    memmove(pods->lines, pods->lines + first,
            pods->count * sizeof(*pods->lines));
    return time + 1;
}

static void openb(struct trace *trace, const char *dir, struct rng *rng)
{
    struct table pods = read_table(dir, "openb_pods.txt");
    uint64_t length_s = prepare_pods(&pods);
    uint64_t used = 0; /* by one copy: thousandths of a core x seconds */
    uint64_t copies;

    openb_workers(trace, dir, rng);
    for (size_t i = 0; i < pods.count; i++) {
        used += pods.lines[i][1] * pods.lines[i][2];
    }
    copies = (all_cpu(trace) * 7 / 10 * length_s + used / 2) / used;
    for (uint64_t copy = 0; copy < copies; copy++) {
        uint64_t shift_s = rng_below(rng, length_s);

        for (size_t i = 0; i < pods.count; i++) {
            const uint64_t *pod = pods.lines[i];
            uint64_t at_ms =
                (pod[0] + shift_s) % length_s * 1000 / OPENB_FASTER;

            if (at_ms < trace->end_ms) {
                add(trace, (struct arrival){
                               .at_ms = at_ms,
                               .life_ms = pod[1] * 1000 / OPENB_FASTER + 1,
                               .cpu = (uint32_t)pod[2],
                               .memory = (uint32_t)pod[3]});
            }
        }
    }
    mem_free(pods.lines);
}

static void fill(struct trace *trace, const char *dir, struct rng *rng)
{
    struct table pods = read_table(dir, "openb_pods.txt");
    uint64_t left;
    double at_ms = 0;

    openb_workers(trace, dir, rng);
    left = all_cpu(trace);
    while (left > 0) {
        const uint64_t *pod = pods.lines[rng_below(rng, pods.count)];
        double part = ((double)rng_below(rng, 1 << 30) + 1) / (1 << 30);

        at_ms -= log(part) * 1000 / FILL_A_SECOND;
        add(trace, (struct arrival){.at_ms = (uint64_t)at_ms,
                                    .life_ms = UINT32_MAX,
                                    .cpu = (uint32_t)pod[2],
                                    .memory = (uint32_t)pod[3]});
        left -= left < pod[2] ? left : pod[2];
    }
    trace->end_ms = (uint64_t)at_ms + 10000;
    mem_free(pods.lines);
}

/* --- Requests to language models ------------------------------------------ */

static void llm(struct trace *trace, const char *dir, struct rng *rng)
{
    struct table requests = read_table(dir, "azure_llm.txt");
    uint64_t length_ms = 1000;

    trace->worker_count = LLM_WORKERS;
    for (size_t i = 0; i < LLM_WORKERS; i++) {
        trace->workers[i] =
            (struct shape){.cpu = 16000, .memory = 8192, .slots = 64};
    }
    for (size_t i = 0; i < requests.count; i++) {
        length_ms += requests.lines[i][0];
    }
    for (int copy = 0; copy < LLM_COPIES; copy++) {
        uint64_t time_ms = rng_below(rng, length_ms);

        for (size_t i = 0; i < requests.count; i++) {
            const uint64_t *request = requests.lines[i];

            time_ms = (time_ms + request[0]) % length_ms;
            if (time_ms < trace->end_ms) {
                add(trace, (struct arrival){
                               .at_ms = time_ms,
                               .life_ms = 1000 + LLM_TOKEN_MS * request[2],
                               .cpu = 1000,
                               .memory = 256 + (uint32_t)request[1] / 4});
            }
        }
    }
    mem_free(requests.lines);
}

/* --- A worker that joins -------------------------------------------------- */

static void join(struct trace *trace)
{
    trace->worker_count = 4;
    trace->join_ms = 20 * 1000;
    trace->end_ms = 100 * 1000;
    for (size_t i = 0; i < trace->worker_count; i++) {
        trace->workers[i] = (struct shape){
            .cpu = 64000, .memory = 262144, .slots = JOIN_SANDBOXES};
    }
    for (uint64_t i = 0; i < JOIN_SANDBOXES; i++) {
        add(trace,
            (struct arrival){
                .at_ms = i, .life_ms = UINT32_MAX, .cpu = 10, .memory = 40});
    }
}

void trace_open(struct trace *trace, enum trace_name name, uint64_t seed,
                const char *dir)
{
    struct rng rng;

    rng_init(&rng, seed * 3 + name);
    *trace = (struct trace){
        .workers = mem_alloc_array(OPENB_WORKERS, sizeof(struct shape)),
        .arrivals = mem_alloc_array(ARRIVALS_MAX, sizeof(struct arrival))};
    ensure(trace->workers != NULL);
    ensure(trace->arrivals != NULL);
    switch (name) {
    case TRACE_OPENB:
        trace->warm_ms = 1500 * 1000;
        trace->end_ms = 3500 * 1000;
        openb(trace, dir, &rng);
        break;
    case TRACE_LLM:
        trace->warm_ms = 200 * 1000;
        trace->end_ms = 800 * 1000;
        llm(trace, dir, &rng);
        break;
    case TRACE_FILL:
        fill(trace, dir, &rng);
        break;
    case TRACE_JOIN:
        join(trace);
        break;
    }
    qsort(trace->arrivals, trace->arrival_count, sizeof(struct arrival),
          compare);
}

void trace_close(struct trace *trace)
{
    mem_free(trace->workers);
    mem_free(trace->arrivals);
    *trace = (struct trace){0};
}
