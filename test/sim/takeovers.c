/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/takeovers.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/rng.h"
#include "takeover/successor.h"
#include "takeover/terms.h"
#include "takeover/verdict.h"
#include "takeover/witness.h"

enum { LEADER, FOLLOWER, NEWCOMER, HOSTS };
enum { STEP_MS = 20, CALM_MS = 3000, RUN_MS = 30000, PAUSE_MS = 200 };
enum { KEYS = 4, HISTORY = 8, OLD_CLUSTER = 1, OLD_OWNER = 2, NEW_CLUSTER = 3 };

/* The first three have no other fault, and the first two must end in service.
 */
enum story {
    CLEAN_SWITCHOVER,
    LOST_LEADER,
    LOST_TAKEOVER,
    FAULTS,
    STORIES = 8
};

enum action { LOOK, BEAT, CLAIM, FENCE, OBJECT, READ, WRITE };

struct content {
    struct pg_cluster row;
    uint64_t versions[KEYS];
};

struct statement {
    enum { IDLE, SENT, EXECUTED } phase;
    uint64_t due_ms;
    enum action action;
    struct database binding;
    bool has_acted;
    struct row_sighting seen;
    uint8_t key;
    uint64_t version;
};

struct host {
    uint64_t id;
    uint64_t rate;   /* of its clock, in percent */
    uint64_t cut_ms; /* until then it doesn't reach the database */
    uint64_t new_owner;
    enum action next;
    struct statement probe;
    struct statement request;
    struct row_sighting last;
    struct lease_limit limit;
    struct successor successor;
    struct witness witness;
};

struct world {
    struct rng rng;
    uint64_t now_ms;
    bool has_faults;
    struct settings settings;
    struct worker worker;
    struct map workers;
    struct database log;
    struct host hosts[HOSTS];
    struct database_server server;
    struct content history[HISTORY]; /* after the last commits, newest first */
    uint64_t known[KEYS];            /* to users */
    uint64_t lease_end_ms;
    struct takeovers_counts *counts;
    const char *fault;
};

static bool one_in(struct world *world, uint64_t count)
{
    return rng_below(&world->rng, count) == 0;
}

static uint64_t clock_ms(const struct world *world, const struct host *host)
{
    return 1000 + world->now_ms * host->rate / 100;
}

static bool lacks_known_writes(const struct world *world)
{
    for (size_t i = 0; i < KEYS; i++) {
        if (world->history[0].versions[i] < world->known[i]) {
            return true;
        }
    }
    return false;
}

/* --- The database --------------------------------------------------------- */

static struct content *commit(struct world *world)
{
    memmove(world->history + 1, world->history,
            (HISTORY - 1) * sizeof(world->history[0]));
    return world->history;
}

static void promote(struct world *world, uint64_t lost_commits)
{
    const struct content kept = world->history[lost_commits];

    world->counts->lost_takeovers +=
        kept.row.owner != world->history[0].row.owner;
    for (size_t i = 0; i < HISTORY; i++) {
        world->history[i] = kept;
    }
    world->server.timeline++;
    world->counts->lossy_switchovers += lacks_known_writes(world);
}

static bool accepts(const struct world *world, const struct host *host,
                    const struct statement *statement)
{
    const struct pg_cluster *row = &world->history[0].row;
    const struct database *binding = &statement->binding;
    const struct row_sighting *watched = &host->successor.last;

    if (statement->action == OBJECT) {
        return row->owner == watched->row.owner &&
               row->generation == watched->row.generation;
    }
    if (statement->action == FENCE) {
        return server_is_same(&watched->server, &world->server) &&
               row_stands_still(&watched->row, row) &&
               row->terms.obstacle == PG_OBSTACLE_NONE;
    }
    if (!server_is_same(&binding->server, &world->server) ||
        row->owner != binding->owner) {
        return false;
    }
    return statement->action == CLAIM
               ? row->generation < binding->generation
               : row->generation == binding->generation &&
                     row->beat >= binding->beat;
}

/* The successor starts the sandboxes at once, and one of them writes. */
static void fence(struct world *world, const struct host *host)
{
    if (world->now_ms < world->lease_end_ms) {
        world->fault = "a lease outlasts a takeover";
    } else if (lacks_known_writes(world)) {
        world->fault = "a successor takes over a database with a loss";
    }
    commit(world)->row.owner = host->new_owner;
    world->known[0] = ++commit(world)->versions[0];
    world->counts->takeovers++;
}

