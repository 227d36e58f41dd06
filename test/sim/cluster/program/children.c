/* SPDX-License-Identifier: Apache-2.0
 * Each run has a process of its own, because it may end anywhere, and because
 * static variables would carry over. Its outcome is in shared memory. */
#include "base/ensure.h"
#include "sim/cluster/program/program.h"
#include "sim/cluster/system/system.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    CPU_MAX_S = 120,  /* a run that takes longer is in an endless loop ... */
    WALL_MAX_S = 900, /* ... or waits for ever */
};

static struct child {
    pid_t pid; /* 0: the place is free */
    uint64_t seed;
    char dir[DISK_PATH_SIZE];
    struct outcome *outcome;
} children[CHILDREN_MAX];
static size_t count;
static size_t started; /* all so far */

size_t children_count(void)
{
    return count;
}

static struct child *find_child(pid_t pid)
{
    struct child *child = children;

    while (child->pid != pid) {
        child++;
        ensure(child < children + CHILDREN_MAX);
    }
    return child;
}

static const char *temporary_dir(void)
{
    const char *dir = getenv("TMPDIR");

    if (dir != NULL) {
        return dir;
    }
    return access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
}

/* Changes the order of later allocations, so that the two runs of a seed differ
 * if anything depends on addresses. */
static void shuffle_heap(void)
{
    enum { BLOCKS = 4096, SIZES = 1024, STRIDE = 1237 };
    static void *volatile blocks[BLOCKS];

    for (size_t i = 0; i < BLOCKS; i++) {
        blocks[i] = malloc(1 + (i * STRIDE + started) % SIZES);
    }
    for (size_t i = 0; i < BLOCKS; i += 2) {
        free(blocks[(i * STRIDE + 2 * started) % BLOCKS]);
    }
}

/* All paths are relative, so that no frame depends on the directory's name. */
static void run_child(const struct child *child, const struct plan *plan,
                      enum shown shown)
{
    const struct rlimit limit = {.rlim_cur = CPU_MAX_S,
                                 .rlim_max = CPU_MAX_S + 1};

    (void)setrlimit(RLIMIT_CPU, &limit); /* there may be a lower one */
    (void)alarm(WALL_MAX_S);
    ensure(chdir(child->dir) == 0);
    shuffle_heap();
    run_plan(plan, shown, child->outcome);
    exit(0);
}

void children_start(const struct plan *plan, enum shown shown)
{
    struct child *child = find_child(0);

    if (child->outcome == NULL) {
        child->outcome =
            mmap(NULL, sizeof(struct outcome), PROT_READ | PROT_WRITE,
                 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        ensure(child->outcome != MAP_FAILED);
    }
    memset(child->outcome, 0, sizeof(struct outcome));
    (void)snprintf(child->dir, sizeof(child->dir), "%s/quorate-sim-XXXXXX",
                   temporary_dir());
    ensure(mkdtemp(child->dir) != NULL);
    child->seed = plan->seed;
    child->pid = fork();
    ensure(child->pid >= 0);
    if (child->pid == 0) {
        run_child(child, plan, shown);
    }
    count++;
    started++;
}

static uint64_t us_of(struct timeval time)
{
    return (uint64_t)time.tv_sec * PPM + (uint64_t)time.tv_usec;
}

void children_await(struct child_result *ret_result)
{
    struct outcome *outcome = &ret_result->outcome;
    struct rusage usage;
    int status = 0;
    const pid_t pid = wait4(-1, &status, 0, &usage);
    struct child *child;

    ensure(pid > 0);
    child = find_child(pid);
    *ret_result = (struct child_result){.seed = child->seed,
                                        .cpu_us = us_of(usage.ru_utime) +
                                                  us_of(usage.ru_stime),
                                        .outcome = *child->outcome};
    if (status != 0 && outcome->rule[0] == '\0') {
        (void)snprintf(outcome->rule, RULE_SIZE, "%s %d",
                       WIFSIGNALED(status) ? "signal" : "exit code",
                       WIFSIGNALED(status) ? WTERMSIG(status)
                                           : WEXITSTATUS(status));
        (void)snprintf(outcome->failure, FAILURE_SIZE,
                       "the simulator has ended");
    }
    disk_remove_tree(child->dir);
    child->pid = 0;
    count--;
}

void children_print_failure(const struct child_result *result)
{
    printf("seed %" PRIu64 " fails: %s: at %" PRIu64 " ms %s\n", result->seed,
           result->outcome.rule, result->outcome.end_ms,
           result->outcome.failure);
}
