/* SPDX-License-Identifier: Apache-2.0
 * Checks of workers and sandboxes. None of them iterates over all sandboxes. */
#include "node/locks/locks.h"
#include "node/monitoring/internal.h"
#include "node/partitions/partitions.h"
#include "node/sandboxes/sandboxes.h"
#include "node/scheduling/cordons.h"
#include "node/scheduling/scheduling.h"
#include "node/server_modules/server_modules.h"
#include "node/shared/locals.h"
#include "node/violations/violations.h"
#include "node/workers/agents.h"
#include "node/workers/workers.h"
#include "registry/conflict_copies.h"
#include "registry/job_marks.h"
#include "registry/records.h"
#include "registry/troubles.h"

/* --- Workers -------------------------------------------------------------- */

struct search {
    struct findings *findings;
    bool is_for_workers;
};

static void add_missing(void *arg, struct bytes name, bool has_lease)
{
    const struct search *search = (const struct search *)arg;

    if (has_lease == search->is_for_workers) {
        findings_add(search->findings, name, "%s", "");
    }
}

void check_worker_silent(const struct node *node, struct findings *findings)
{
    struct search search = {.findings = findings, .is_for_workers = true};

    if (!checks_blame_database(node)) {
        partitions_each_missing(node, add_missing, &search);
    }
}

void check_node_missing(const struct node *node, struct findings *findings)
{
    struct search search = {.findings = findings, .is_for_workers = false};

    partitions_each_missing(node, add_missing, &search);
}

void check_worker_hung(const struct node *node, struct findings *findings)
{
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (agent->is_hung && !agent->is_proven_dead) {
            findings_add(findings, agent->worker, "lease %llu",
                         (unsigned long long)agent->lease);
        }
    }
}

void check_provisional_waiting(const struct node *node,
                               struct findings *findings)
{
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (node->now_ms < agent->offers_until_ms) {
            findings_add(findings, agent->worker, "%s", "");
        }
    }
}

void check_worker_name_in_use(const struct node *node,
                              struct findings *findings)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        if (workers_is_refused(node, worker)) {
            findings_add(findings, worker->name, "%s", "");
        }
    }
}

void check_worker_memory_full(const struct node *node,
                              struct findings *findings)
{
    enum { RECENT_MS = 10000 }; /* a refused sandbox waits for up to 5 s */
    const struct worker_local *local;
    size_t position = 0;

    while ((local = map_next(&node->worker_locals, &position)) != NULL) {
        if (local->no_memory_ms != 0 &&
            node->now_ms < local->no_memory_ms + RECENT_MS) {
            findings_add(findings, local->name,
                         "%u %% of its memory is in use; %u sandboxes wait",
                         local->load.figures[LOAD_MEMORY] / 10U,
                         (unsigned)node->machine.registry.unplaced_count);
        }
    }
}

void check_drain_stuck(const struct node *node, struct findings *findings)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        if (scheduling_is_stuck(node, worker)) {
            findings_add(findings, worker->name, "left: %u",
                         (unsigned)worker->sandbox_count);
        }
    }
}

void check_cordon_blocks_failover(const struct node *node,
                                  struct findings *findings)
{
    const struct cordon_risk *risk = cordons_risk(node);

    if (risk->cordoned[0] != '\0') {
        findings_add(findings, bytes_of_string(risk->cordoned),
                     "it is needed if %s stops", risk->needed);
    }
}

void check_worker_cordoned(const struct node *node, struct findings *findings)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        if (worker->lease != 0 && worker->standing != WORKER_OPEN) {
            findings_add(findings, worker->name, "%s",
                         registry_standing_name(worker->standing));
        }
    }
}

/* --- Sandboxes ------------------------------------------------------------ */

static void add_count(struct findings *findings, uint64_t count)
{
    if (count > 0) {
        findings_add(findings, bytes_of(NULL, 0), "count: %llu",
                     (unsigned long long)count);
    }
}

const struct sandbox *checks_find_unplaced(const struct registry *registry,
                                           checks_sandbox_cb *matches)
{
    enum { EXAMINED_MAX = 1000 };
    size_t examined = 0;

    for (size_t i = 0; i <= REGISTRY_PRIORITY_MAX; i++) {
        LIST_FOREACH (item, &registry->unplaced[i]) {
            const struct sandbox *sandbox =
                LIST_ENTRY(item, struct sandbox, worker_link);

            if (matches(sandbox)) {
                return sandbox;
            }
            if (++examined >= EXAMINED_MAX) {
                break; /* the first of each further priority still counts */
            }
        }
    }
    return NULL;
}

void check_sandboxes_unplaced(const struct node *node,
                              struct findings *findings)
{
    /* More workers wouldn't help, and another finding has the cause. */
    if (!checks_blame_database(node)) {
        add_count(findings, node->machine.registry.unplaced_count);
    }
}

void check_sandboxes_failed(const struct node *node, struct findings *findings)
{
    add_count(findings, records_failed_sandboxes(&node->machine.registry) -
                            node->machine.registry.quarantined_count);
}

void check_locks_failed(const struct node *node, struct findings *findings)
{
    add_count(findings, records_failed_locks(&node->machine.registry));
}

void check_lock_stalled(const struct node *node, struct findings *findings)
{
    uint32_t count;
    const struct sandbox *example = locks_stalled(node, &count);

    if (example != NULL) {
        findings_add(findings, bytes_of(NULL, 0),
                     "count: %u, for example: \"%s\"", count,
                     sandboxes_label(example).text);
    }
}

