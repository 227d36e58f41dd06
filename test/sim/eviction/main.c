/* SPDX-License-Identifier: Apache-2.0
 *   eviction FIRST COUNT
 * Runs these seeds, and ends at the first failure. A single seed prints its
 * steps, each with the time and the index of the log. The first seeds stand for
 * the cases of cases.c. */
#include "sim/eviction/world.h"

#include <ftw.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    FAULTY_TICKS = 1200,
    FINAL_TICKS = 3000, /* at most */
    DELAY_MAX_MS = 6000,
    EVENTS_MAX = 2000, /* of a tick */
    EXIT_USAGE = 64,
};

struct world world;
static bool is_traced;
static char root[256];
static char abort_text[96];

void world_trace(const char *format, ...)
{
    va_list args;

    if (is_traced) {
        printf("%6d ms %4d: ", (int)world.now_ms, (int)world.index);
        va_start(args, format);
        vprintf(format, args);
        va_end(args);
        putchar('\n');
    }
}

void world_fail(const char *problem)
{
    printf("seed %llu fails: %s; replay with: make sim-eviction SEED=%llu\n",
           (unsigned long long)world.seed, problem,
           (unsigned long long)world.seed);
    exit(1);
}

static void on_abort(int signal_number)
{
    (void)signal_number;
    (void)!write(STDOUT_FILENO, abort_text, strlen(abort_text));
}

/* --- Time ----------------------------------------------------------------- */

static void delay(struct host *host, size_t queue, uint64_t ms)
{
    host->free_ms[queue] = u64_max(host->free_ms[queue], world.now_ms + ms);
}

void world_schedule(struct host *host, size_t queue, struct event event)
{
    struct event *copy = mem_alloc(sizeof(event) + event.bytes.size);
    struct list *next = &world.events;
    uint8_t *room;

    ensure(copy != NULL);
    delay(host, queue,
          draw(100) < world.late_percent ? draw(DELAY_MAX_MS >> draw(8)) : 0);
    room = (uint8_t *)(copy + 1);
    *copy = event;
    copy->bytes = bytes_copy_to(&room, event.bytes);
    copy->host = host;
    copy->run = host->run;
    copy->due_ms = host->free_ms[queue];
    while (next->prev != &world.events &&
           LIST_ENTRY(next->prev, struct event, link)->due_ms > copy->due_ms) {
        next = next->prev;
    }
    list_append(next, &copy->link);
}

static struct event *take_event(uint64_t until_ms)
{
    return list_is_empty(&world.events) ||
                   LIST_ENTRY(world.events.next, struct event, link)->due_ms >
                       until_ms
               ? NULL
               : LIST_ENTRY(list_take_first(&world.events), struct event, link);
}

static void free_event(struct event *event)
{
    pg_job_free(event->job);
    mem_free(event);
}

void world_tick(void)
{
    struct event *event;

    world.now_ms += TICK_MS;
    if (world.now_ms > (uint64_t)2 * FINAL_TICKS * TICK_MS) {
        world_fail("a case makes no progress");
    }
    for (size_t i = 0; i < HOSTS; i++) {
        if (world.hosts[i].is_running && world.hosts[i].is_outdated) {
            files_replace_outdated(&world.hosts[i]);
        }
        if (world.hosts[i].is_running) {
            world.hosts[i].node.now_ms = world.now_ms;
            host_tick(&world.hosts[i]);
        }
    }
    for (size_t i = 0;
         i < EVENTS_MAX && (event = take_event(world.now_ms)) != NULL; i++) {
        if (event->run == event->host->run) {
            event->happen(event);
            host_turn(event->host);
        } else if (event->job != NULL) {
            event->happen(event);
        }
        free_event(event);
        if (world.is_changed) {
            oracle_check();
        }
    }
}

/* --- Faults --------------------------------------------------------------- */

static struct host *leader(void)
{
    return &world.hosts[world.leadership.leader - 1];
}

/* The host leads, and the first learner that is reachable is the standby. */
static void change_voters(struct host *host)
{
    struct membership *now = &world.leadership.membership;
    uint32_t voters = draw(3) > 0 ? 3 : 1 + draw(HOSTS);
    uint32_t learners = draw(3);
    uint32_t stride = 1 + draw(HOSTS - 1);

    *now = (struct membership){0};
    for (uint32_t i = 0; i < HOSTS && i < voters + learners; i++) {
        uint64_t id = (host->id - 1 + (uint64_t)i * stride) % HOSTS + 1;

        world_trace("%s %d", i < voters ? "voter" : "learner", (int)id);
        *(i < voters ? &now->voters[now->voter_count++]
                     : &now->learners[now->learner_count++]) = id;
    }
    sim_elect(host);
}

