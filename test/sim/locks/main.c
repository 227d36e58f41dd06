/* SPDX-License-Identifier: Apache-2.0
 * Runs seeds, each in a process of its own: `locks FIRST COUNT`. A single seed
 * prints its steps. */
#include "base/ensure.h"
#include "sim/locks/world.h"

#include <ftw.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    EXIT_USAGE = 64,
    FORMING_MS = 3000,
    DURATION_MS = 30000,
    DIR_SIZE = 256,
    DIR_DEPTH = 8,
    TALLY_SEEDS_MIN = 20,
};

struct world world;
struct tally *tally;

uint32_t draw(uint32_t bound)
{
    return (uint32_t)rng_below(&world.rng, bound);
}

uint32_t draw_between(uint32_t low, uint32_t high)
{
    return low + draw(high - low + 1);
}

bool chance(uint32_t percent)
{
    return draw(100) < percent;
}

void trace(const char *format, ...)
{
    va_list args;

    if (world.is_traced) {
        printf("%6" PRIu64 " ", world.now_ms);
        va_start(args, format);
        (void)vprintf(format, args);
        va_end(args);
        printf("\n");
    }
}

void world_fail(const char *format, ...)
{
    va_list args;

    printf("seed %" PRIu64 " fails: at %" PRIu64 " ms ", world.seed,
           world.now_ms);
    va_start(args, format);
    (void)vprintf(format, args);
    va_end(args);
    printf("; replay with: make sim-locks SEED=%" PRIu64 "\n", world.seed);
    _exit(1);
}

void world_tick(void)
{
    world.now_ms++;
    members_step();
    callers_step();
    holders_step();
}

void world_pass(uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i++) {
        world_tick();
    }
}

/* Half of the clocks are as wrong as they may be, and in the worse direction:
 * fast on members, and slow on holders. */
static void make_hosts(void)
{
    for (size_t i = 0; i < HOSTS; i++) {
        struct host *host = &world.hosts[i];
        uint32_t worst = i < MEMBERS ? 2 * DRIFT_MAX_PPM : 0;

        (void)snprintf(host->name, sizeof(host->name), "%c%zu@sim",
                       i < MEMBERS ? 'm' : 'c', i + 1);
        host->boot_us = (uint64_t)draw_between(1, 100000) * PPM;
        host->rate_ppm = PPM - DRIFT_MAX_PPM +
                         (chance(50) ? worst : draw(2 * DRIFT_MAX_PPM + 1));
    }
}

static void pass_with_faults(uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i++) {
        faults_step();
        world_tick();
    }
    faults_repair();
}

static void run(const char *root)
{
    char dir[DIR_SIZE + 16];

    rng_init(&world.rng, world.seed);
    world.latency_ms = 1U << draw(5);
    make_hosts();
    (void)snprintf(dir, sizeof(dir), "%s/first", root);
    members_begin(dir);
    callers_begin();
    world_pass(FORMING_MS);
    holders_begin(DURATION_MS);
    faults_begin();
    pass_with_faults(DURATION_MS / 2);
    if (world.seed % 4 == 3) {
        (void)snprintf(dir, sizeof(dir), "%s/second", root);
        restore_into_new_cluster(dir);
    }
    pass_with_faults(DURATION_MS / 2);
    holders_finish();
    oracle_check_history();
}

static int remove_file(const char *path, const struct stat *file, int type,
                       struct FTW *place)
{
    (void)file;
    (void)type;
    (void)place;
    return remove(path);
}

static bool passes(uint64_t seed)
{
    const char *tmp = getenv("TMPDIR");
    char root[DIR_SIZE];
    int status = 0;
    pid_t child;

    (void)snprintf(root, sizeof(root), "%s/quorate-sim-XXXXXX",
                   tmp != NULL ? tmp : "/tmp");
    ensure(mkdtemp(root) != NULL);
    world.seed = seed;
    child = fork();
    if (child == 0) {
        run(root);
        _exit(0);
    }
    ensure(child > 0 && waitpid(child, &status, 0) == child);
    (void)nftw(root, remove_file, DIR_DEPTH, FTW_DEPTH | FTW_PHYS);
    if (WIFSIGNALED(status)) {
        printf("seed %" PRIu64 " ends with signal %d; replay with: "
               "make sim-locks SEED=%" PRIu64 "\n",
               seed, WTERMSIG(status), seed);
    }
    return status == 0;
}

static bool has_done_everything(void)
{
    return tally->grants > 0 && tally->renewals > 0 && tally->expiries > 0 &&
           tally->writes > 0 && tally->unowned_writes > 0 &&
           tally->deletions > 0 && tally->restores > 0;
}

int main(int argc, char **argv)
{
    uint64_t first;
    uint64_t count;
    char rest;
    bool is_ok;

    if (argc != 3 || sscanf(argv[1], "%" SCNu64 "%c", &first, &rest) != 1 ||
        sscanf(argv[2], "%" SCNu64 "%c", &count, &rest) != 1) {
        (void)fprintf(stderr, "usage: locks FIRST COUNT\n");
        return EXIT_USAGE;
    }
    setlinebuf(stdout);
    tally = mmap(NULL, sizeof(*tally), PROT_READ | PROT_WRITE,
                 MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ensure(tally != MAP_FAILED);
    world.is_traced = count == 1;
    for (uint64_t i = 0; i < count; i++) {
        if (!passes(first + i)) {
            return 1;
        }
    }
    is_ok = count < TALLY_SEEDS_MIN || has_done_everything();
    printf("sim-locks: %s, %" PRIu64 " seeds: %" PRIu64 " grants, %" PRIu64
           " renewals, %" PRIu64 " expiries, %" PRIu64 " writes, %" PRIu64
           " without an epoch, %" PRIu64 " deletions, %" PRIu64 " restores\n",
           is_ok ? "ok" : "FAILED, since something never happened", count,
           tally->grants, tally->renewals, tally->expiries, tally->writes,
           tally->unowned_writes, tally->deletions, tally->restores);
    return is_ok ? 0 : 1;
}