static void act(struct world *world, const struct host *host,
                const struct statement *statement)
{
    if (statement->action == BEAT || statement->action == CLAIM) {
        struct pg_cluster *row = &commit(world)->row;

        row->beat = statement->action == BEAT ? row->beat + 1 : 1;
        row->generation = statement->binding.generation;
        row->server = world->server;
        row->terms = statement->seen.row.terms;
    } else if (statement->action == FENCE) {
        fence(world, host);
    } else if (statement->action == OBJECT) {
        commit(world)->row.terms.obstacle = PG_OBSTACLE_GONE_BACK;
    } else if (statement->action == WRITE) {
        commit(world)->versions[statement->key]++;
    }
}

static void execute(struct world *world, const struct host *host,
                    struct statement *statement)
{
    statement->has_acted = accepts(world, host, statement);
    if (statement->has_acted) {
        act(world, host, statement);
    }
    statement->seen.row = world->history[0].row;
    statement->seen.server = world->server;
    statement->version = world->history[0].versions[statement->key];
}

/* --- Members -------------------------------------------------------------- */

static struct standing standing_of(const struct world *world,
                                   const struct host *host)
{
    static const struct database unbound = {.key = 0};
    bool is_new = host == &world->hosts[NEWCOMER];
    bool leads = host != &world->hosts[FOLLOWER];
    const struct database *log = is_new ? &unbound : &world->log;

    return (struct standing){.settings = &world->settings,
                             .now_ms = clock_ms(world, host),
                             .cluster = is_new ? NEW_CLUSTER : OLD_CLUSTER,
                             .log = log,
                             .stored = log,
                             .is_ready = true,
                             .is_leader = leads,
                             .leads = leads,
                             .trusts_log = true,
                             .has_quorum = true,
                             .has_voters = true,
                             .is_only_voter = leads,
                             .has_used_database = true,
                             .has_terms = true,
                             .is_held = is_new,
                             .predecessors = is_new};
}

static void start(struct world *world, size_t index)
{
    struct host *host = &world->hosts[index];

    witness_close(&host->witness);
    *host = (struct host){.id = index + 1,
                          .rate = 99 + rng_below(&world->rng, 3),
                          .successor.candidate = rng_next(&world->rng)};
    witness_init(&host->witness);
}

static void bind_server(struct world *world,
                        const struct database_server *server)
{
    world->log.generation++;
    world->log.server = *server;
    world->log.is_suspect = false;
}

static void check_rows(const struct world *world, struct witness *witness)
{
    int rv = server_is_same(&witness->promoted, &world->server) ? 0 : ERR_BUSY;
    struct row_progress seen;
    struct fields rest;
    struct bytes id;
    struct buf rows;

    witness_begin_check(witness, &rows);
    rest = fields_of(buf_bytes(&rows));
    while (rv == 0 && witness_take_row(&rest, &id, &seen)) {
        const struct row_progress found = {
            {world->history[0].versions[id.data[0]]}};

        rv = row_progress_is_before(&found, &seen) ? ERR_STATE_LOST : 0;
    }
    buf_close(&rows);
    witness_end_check(witness, witness->generation, &witness->promoted, rv);
}

static void prove(struct world *world, struct host *host, bool leads)
{
    struct witness *witness = &host->witness;
    enum witness_step step = witness_next(
        witness, &world->log, &host->probe.seen.row, leads ? host->id : 0);

    world->log.is_suspect = true;
    if (step == WITNESS_CHECK) {
        check_rows(world, witness);
    } else if (step == WITNESS_TELL) {
        witness_take_proof(&world->hosts[LEADER].witness, host->id,
                           witness->generation, &witness->promoted);
    } else if (step == WITNESS_CONTINUE) {
        world->counts->proven_switchovers++;
        bind_server(world, &witness->promoted);
    }
}