static void change_leader(struct host *host)
{
    if (membership_roles(&world.leadership.membership, host->id) ==
        ROLE_VOTER) {
        sim_elect(host);
    }
}

static void crash(struct host *host)
{
    host_crash(host);
    if (host == leader() || draw(3) == 0) {
        host_start(host);
    }
}

static void cut_links(struct host *host)
{
    for (size_t i = 0; i < HOSTS; i++) {
        host->is_cut[i] = draw(2) == 0;
    }
    world_trace("member %d loses links", (int)host->id);
    hosts_link();
}

static void stall(struct host *host)
{
    delay(host, draw(2) == 0 ? QUEUE_LOG : draw(QUEUES),
          draw(3 * DELAY_MAX_MS));
}

static void fill_disk(struct host *host)
{
    host->is_full = true;
}

static void begin_leaving(struct host *host)
{
    host->flags = MEMBER_STOPPING | MEMBER_LEAVING;
    hosts_link();
}

static void repair(struct host *host)
{
    memset(host->is_cut, 0, sizeof(host->is_cut));
    host->is_full = false;
    host->flags = 0;
    if (!host->is_running) {
        host_start(host);
        if (draw(2) == 0) {
            sim_install_snapshot(host);
        }
    }
    hosts_link();
}

static void prune_database(struct host *host)
{
    sql_prune(u64_minus(host->applied, 1));
}

static void fail_over(struct host *host)
{
    (void)host;
    if (draw(2) == 0) {
        world.standby = world.primary;
    } else if (world.database_percent > 0) {
        sql_fail_over();
    }
}

static void accept_loss(struct host *host)
{
    if (consensus_is_leader(&host->node)) {
        eviction_accept_loss(&host->node);
    }
}

static void delete_item(struct host *host)
{
    (void)host;
    sql_delete_item(draw(IDS));
}

/* One file or the whole directory, of one member or of all. */
static void go_back(void)
{
    static const unsigned choices[] = {FILE_ENTRIES, FILE_ENTRIES, FILE_STATES,
                                       FILES_ALL};
    unsigned which = choices[draw(sizeof(choices) / sizeof(choices[0]))];

    files_go_back(draw(2) == 0 ? &world.hosts[draw(HOSTS)] : NULL, which);
}

/* Each seed has its own rates, and leaves out some kinds of faults. */
static void run_with_faults(void)
{
    static void (*const faults[])(struct host *) = {
        change_voters,     change_voters,
        change_leader,     crash,
        cut_links,         stall,
        fill_disk,         begin_leaving,
        sim_save_snapshot, sim_install_snapshot,
        prune_database,    fail_over,
        delete_item};
    enum { FAULTS = sizeof(faults) / sizeof(faults[0]) };
    uint32_t call_ticks = 2U << draw(4);
    uint32_t repair_ticks = 8U << draw(4);
    uint32_t rates[FAULTS]; /* in 1,000 ticks */
    /* The oracle is less strict afterwards, so most seeds go without that. */
    bool goes_back = world.seed % 3 == 0;
    size_t copy_tick = draw(FAULTY_TICKS / 2);
    size_t back_tick = copy_tick + 1 + draw(FAULTY_TICKS / 3);

    for (size_t i = 0; i < FAULTS; i++) {
        rates[i] = draw(3) == 0 ? 0 : 2U << draw(4);
    }
    for (size_t ticks = 0; ticks < FAULTY_TICKS; ticks++) {
        struct host *host = &world.hosts[draw(HOSTS)];

        for (size_t i = 0; i < FAULTS && host->is_running; i++) {
            if (draw(1000) < rates[i]) {
                faults[i](host);
            }
        }
        if (goes_back && ticks == copy_tick) {
            files_copy();
        } else if (goes_back && ticks == back_tick) {
            go_back();
        }
        if (draw(repair_ticks) == 0) {
            repair(host);
            accept_loss(leader());
            operator_act(draw(IDS),
                         draw(3) == 0 ? KEPT_STEP_ERASE : KEPT_STEP_ADOPT);
        }
        if (draw(call_ticks) == 0) {
            caller_act(host, draw(IDS));
        }
        if (draw(2) == 0) {
            owner_act(draw(IDS));
        }
        world_tick();
    }
}

/* --- A seed --------------------------------------------------------------- */

/* Loads each sandbox once, and returns what is left to do, or NULL. */
static const char *load_all(bool is_loaded[IDS])
{
    const char *left = NULL;

    for (size_t id = 0; id < IDS; id++) {
        is_loaded[id] |= world.facts[id].evicted == 0 ||
                         world.facts[id].is_lost || world.facts[id].is_exposed;
        if (!is_loaded[id]) {
            must(eviction_load(&leader()->node, id_of(id), NULL, NULL));
            left = "a sandbox can't be loaded";
        }
    }
    return left;
}

