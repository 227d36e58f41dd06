/* SPDX-License-Identifier: Apache-2.0
 * Random faults for three members, two workers and two callers: members freeze,
 * stop and restart, links are cut, and orders are carried out, fail or get
 * lost. Every call must get one answer. After the faults, all members must
 * agree, and hold nothing for finished work. Timers are real, so a seed repeats
 * the faults, but not their exact timing.
 *
 *   random_test [SEED [COUNT]] */
#include "base/rng.h"
#include "node/calls/internal.h"
#include "node/consensus/internal.h"
#include "node/scheduling/internal.h"
#include "unit/node/fixture.h"
#include "unit/node/workers/process.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    WORKERS = 2, /* the first remotes; the others call */
    IDS = 5,
    STEPS = 150,
    CLOCK_STEP_MS = 100,
};

static uint64_t seed_first = 1;
static uint64_t seed_count = 1;

struct worker_node {
    char run[REGISTRY_INCARNATION_SIZE + 1];
    uint64_t clock;
    uint64_t epochs[IDS]; /* of the running sandboxes; 0: not running */
};

struct world {
    struct fixture *f;
    struct rng rng;
    struct worker_node workers[WORKERS];
    uint32_t first_call[FIXTURE_REMOTES]; /* on the current link */
    bool is_calm;                         /* no more faults */
};

static uint64_t below(struct world *w, uint64_t limit)
{
    return rng_below(&w->rng, limit);
}

/* --- Members -------------------------------------------------------------- */

static bool is_live(const struct world *w, size_t member)
{
    return w->f->members[member].node != NULL &&
           !w->f->members[member].stands_still;
}

static void disturb_member(struct world *w)
{
    size_t i = below(w, FIXTURE_MEMBERS);
    struct fixture_member *member = &w->f->members[i];

    if (member->node == NULL) {
        fixture_start(w->f, i);
    } else if (member->stands_still) {
        member->stands_still = false;
    } else if (below(w, 3) == 0) {
        fixture_stop(w->f, i);
    } else {
        member->stands_still = true;
    }
}

/* Returns a running member; FIXTURE_MEMBERS: none. */
static size_t choose_member(struct world *w)
{
    size_t first = below(w, FIXTURE_MEMBERS);

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        size_t member = (first + i) % FIXTURE_MEMBERS;

        if (is_live(w, member)) {
            return member;
        }
    }
    return FIXTURE_MEMBERS;
}

/* --- Workers -------------------------------------------------------------- */

static void attach(struct world *w, size_t i)
{
    struct worker_node *worker = &w->workers[i];
    char running[512] = "";
    size_t size = 0;

    for (size_t id = 0; id < IDS; id++) {
        if (worker->epochs[id] != 0) {
            size +=
                (size_t)snprintf(running + size, sizeof(running) - size,
                                 "%s{\"s%zu\",%llu,@}", size == 0 ? "[" : ",",
                                 id, (unsigned long long)worker->epochs[id]);
        }
    }
    (void)snprintf(running + size, sizeof(running) - size, "%s",
                   size == 0 ? "[]" : "]");
    worker->clock += CLOCK_STEP_MS;
    worker_attach(&w->f->remotes[i], worker->run, worker->clock, running,
                  process_os(getpid()));
}

static void begin_run(struct world *w, size_t i)
{
    struct worker_node *worker = &w->workers[i];

    memset(worker->epochs, 0, sizeof(worker->epochs));
    (void)snprintf(worker->run, sizeof(worker->run), "%016llx",
                   (unsigned long long)rng_next(&w->rng));
    attach(w, i);
}

static size_t id_of(const char *text)
{
    const char *at = strstr(text, "id=>\"s");

    assert_non_null(at);
    return strtoul(at + strlen("id=>\"s"), NULL, 10);
}

static void report(struct world *w, size_t i, const char *word, size_t id,
                   uint64_t epoch, const char *term)
{
    remote_tell(&w->f->remotes[i], "quorate", word, "{\"s%zu\", %llu, %s}", id,
                (unsigned long long)epoch, term);
}