static void judge(struct world *world, struct host *host,
                  const struct standing *me)
{
    const struct row_sighting *seen = &host->probe.seen;
    bool has_beaten = host->probe.action == BEAT && host->probe.has_acted;
    enum database_verdict verdict =
        verdict_of(me, &seen->server, &seen->row, host->probe.binding.beat);

    witness_see_server(&host->witness, me->log, &host->limit, &seen->server,
                       me->now_ms);
    if (verdict == DATABASE_IS_CURRENT) {
        witness_see_current(&host->witness, seen, has_beaten);
        host->next = me->leads ? BEAT : LOOK;
    } else if (verdict == DATABASE_IS_UNCLAIMED) {
        host->next = me->leads ? CLAIM : LOOK;
    } else if (verdict == DATABASE_HAS_FAILED_OVER) {
        bind_server(world, &seen->server);
    } else if (verdict == DATABASE_LACKS_COMMITS) {
        witness_note_loss(&host->witness);
        world->log.is_suspect = true;
    } else if (verdict == DATABASE_MAY_LACK_COMMITS ||
               verdict == DATABASE_STAYS_SUSPECT) {
        prove(world, host, me->leads);
    }
    lease_limit_extend(&host->limit, me->log, &host->last, seen, has_beaten);
    host->last = *seen;
}

static void send_probe(struct world *world, struct host *host,
                       const struct standing *me)
{
    enum successor_plan plan = successor_plan(&host->successor, me);

    host->probe.action = me->log->is_suspect ? LOOK : host->next;
    host->next = LOOK;
    if (host->probe.action == LOOK && plan != SUCCESSOR_WATCH) {
        host->probe.action = plan == SUCCESSOR_OBJECT ? OBJECT : FENCE;
        host->new_owner = plan == SUCCESSOR_FENCE_HERE
                              ? me->cluster
                              : host->successor.candidate;
    }
    host->probe.seen.row.terms = terms_of(me, &world->workers, false);
    witness_send_probe(&host->witness);
}

static void send_statement(struct world *world, struct host *host,
                           struct statement *statement)
{
    const struct standing me = standing_of(world, host);

    *statement =
        (struct statement){.binding = *me.log, .seen.sent_ms = me.now_ms};
    statement->binding.beat = host->witness.beat;
    if (statement == &host->probe) {
        send_probe(world, host, &me);
    } else if (!me.log->is_suspect) {
        statement->action = one_in(world, 2) ? READ : WRITE;
        statement->key = (uint8_t)rng_below(&world->rng, KEYS);
    }
}

static void take_probe(struct world *world, struct host *host)
{
    const struct standing me = standing_of(world, host);
    struct statement *probe = &host->probe;

    if (probe->binding.generation != me.log->generation) {
        return;
    }
    probe->seen.arrived_us = 1000 * me.now_ms;
    (void)successor_see(&host->successor, &me, &probe->seen, &probe->binding);
    if (!me.is_held) {
        judge(world, host, &me);
    }
}

/* A lost answer leaves a write that only a reader learns of. */
static void take_answer(struct world *world, struct host *host)
{
    const struct statement *request = &host->request;
    const struct row_progress progress = {{request->version}};

    if (request->action != LOOK && request->has_acted && !one_in(world, 4) &&
        witness_takes_answer(&host->witness, request->binding.generation)) {
        witness_note_row(&host->witness, bytes_of(&request->key, 1), &progress);
        world->known[request->key] =
            u64_max(world->known[request->key], request->version);
    }
}

static void advance(struct world *world, struct host *host,
                    struct statement *statement)
{
    uint64_t delay_ms;

    if (world->now_ms < u64_max(statement->due_ms, host->cut_ms)) {
        return;
    }
    delay_ms = world->has_faults && one_in(world, 40) ? 3000 : 2 * STEP_MS;
    if (statement->phase == IDLE) {
        send_statement(world, host, statement);
        statement->phase = SENT;
    } else if (statement->phase == SENT) {
        execute(world, host, statement);
        statement->phase = EXECUTED;
    } else {
        (statement == &host->probe ? take_probe : take_answer)(world, host);
        statement->phase = IDLE;
        delay_ms += PAUSE_MS;
    }
    statement->due_ms = world->now_ms + rng_below(&world->rng, delay_ms);
}

/* It renews a lease whenever it may, for a worker with a slow clock. */
static void run_member(struct world *world, struct host *host)
{
    static const struct membership membership = {.voters = {LEADER + 1},
                                                 .voter_count = 1,
                                                 .learners = {FOLLOWER + 1},
                                                 .learner_count = 1};
    const struct worker *worker = &world->worker;
    const struct lease_request request = {.settings = &world->settings,
                                          .log = &world->log,
                                          .worker = worker,
                                          .now_ms = clock_ms(world, host)};

    witness_follow_log(&host->witness, &world->log);
    witness_follow_members(&host->witness, &membership, request.now_ms,
                           worker->term_ms);
    advance(world, host, &host->request);
    advance(world, host, &host->probe);
    if (lease_limit_allows(&host->limit, &request)) {
        world->lease_end_ms = world->now_ms + worker->term_ms +
                              (uint64_t)worker->extension_ms * 100 / 99;
    }
}