static void run_without_faults(void)
{
    bool is_loaded[IDS] = {false};
    const char *left = "";

    world_trace("all faults end");
    world.late_percent = 0;
    for (size_t i = 0; i < HOSTS; i++) {
        repair(&world.hosts[i]);
    }
    for (size_t ticks = 0; left != NULL; ticks++) {
        if (ticks == FINAL_TICKS) {
            world_fail(left);
        }
        accept_loss(leader());
        operator_act(ticks % IDS, KEPT_STEP_ADOPT);
        world_tick();
        left = oracle_unfinished();
        left = left != NULL ? left : load_all(is_loaded);
    }
}

static int remove_file(const char *path, const struct stat *file, int type,
                       struct FTW *place)
{
    (void)file;
    (void)type;
    (void)place;
    return remove(path);
}

static void remove_root(void)
{
    (void)nftw(root, remove_file, HOSTS, FTW_DEPTH | FTW_PHYS);
}

static void run(uint64_t seed)
{
    static const uint32_t database_percents[] = {0, 0, 40, 100};
    static void (*const cases[])(void) = {
        case_entry_of_a_migrated_sandbox,
        case_tombstone_of_a_predecessor,
        case_all_entries_go_back,
        case_only_the_digest_shows_a_loss,
        case_only_the_leader_looks,
        case_the_only_replica_is_away,
        case_a_holder_falls_behind_the_horizon,
        case_an_item_is_deleted,
        case_an_item_is_deleted_after_the_pass,
        case_a_copy_arrives_after_the_removal,
        case_a_copy_arrives_after_the_successor,
        case_a_deleted_item_returns_after_a_migration,
        case_a_late_tombstone_replaces_a_deleted_item,
        case_the_holder_fails_during_the_only_eviction,
        case_a_deleted_item_returns_after_a_removal};
    const bool is_case = seed < sizeof(cases) / sizeof(cases[0]);
    struct event *event;

    (void)snprintf(
        abort_text, sizeof(abort_text),
        "seed %llu aborts; replay with: make sim-eviction SEED=%llu\n",
        (unsigned long long)seed, (unsigned long long)seed);
    memset(&world, 0, sizeof(world));
    world.seed = seed;
    world.now_ms = TICK_MS;
    rng_init(&world.rng, seed);
    world.late_percent = is_case ? 0 : 1U << draw(5);
    world.database_percent = database_percents[seed % 4];
    /* These two begin with the data of an old release. */
    world.version =
        is_case && (cases[seed] == case_only_the_digest_shows_a_loss ||
                    cases[seed] == case_only_the_leader_looks)
            ? COMMAND_VERSION_5
            : COMMAND_VERSION_MAX;
    world.page_max = 1 + draw(IDS + 1);
    list_init(&world.events);
    command_machine_init(&world.committed.machine, 1, oracle_event, NULL);
    for (uint8_t i = 0; i < HOSTS; i++) {
        struct host *host = &world.hosts[i];

        (void)snprintf(host->dir, sizeof(host->dir), "%s/%d", root, i);
        must(mkdir(host->dir, 0700));
        host->id = i + 1U;
        files_open(host);
    }
    change_voters(&world.hosts[0]);
    owner_attach();
    sql_bind();
    for (size_t i = 0; i < HOSTS; i++) {
        host_start(&world.hosts[i]);
    }
    (is_case ? cases[seed] : run_with_faults)();
    run_without_faults();
    for (size_t i = 0; i < HOSTS; i++) {
        host_crash(&world.hosts[i]);
        files_close(&world.hosts[i]);
        must(nftw(world.hosts[i].dir, remove_file, 1, FTW_DEPTH | FTW_PHYS));
    }
    while ((event = take_event(UINT64_MAX)) != NULL) {
        free_event(event);
    }
    command_machine_close(&world.committed.machine);
}

int main(int argc, char **argv)
{
    const char *dir = getenv("TMPDIR");
    unsigned long long first;
    unsigned long long count;
    char rest;

    if (argc != 3 || sscanf(argv[1], "%llu%c", &first, &rest) != 1 ||
        sscanf(argv[2], "%llu%c", &count, &rest) != 1) {
        (void)fprintf(stderr, "usage: eviction FIRST COUNT\n");
        return EXIT_USAGE;
    }
    (void)snprintf(root, sizeof(root), "%s/quorate-sim-XXXXXX",
                   dir != NULL ? dir : "/tmp");
    if (mkdtemp(root) == NULL) {
        perror(root);
        return 1;
    }
    must(atexit(remove_root));
    (void)signal(SIGABRT, on_abort);
    setlinebuf(stdout);
    is_traced = count == 1;
    for (uint64_t i = 0; i < count; i++) {
        run(first + i);
    }
    printf("sim-eviction: ok, %llu seeds\n", count);
    return 0;
}
