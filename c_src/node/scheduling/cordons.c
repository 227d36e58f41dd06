/* SPDX-License-Identifier: Apache-2.0
 * Asks the selector where each sandbox could run if no worker were cordoned, so
 * that labels, releases and resources count as they do in a real placement. */
#include "node/scheduling/cordons.h"

#include "base/numbers.h"
#include "node/scheduling/internal.h"
#include "placement/explain.h"
#include "registry/records.h"
#include "registry/releases.h"

#include <stdio.h>

enum {
    PASS_MS = 1000,
    /* The work of one step. A sandbox costs 1, and more if it is placed. */
    BUDGET = 4000,
    ROWS_A_UNIT = 2,
};

static bool is_open(const struct worker *worker)
{
    return worker->standing == WORKER_OPEN && worker->lease != 0 &&
           worker->serves == SERVES_ALL;
}

/* The member of a restarted node can be ready before its worker is. */
static bool is_returning(const struct node *node, const struct worker *worker)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member_stays(member) &&
            member_is_embedded_in(member, worker->name)) {
            return true;
        }
    }
    return false;
}

static bool is_cordoned(const struct node *node, const struct worker *worker)
{
    if (worker->standing == WORKER_OPEN) {
        return false;
    }
    return worker->lease != 0 ? worker->serves != SERVES_NONE
                              : is_returning(node, worker);
}

static uint64_t mix(uint64_t hash, uint64_t number, struct bytes bytes)
{
    return map_hash((const uint64_t[2]){hash, number}, bytes);
}

/* Returns 0 if no worker is cordoned. */
static uint64_t hash_workers(const struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    uint64_t hash =
        registry->releases == NULL ? 0 : registry->releases->revision;
    const struct worker *worker;
    size_t position = 0;
    bool has_cordon = false;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        bool is_held = is_cordoned(node, worker);

        has_cordon |= is_held;
        if (is_held || is_open(worker)) {
            hash += mix(worker->lease, is_held, worker->labels);
        }
    }
    return has_cordon ? hash | 1 : 0;
}

static void put_risk(struct cordon_risk *risk, const struct worker *cordoned,
                     const struct worker *needed)
{
    (void)snprintf(risk->cordoned, sizeof(risk->cordoned), "%.*s",
                   (int)cordoned->name.size, (const char *)cordoned->name.data);
    (void)snprintf(risk->needed, sizeof(risk->needed), "%.*s",
                   (int)needed->name.size, (const char *)needed->name.data);
}

/* --- One sandbox ---------------------------------------------------------- */

/* Opens the rows of cordoned workers, until the table is next refreshed. */
static void lift_cordons(struct node *node)
{
    struct worker_table *table = &node->scheduling->table;

    for (size_t i = 0; i < table->figures.count; i++) {
        if (is_cordoned(node, table->workers[i])) {
            struct placement_candidate row = table->figures.rows[i];

            row.condition = PLACEMENT_NORMAL;
            row.is_ready = true;
            placement_workers_set(&table->figures, i, &row);
            registry_worker_changed(&node->machine.registry, table->workers[i]);
        }
    }
}

/* A refusal passes, and the loss of a worker changes where the rest of a group
 * has to be. */
static bool may_fit(enum placement_verdict verdict)
{
    return verdict == PLACEMENT_FITS || verdict == PLACEMENT_BUSY ||
           verdict == PLACEMENT_REFUSED || verdict == PLACEMENT_AFFINITY ||
           verdict == PLACEMENT_SKEW;
}

/* A sandbox without an owner may wake on any worker that it fits. */
static bool find_risk(struct node *node, const struct sandbox *sandbox,
                      const struct selector_choice *choice,
                      struct cordon_risk *ret_risk)
{
    struct selection *selection = &node->scheduling->selection;
    struct worker_table *table = &node->scheduling->table;
    const struct placement_request wanted = {.cpu = sandbox->need.cpu,
                                             .memory = sandbox->need.memory,
                                             .profile = PLACEMENT_SPREAD};
    const struct worker *needed = sandbox->worker;
    const struct worker *cordoned = NULL;

    if (selection_begin(node, &wanted, choice) != 0) {
        return false; /* the next pass tries again */
    }
    lift_cordons(node);
    placement_explain(&table->figures, &selection->request, SIZE_MAX);
    for (size_t i = 0; i < table->figures.count; i++) {
        const struct worker *worker = table->workers[i];

        if (worker == sandbox->worker ||
            !may_fit(table->figures.rows[i].verdict)) {
            continue;
        }
        if (is_open(worker) && needed != NULL) {
            return false;
        }
        needed = is_open(worker) ? worker : needed;
        cordoned = is_cordoned(node, worker) ? worker : cordoned;
    }
    if (needed != NULL && cordoned != NULL) {
        put_risk(ret_risk, cordoned, needed);
    }
    return needed != NULL && cordoned != NULL;
}

/* Returns the same number for sandboxes that fit the same workers. */
static uint64_t kind_of(const struct registry *registry,
                        const struct sandbox *sandbox, uint64_t module)
{
    const struct release_id *release =
        sandbox->has_app
            ? releases_needed(registry, releases_app_of(sandbox->options),
                              sandbox->id)
            : NULL;
    uint64_t need = (uint64_t)sandbox->need.cpu << 32 | sandbox->need.memory;
    uint64_t kind = mix(module, need, sandbox->options);

    if (sandbox->worker != NULL) {
        kind = mix(kind, 1, sandbox->worker->name);
    }
    return release != NULL ? mix(kind, 2, bytes_of(release, sizeof(*release)))
                           : kind;
}