static void obey(struct world *w, size_t i, const struct heard *order)
{
    struct worker_node *worker = &w->workers[i];
    bool is_start = strcmp(order->kind, "start") == 0;
    uint64_t chance = w->is_calm ? UINT64_MAX : below(w, 10);
    uint64_t epoch;
    size_t id;

    if (strcmp(order->kind, "lease_lost") == 0) {
        begin_run(w, i);
        return;
    }
    if (chance == 0 || (!is_start && strcmp(order->kind, "stop") != 0 &&
                        strcmp(order->kind, "confirm") != 0)) {
        return;
    }
    id = id_of(order->text);
    epoch = number_of(order->text, "epoch");
    if (is_start && chance == 1) {
        report(w, i, "failed", id, epoch, "reason");
    } else if (is_start) {
        worker->epochs[id] = epoch;
        report(w, i, "started", id, epoch, "@");
    } else if (strcmp(order->kind, "stop") == 0) {
        worker->epochs[id] = 0;
        report(w, i, "stopped", id, epoch, "shutdown");
    } else if (worker->epochs[id] == epoch) {
        report(w, i, "started", id, epoch, "@");
    } else {
        report(w, i, "stopped", id, epoch, "gone");
    }
}

static void work(struct world *w, size_t i)
{
    struct remote *remote = &w->f->remotes[i];
    struct worker_node *worker = &w->workers[i];

    if (remote->peer == NULL) {
        return;
    }
    LIST_FOREACH (item, &remote->heard) {
        obey(w, i, LIST_ENTRY(item, struct heard, link));
    }
    remote_forget(remote);
    if (below(w, 10) == 0) {
        worker->clock += CLOCK_STEP_MS;
        remote_tell(remote, "quorate", "keepalive",
                    "#{incarnation => \"%s\", clock => %llu}", worker->run,
                    (unsigned long long)worker->clock);
    } else if (below(w, 20) == 0) {
        attach(w, i);
    } else if (!w->is_calm && below(w, 10) == 0) {
        (void)remote_ask(remote, "consistency_manager", "register",
                         "[n%d, @, 1]", (int)below(w, IDS));
    } else if (!w->is_calm && below(w, 10) == 0) {
        (void)remote_ask(remote, "consistency_manager", "unregister",
                         "[n%d, @]", (int)below(w, IDS));
    }
}

/* --- Links ---------------------------------------------------------------- */

static void link_up(struct world *w, size_t i)
{
    static const char *const names[FIXTURE_REMOTES] = {
        "w0@127.0.0.1", "w1@127.0.0.1", "c0@127.0.0.1", "c1@127.0.0.1"};
    size_t member = choose_member(w);

    if (w->f->remotes[i].peer != NULL || member == FIXTURE_MEMBERS) {
        return;
    }
    (void)fixture_connect(w->f, i, names[i], member);
    w->first_call[i] = w->f->remotes[i].asked + 1;
    if (i < WORKERS) {
        attach(w, i);
    }
}

/* --- Calls ---------------------------------------------------------------- */

