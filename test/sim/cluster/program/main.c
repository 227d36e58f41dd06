/* SPDX-License-Identifier: Apache-2.0
 * The command line. README.md has examples. */
#include "sim/cluster/program/program.h"

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <malloc.h>
#include <sched.h>
#include <stdlib.h>

enum {
    EXIT_USAGE = 64,
    MAPPED_SIZE_MIN = 256 * 1024,
    HEAP_KEPT_SIZE = 32 * 1024 * 1024
};

static const char usage[] =
    "usage: cluster [OPTION...] [NAME=NUMBER...]\n"
    "  --seed N      the first seed (0), or another seed for a plan\n"
    "  --seeds N     runs so many seeds; without it, one seed shows its steps\n"
    "  --seconds N   runs seeds for so long\n"
    "  --faults N    skips seeds whose plans have fewer faults\n"
    "  --jobs N      so many at a time (one for each CPU)\n"
    "  --until RULE  ends at the first failure whose rule matches this "
    "pattern\n"
    "  --plan FILE   takes the shape and the faults from a file\n"
    "  --shrink N    shrinks the plan of a failure, in at most N runs\n"
    "  --record      prints only the decisions of the workers, as terms\n"
    "  --decisions   prints only the decisions of the nodes about merges\n"
    "  NAME=NUMBER   pins a field of the shape, or the weight of a fault\n";

struct options {
    struct batch_config batch;
    bool has_seed;
    enum shown recorded;
    uint64_t shrink_runs;
    const char *plan_file;
};

static _Noreturn void refuse(const char *argument)
{
    (void)fprintf(stderr, "cluster: wrong argument %s\n%s", argument, usage);
    exit(EXIT_USAGE);
}

static uint64_t number_of(const char *text, uint64_t min, uint64_t max)
{
    char *end;
    uint64_t number;

    errno = 0;
    number = strtoull(text, &end, 10);
    if (errno != 0 || *text < '0' || *text > '9' || *end != '\0' ||
        number < min || number > max) {
        refuse(text);
    }
    return number;
}

static uint64_t count_cpus(void)
{
    cpu_set_t cpus;
    const int count =
        sched_getaffinity(0, sizeof(cpus), &cpus) == 0 ? CPU_COUNT(&cpus) : 1;

    return count < CHILDREN_MAX ? (uint64_t)count : CHILDREN_MAX;
}

static struct options parse_options(int argc, char **argv)
{
    static const struct option known[] = {
        {"seed", required_argument, NULL, 'f'},
        {"seeds", required_argument, NULL, 'n'},
        {"seconds", required_argument, NULL, 't'},
        {"faults", required_argument, NULL, 'm'},
        {"jobs", required_argument, NULL, 'j'},
        {"until", required_argument, NULL, 'u'},
        {"plan", required_argument, NULL, 'p'},
        {"shrink", required_argument, NULL, 's'},
        {"record", no_argument, NULL, 'r'},
        {"decisions", no_argument, NULL, 'd'},
        {NULL, 0, NULL, 0}};
    struct options options = {.batch.jobs = count_cpus()};
    int option;

    while ((option = getopt_long(argc, argv, "", known, NULL)) != -1) {
        switch (option) {
        case 'f':
            options.batch.first = number_of(optarg, 0, INT64_MAX);
            options.has_seed = true;
            break;
        case 'n':
            options.batch.count = number_of(optarg, 1, INT64_MAX);
            break;
        case 't':
            options.batch.seconds = number_of(optarg, 1, INT32_MAX);
            break;
        case 'm':
            options.batch.faults_min = number_of(optarg, 1, PLAN_FAULTS_MAX);
            break;
        case 'j':
            options.batch.jobs = number_of(optarg, 1, CHILDREN_MAX);
            break;
        case 'u':
            options.batch.until = optarg;
            break;
        case 'p':
            options.plan_file = optarg;
            break;
        case 's':
            options.shrink_runs = number_of(optarg, 1, INT32_MAX);
            break;
        case 'r':
        case 'd':
            options.recorded = option == 'r' ? SHOW_RECORD : SHOW_DECISIONS;
            break;
        default:
            refuse(argv[optind - 1]);
        }
    }
    options.batch.pins = argv + optind;
    return options;
}

static void read_plan(const char *path, struct plan *plan)
{
    FILE *file = fopen(path, "re");
    size_t line;

    if (file == NULL) {
        refuse(path);
    }
    line = plan_parse(plan, file);
    (void)fclose(file); /* only read from */
    if (line != 0) {
        (void)fprintf(stderr, "%s:%zu: this is no line of a plan\n", path,
                      line);
        exit(EXIT_USAGE);
    }
}

static bool record(const struct plan *plan, enum shown shown)
{
    struct child_result result;

    children_start(plan, shown);
    children_await(&result);
    return result.outcome.rule[0] == '\0';
}

static bool show(struct plan *plan, uint64_t shrink_runs)
{
    struct child_result result;

    plan_print(plan, stdout);
    children_start(plan, SHOW_STEPS);
    children_await(&result);
    if (result.outcome.rule[0] == '\0') {
        printf("sim-cluster: ok, seed %" PRIu64 ", hash %08x\n", plan->seed,
               result.outcome.hash);
        return true;
    }
    children_print_failure(&result);
    if (shrink_runs > 0) {
        const size_t count = plan->count;

        shrink(plan, &result.outcome, shrink_runs);
        printf("# \"%s\" also fails with %zu of the %zu faults:\n",
               result.outcome.rule, plan->count, count);
        plan_print(plan, stdout);
    }
    return false;
}

int main(int argc, char **argv)
{
    static struct plan plan;
    struct options options = parse_options(argc, argv);
    struct batch_config *batch = &options.batch;
    const char *wrong = plan_draw(&plan, batch->first, batch->pins);

    if (wrong != NULL) {
        refuse(wrong);
    }
    setlinebuf(stdout);
    /* Members use little of their large tables, which a reused block would have
     * to clear at each start. Small blocks are reused. */
    (void)mallopt(M_MMAP_THRESHOLD, MAPPED_SIZE_MIN);
    (void)mallopt(M_TRIM_THRESHOLD, HEAP_KEPT_SIZE);
    if (options.plan_file != NULL) {
        read_plan(options.plan_file, &plan);
        batch->first = options.has_seed ? batch->first : plan.seed;
        batch->plan = &plan;
        plan.seed = batch->first;
    }
    if (options.recorded != SHOW_NOTHING) {
        return record(&plan, options.recorded) ? 0 : 1;
    }
    if (batch->count == 0 && batch->seconds == 0) {
        return show(&plan, options.shrink_runs) ? 0 : 1;
    }
    batch->count = batch->count == 0 ? UINT64_MAX : batch->count;
    return batch_run(batch) ? 0 : 1;
}