/* Returns whether the pass is over. */
static bool search_sandboxes(struct node *node, struct cordon_risk *ret_risk)
{
    const struct registry *registry = &node->machine.registry;
    struct cordons *cordons = &node->scheduling->cordons;

    for (size_t cost = 0; cost < BUDGET; cost++) {
        const struct sandbox *sandbox =
            map_next(&registry->sandboxes, &cordons->position);
        struct selector_choice choice = {.sandbox = sandbox, .may_start = true};
        uint64_t kind;

        if (sandbox == NULL) {
            return true;
        }
        choice.options = sandbox->options;
        choice.module = missing_code_module(sandbox->spec);
        kind = kind_of(registry, sandbox, choice.module);
        if (sandbox->is_lock || sandbox->status == SANDBOX_FAILED ||
            sandbox->status == SANDBOX_STOPPING ||
            cordons->safe[kind % CORDONS_KINDS] == kind) {
            continue;
        }
        if (find_risk(node, sandbox, &choice, ret_risk)) {
            return true;
        }
        cordons->safe[kind % CORDONS_KINDS] = kind;
        cost += registry->workers.count / ROWS_A_UNIT;
    }
    return false;
}

/* --- All sandboxes together ----------------------------------------------- */

/* Their options aren't in memory, so they are taken to fit any worker. */
static bool search_evicted(struct node *node, struct cordon_risk *ret_risk)
{
    const struct registry *registry = &node->machine.registry;
    const struct sandbox sleeping = {.status = SANDBOX_SLEEPING};
    const struct selector_choice choice = {.may_start = true};

    return records_count(registry, RECORDS_SANDBOXES).evicted > 0 &&
           find_risk(node, &sleeping, &choice, ret_risk);
}

enum resource_kind { SLOTS, CPU, MEMORY, RESOURCE_KINDS };

static uint64_t used_of(const struct worker *worker, enum resource_kind kind)
{
    const uint32_t used[] = {worker->sandbox_count, worker->committed.cpu,
                             worker->committed.memory};

    return used[kind];
}

static uint64_t free_of(const struct worker *worker, enum resource_kind kind)
{
    const uint32_t limits[] = {worker->sandboxes_max, worker->capacity.cpu,
                               worker->capacity.memory};

    return limits[kind] == 0 ? UINT32_MAX
                             : u64_minus(limits[kind], used_of(worker, kind));
}

/* Each sandbox of a worker may fit elsewhere, but not all of them. */
static bool search_shortage(const struct node *node, enum resource_kind kind,
                            struct cordon_risk *ret_risk)
{
    const struct map *workers = &node->machine.registry.workers;
    const struct worker *roomiest = NULL;
    const struct worker *worker;
    uint64_t open = 0;
    uint64_t cordoned = 0;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        if (is_open(worker)) {
            open += free_of(worker, kind);
        } else if (is_cordoned(node, worker) && worker->lease != 0) {
            cordoned += free_of(worker, kind);
            roomiest = roomiest == NULL ||
                               free_of(worker, kind) > free_of(roomiest, kind)
                           ? worker
                           : roomiest;
        }
    }
    position = 0;
    while (roomiest != NULL &&
           (worker = map_next(workers, &position)) != NULL) {
        uint64_t used = used_of(worker, kind);
        uint64_t own = free_of(worker, kind);

        if (is_open(worker) && used > open - own &&
            used <= open - own + cordoned) {
            put_risk(ret_risk, roomiest, worker);
            return true;
        }
    }
    return false;
}

static void search_rest(struct node *node, struct cordon_risk *ret_risk)
{
    bool is_found = search_evicted(node, ret_risk);

    for (int kind = 0; !is_found && kind < RESOURCE_KINDS; kind++) {
        is_found = search_shortage(node, (enum resource_kind)kind, ret_risk);
    }
}

const struct cordons *cordons_look(struct node *node)
{
    struct cordons *cordons = &node->scheduling->cordons;
    uint64_t hash = hash_workers(node);
    struct cordon_risk risk = {.cordoned = ""};

    if (hash != cordons->workers_hash) {
        cordons->workers_hash = hash;
        cordons->is_current = false;
        cordons->position = 0;
    }
    if (hash != 0 && cordons->position == 0) {
        memset(cordons->safe, 0, sizeof(cordons->safe));
    }
    if (hash != 0 && !search_sandboxes(node, &risk)) {
        cordons->due_ms = 0;
        return cordons;
    }
    if (hash != 0 && risk.cordoned[0] == '\0') {
        search_rest(node, &risk);
    }
    cordons->risk = risk;
    cordons->is_current = true;
    cordons->position = 0;
    cordons->due_ms = node->now_ms + PASS_MS;
    return cordons;
}

const struct cordon_risk *cordons_risk(const struct node *node)
{
    return &node->scheduling->cordons.risk;
}

void cordons_tick(struct node *node)
{
    if (node->now_ms >= node->scheduling->cordons.due_ms) {
        (void)cordons_look(node);
    }
}