/* --- A run ---------------------------------------------------------------- */

static void inject_fault(struct world *world)
{
    bool is_lossy = !world->server.is_synchronous && one_in(world, 2);

    if (one_in(world, 150)) {
        struct host *host = &world->hosts[rng_below(&world->rng, HOSTS)];

        host->cut_ms = world->now_ms + rng_below(&world->rng, 14000);
    } else if (one_in(world, 600)) {
        start(world, rng_below(&world->rng, HOSTS));
    } else if (one_in(world, 400)) {
        promote(world, is_lossy ? rng_below(&world->rng, HISTORY) : 0);
    }
}

static void open_world(struct world *world, uint64_t story)
{
    int rv;

    world->settings = (struct settings){.postgres_failover = true,
                                        .postgres_hold = true,
                                        .vote = true,
                                        .adopt_after_ms = 5000,
                                        .ttl_leader_ms = 4000,
                                        .election_timeout_ms = 500};
    world->worker =
        (struct worker){.lease = 1,
                        .term_ms = one_in(world, 2) ? 4000 : 5000,
                        .extension_ms = one_in(world, 2) ? 0 : 2000};
    map_init(&world->workers, 1, 0);
    rv = map_put(&world->workers, bytes_of_string("worker"), &world->worker);
    ensure(rv == 0);
    world->server = (struct database_server){
        .system = 1,
        .timeline = 1,
        .is_synchronous = story >= FAULTS && one_in(world, 4)};
    world->log = (struct database){.key = 1,
                                   .owner = OLD_OWNER,
                                   .generation = 1,
                                   .server = world->server,
                                   .rule = LEASE_RULE_ON};
    world->history[0].row = (struct pg_cluster){
        .key = 1, .cluster = OLD_CLUSTER, .owner = OLD_OWNER};
    for (size_t i = 0; i < HOSTS; i++) {
        start(world, i);
    }
}

static void step(struct world *world, uint64_t story)
{
    world->has_faults = story >= FAULTS && world->now_ms >= CALM_MS;
    if (world->has_faults) {
        inject_fault(world);
    } else if (world->now_ms == CALM_MS && story == CLEAN_SWITCHOVER) {
        promote(world, 0);
    } else if (world->now_ms == CALM_MS) {
        world->hosts[LEADER].cut_ms = RUN_MS;
    } else if (story == LOST_TAKEOVER &&
               world->history[0].row.owner != OLD_OWNER) {
        promote(world, 2); /* the fence, and the successor's write */
        world->hosts[LEADER].cut_ms = 0;
    }
    run_member(world, &world->hosts[LEADER]);
    run_member(world, &world->hosts[FOLLOWER]);
    advance(world, &world->hosts[NEWCOMER], &world->hosts[NEWCOMER].probe);
    if (server_is_same(&world->log.server, &world->server) &&
        lacks_known_writes(world)) {
        world->fault = "the cluster continues after a loss";
    }
}

const char *takeovers_count(uint64_t seed, struct takeovers_counts *counts)
{
    struct world world = {.counts = counts};
    uint64_t story = seed % STORIES;

    rng_init(&world.rng, seed);
    open_world(&world, story);
    for (; world.now_ms < RUN_MS && world.fault == NULL;
         world.now_ms += STEP_MS) {
        step(&world, story);
    }
    for (size_t i = 0; i < HOSTS; i++) {
        witness_close(&world.hosts[i].witness);
    }
    map_close(&world.workers);
    if (world.fault != NULL) {
        return world.fault;
    }
    if (story == CLEAN_SWITCHOVER && world.lease_end_ms < RUN_MS) {
        return "a switchover without a loss stops the cluster";
    }
    return story == LOST_LEADER && world.history[0].row.owner == OLD_OWNER
               ? "nobody takes over"
               : NULL;
}

const char *takeovers_run(uint64_t seed)
{
    struct takeovers_counts counts = {.takeovers = 0};

    return takeovers_count(seed, &counts);
}