static void call(struct world *w, struct remote *caller)
{
    static const struct {
        const char *module;
        const char *function;
        const char *arguments; /* %d: an id */
    } calls[] = {
        {"quorate", "create_sandbox", "[\"s%d\", {m,f,[]}, #{timeout=>900}]"},
        {"quorate", "create_sandbox",
         "[\"s%d\", {m,f,[]}, #{mode=>available, timeout=>900}]"},
        {"quorate", "create_sandbox",
         "[\"s%d\", {m,f,[]}, #{checkpoint=>#{}, timeout=>900}]"},
        {"quorate", "ensure_sandbox", "[\"s%d\", {m,f,[]}, #{timeout=>900}]"},
        {"quorate", "stop_sandbox", "[\"s%d\"]"},
        {"quorate", "sandbox", "[\"s%d\"]"},
        {"quorate", "retry_sandbox", "[\"s%d\"]"},
        {"quorate", "sleep", "[\"s%d\"]"},
        {"quorate", "wake", "[\"s%d\"]"},
        {"quorate", "move_sandbox", "[\"s%d\", \"w1@127.0.0.1\"]"},
        {"quorate", "pin", "[\"s%d\"]"},
        {"quorate", "change_sandbox", "[\"s%d\", #{priority=>8, rf=>2}]"},
        {"quorate", "change_sandbox", "[\"s%d\", #{priority=>1, rf=>5}]"},
        {"quorate", "cordon", "['w%d@127.0.0.1']"},
        {"quorate", "uncordon", "['w%d@127.0.0.1']"},
        {"quorate", "drain", "['w%d@127.0.0.1', #{timeout=>2000}]"},
        {"quorate", "label_worker", "['w%d@127.0.0.1', #{zone=>a}]"},
        {"state_replicator", "recover_state", "[\"s%d\"]"},
        {"state_replicator", "replicate_state", "[\"s%d\", 7, x]"},
        {"state_replicator", "get_state", "[\"s%d\"]"},
        {"conflict_resolver", "keep_copy", "[\"s%d\", 1, x, y]"},
        {"conflict_resolver", "resolve_duplicate_sandboxes", "[\"s%d\"]"},
        {"node_selector", "select_optimal_node", "[#{cpu => %d}]"},
        {"node_selector", "explain", "[\"s%d\"]"},
        {"load_rebalancer", "needs_rebalancing", "[]"},
        {"load_rebalancer", "rebalance_cluster", "[]"},
        {"quorum_manager", "execute_with_quorum", "[{m, f, [%d]}]"},
        {"quorum_manager", "token", "[]"},
        {"quorum_manager", "transfer_leadership", "['q%d@127.0.0.1']"},
        {"quorate", "subscribe", "[partition, @]"},
        {"consistency_manager", "whereis", "[n%d]"},
        {"conflict_resolver", "conflicts", "[]"},
        {"quorate", "status", "[]"},
        {"quorate", "sandboxes", "[]"},
        {"quorate", "workers", "[]"},
        {"partition_detector", "partition_report", "[]"},
    };
    size_t i = below(w, sizeof(calls) / sizeof(calls[0]));
    char arguments[128];
    const char *at = strstr(calls[i].arguments, "%d");

    if (caller->peer == NULL) {
        return;
    }
    (void)snprintf(arguments, sizeof(arguments), "%s", calls[i].arguments);
    if (at != NULL) {
        size_t size = (size_t)(at - calls[i].arguments);

        (void)snprintf(arguments + size, sizeof(arguments) - size, "%d%s",
                       (int)below(w, IDS), at + 2);
    }
    (void)remote_ask(caller, calls[i].module, calls[i].function, "%s",
                     arguments);
}

/* --- The run -------------------------------------------------------------- */

static void check(const struct world *w)
{
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        const struct node *node = w->f->members[i].node;

        if (node != NULL && node->machine.ending == NULL) {
            registry_check(&node->machine.registry);
            members_check(&node->members);
        }
    }
}

static void step(struct world *w)
{
    size_t member = choose_member(w);

    check(w);
    if (below(w, 12) == 0) {
        disturb_member(w);
    }
    if (member < FIXTURE_MEMBERS && below(w, 30) == 0 &&
        w->f->members[member].node != NULL) {
        w->f->members[member].node->consensus->snapshot.is_wanted = true;
    }
    if (below(w, 30) == 0) {
        fixture_disconnect(w->f, &w->f->remotes[below(w, FIXTURE_REMOTES)]);
    }
    for (size_t i = 0; i < FIXTURE_REMOTES; i++) {
        link_up(w, i);
    }
    for (size_t i = 0; i < WORKERS; i++) {
        work(w, i);
    }
    for (size_t i = WORKERS; i < FIXTURE_REMOTES; i++) {
        call(w, &w->f->remotes[i]);
    }
    for (uint64_t turns = below(w, 30); turns > 0; turns--) {
        fixture_turn(w->f);
    }
}

static void calm_down(struct world *w)
{
    w->is_calm = true;
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        w->f->members[i].stands_still = false;
        if (w->f->members[i].node == NULL) {
            fixture_start(w->f, i);
        }
    }
    (void)fixture_leader(w->f);
}

static bool are_all_answered(struct world *w)
{
    for (size_t i = WORKERS; i < FIXTURE_REMOTES; i++) {
        const struct remote *caller = &w->f->remotes[i];

        for (uint32_t k = w->first_call[i];
             caller->peer != NULL && k <= caller->asked; k++) {
            uint32_t count = remote_count_answers(caller, k);

            assert_true(count <= 1);
            if (count == 0) {
                return false;
            }
        }
    }
    return true;
}