void check_sandbox_quarantined(const struct node *node,
                               struct findings *findings)
{
    LIST_FOREACH (item, &node->machine.registry.troubled) {
        const struct trouble *trouble = LIST_ENTRY(item, struct trouble, link);
        uint8_t halted = trouble->sandbox->status == SANDBOX_FAILED
                             ? trouble_crashes_of_halt(trouble->sandbox->reason)
                             : 0;

        if (trouble->facts.is_quarantined || halted > 0) {
            findings_add(
                findings, bytes_of(NULL, 0), "took down %u nodes%s: \"%s\"",
                (unsigned)u64_max(trouble->facts.losses, halted),
                trouble->facts.trial == TRIAL_FAILED ? ", the last in its trial"
                                                     : "",
                sandboxes_label(trouble->sandbox).text);
        }
    }
}

void check_trial_blocked(const struct node *node, struct findings *findings)
{
    const char *obstacle;
    unsigned count = 0;

    if (!node->settings->quarantine ||
        node->settings->quarantine_trial_after_ms == 0) {
        return;
    }
    LIST_FOREACH (item, &node->machine.registry.troubled) {
        count +=
            LIST_ENTRY(item, struct trouble, link)->facts.trial == TRIAL_DUE;
    }
    obstacle = count > 0 ? trials_find_obstacle(node) : NULL;
    if (obstacle != NULL) {
        findings_add(findings, bytes_of(NULL, 0), "%s; waiting: %u", obstacle,
                     count);
    }
}

void check_sandbox_crash_loop(const struct node *node,
                              struct findings *findings)
{
    LIST_FOREACH (item, &node->machine.registry.troubled) {
        const struct trouble *trouble = LIST_ENTRY(item, struct trouble, link);
        const struct trouble_facts *facts = &trouble->facts;

        if (trouble_is_crash_loop(facts) &&
            !registry_status_is_idle(trouble->sandbox->status)) {
            findings_add(findings, bytes_of(NULL, 0),
                         "failed %u times in a row: \"%s\"",
                         (unsigned)(facts->crashes + facts->restarts),
                         sandboxes_label(trouble->sandbox).text);
        }
    }
}

void check_sandboxes_filling(const struct node *node, struct findings *findings)
{
    const struct map *all = &node->machine.registry.sandboxes;

    add_count(findings, all->count >= all->count_max / 5 * 4 ? all->count : 0);
}

void check_budget_exceeded(const struct node *node, struct findings *findings)
{
    enum { RECENT_MS = 60000 };
    const struct sandbox *example;
    size_t count =
        violations_over_budget(node, sys_wall_ms() - RECENT_MS, &example);

    if (count > 0) {
        findings_add(findings, bytes_of(NULL, 0),
                     "count: %zu, for example: \"%s\"", count,
                     sandboxes_label(example).text);
    }
}

void check_worker_unreachable(const struct node *node,
                              struct findings *findings)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        const struct worker_local *local = worker->user_data;

        if (worker_is_unreachable(worker)) {
            findings_add(findings, worker->name,
                         "%u workers can't connect to it",
                         (unsigned)local->unreachable_for);
        }
    }
}

void check_final_checkpoints_missing(const struct node *node,
                                     struct findings *findings)
{
    const struct worker_problem *missing = workers_missing_checkpoints(node);

    if (missing != NULL && missing->count > 0) {
        findings_add(findings, bytes_of(NULL, 0), "count: %llu, for example %s",
                     (unsigned long long)missing->count, missing->example);
    }
}

void check_jobs_failed(const struct node *node, struct findings *findings)
{
    const struct tree *modules = &node->machine.registry.failed_modules;

    for (const struct failed_module *module =
             tree_from(modules, bytes_of("", 0));
         module != NULL; module = tree_after(modules, module->name)) {
        findings_add(
            findings, bytes_of(NULL, 0), "%llu %s of the module %s",
            (unsigned long long)module->servers,
            module->servers == 1 ? "server" : "servers",
            sandboxes_label(&(struct sandbox){.id = module->name}).text);
    }
}

void check_server_calls_raising(const struct node *node,
                                struct findings *findings)
{
    struct raising_module found;
    size_t position = 0;

    while (server_modules_next_raising(node, &position, &found)) {
        findings_add(findings, bytes_of(NULL, 0),
                     "%llu of %llu calls in the last minute, to the module %s",
                     (unsigned long long)found.raised,
                     (unsigned long long)found.calls,
                     sandboxes_label(&(struct sandbox){.id = found.name}).text);
    }
}

void check_work_given_up(const struct node *node, struct findings *findings)
{
    struct bytes position = bytes_of("", 0);
    struct given_up found;

    while (server_modules_next_given_up(node, &position, &found)) {
        findings_add(
            findings, bytes_of(NULL, 0), "%u of %u %ss of the module %s%s%s",
            (unsigned)found.failed, (unsigned)found.count, found.kind,
            sandboxes_label(&(struct sandbox){.id = found.module}).text,
            found.function.size > 0 ? ": " : "",
            sandboxes_label(&(struct sandbox){.id = found.function}).text);
    }
}

void check_conflict_copies(const struct node *node, struct findings *findings)
{
    const struct registry *registry = &node->machine.registry;

    add_count(findings,
              registry->copy_count - registry_count_restore_copies(registry));
}