/* Some calls have taken workers out of use. */
static void uncordon(const struct world *w)
{
    struct node *leader = fixture_leader(w->f);

    for (size_t i = 0; i < WORKERS; i++) {
        const struct command command = {.type = COMMAND_CORDON,
                                        .worker = w->f->remotes[i].inbox.node,
                                        .standing.value = WORKER_OPEN};

        consensus_submit(leader, &command);
    }
}

static bool are_all_equal(const struct fixture *f)
{
    uint64_t index = f->node->machine.applied_index;

    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        const struct node *node = f->members[i].node;

        if (node->machine.applied_index != index ||
            node->machine.registry.sandboxes.count !=
                f->node->machine.registry.sandboxes.count) {
            return false;
        }
    }
    return true;
}

/* Keeps the workers going. Their lease renewals add entries to the log, by
 * which a member learns the fate of its earlier proposals. */
static void go_on(struct world *w)
{
    for (size_t i = 0; i < WORKERS; i++) {
        link_up(w, i);
        work(w, i);
    }
}

/* Returns whether each sandbox runs on its worker in the log, and only there.
 */
static bool is_as_wanted(struct world *w)
{
    const struct registry *registry = &w->f->node->machine.registry;

    go_on(w);
    for (size_t id = 0; id < IDS; id++) {
        char name[8];
        const struct sandbox *sandbox;

        (void)snprintf(name, sizeof(name), "s%zu", id);
        sandbox = registry_sandbox(registry, bytes_of_string(name));
        if (sandbox != NULL && sandbox->status != SANDBOX_RUNNING &&
            !registry_status_is_idle(sandbox->status)) {
            return false;
        }
        for (size_t i = 0; i < WORKERS; i++) {
            bool is_here =
                sandbox != NULL && sandbox->worker != NULL &&
                bytes_equal(sandbox->worker->name, w->f->remotes[i].inbox.node);

            if (w->workers[i].epochs[id] != (is_here ? sandbox->epoch : 0)) {
                return false;
            }
        }
    }
    return true;
}

/* Returns whether a member holds nothing for finished calls and placements. */
static bool is_idle(struct world *w, const struct node *node)
{
    const struct worker_local *local;
    size_t position = 0;

    go_on(w);
    while ((local = map_next(&node->worker_locals, &position)) != NULL) {
        if (local->reserved_count != 0 || local->reserved.cpu != 0) {
            return false;
        }
    }
    return node->scheduling->places_in_flight == 0 &&
           node->calls->requests.count == 0 && node->calls->request_bytes == 0;
}

static void run(uint64_t seed)
{
    struct world *w = (struct world *)calloc(1, sizeof(*w));
    void *state;

    (void)fixture_three(&state);
    w->f = state;
    rng_init(&w->rng, seed);
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        /* The workers' process id is that of this test: don't kill it. */
        fixture_set(w->f, i, "on_hung_worker", "report");
        fixture_start(w->f, i);
    }
    (void)fixture_leader(w->f);
    for (size_t i = 0; i < WORKERS; i++) {
        (void)snprintf(w->workers[i].run, sizeof(w->workers[i].run), "%016zu",
                       i);
        w->workers[i].clock = 1000;
    }
    for (int i = 0; i < STEPS; i++) {
        step(w);
    }
    calm_down(w);
    await(w->f, are_all_answered(w));
    uncordon(w);
    await(w->f, is_as_wanted(w));
    await(w->f, are_all_equal(w->f));
    for (size_t i = 0; i < FIXTURE_MEMBERS; i++) {
        await(w->f, is_idle(w, w->f->members[i].node));
    }
    check(w);
    free(w);
    (void)fixture_close(&state);
}

static void every_call_gets_one_answer_despite_faults(void **state)
{
    (void)state;
    for (uint64_t i = 0; i < seed_count; i++) {
        if (seed_count > 1) {
            (void)printf("seed %llu\n", (unsigned long long)(seed_first + i));
            (void)fflush(stdout);
        }
        run(seed_first + i);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_call_gets_one_answer_despite_faults),
    };

    seed_first = argc > 1 ? strtoull(argv[1], NULL, 10) : seed_first;
    seed_count = argc > 2 ? strtoull(argv[2], NULL, 10) : seed_count;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
