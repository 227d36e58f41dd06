/* SPDX-License-Identifier: Apache-2.0
 * Look-up, closing, and the invariants. tables.c has the changes. */
#include "registry/registry.h"

#include "base/ensure.h"
#include "base/mem.h"
#include "base/numbers.h"
#include "etf/term.h"
#include "registry/alarms.h"
#include "registry/conflict_copies.h"
#include "registry/custom.h"
#include "registry/evicted.h"
#include "registry/groups.h"
#include "registry/iterator.h"
#include "registry/job_marks.h"
#include "registry/locks.h"
#include "registry/records.h"
#include "registry/relocations.h"
#include "registry/servers.h"
#include "registry/tables.h"
#include "registry/troubles.h"

static void init_ownerless(struct registry *registry)
{
    list_init(&registry->sleepers);
    for (size_t i = 0; i <= REGISTRY_PRIORITY_MAX; i++) {
        list_init(&registry->unplaced[i]);
    }
}

static void init_trees(struct registry *registry)
{
    static_assert(offsetof(struct sandbox, id) == 0, "the key is first");
    static_assert(offsetof(struct registered_name, name) == 0, "the same");
    tree_init(&registry->sandbox_ids, offsetof(struct sandbox, by_id));
    tree_init(&registry->lock_ids, offsetof(struct sandbox, by_id));
    tree_init(&registry->names_by_name,
              offsetof(struct registered_name, by_name));
    registry_init_servers(registry);
    job_marks_init(registry);
}

void registry_init(struct registry *registry, uint64_t seed)
{
    *registry = (struct registry){0};
    map_init(&registry->workers, REGISTRY_WORKERS_MAX, seed);
    map_init(&registry->sandboxes, REGISTRY_SANDBOXES_MAX, seed + 1);
    map_init(&registry->names, REGISTRY_NAMES_MAX, seed + 2);
    init_trees(registry);
    init_ownerless(registry);
    registry_init_copies(registry, seed + 4);
    list_init(&registry->relocations);
    list_init(&registry->changed);
    map_init(&registry->groups, REGISTRY_SANDBOXES_MAX, seed + 3);
    map_init(&registry->resources,
             (size_t)CUSTOM_KINDS_MAX * REGISTRY_SANDBOXES_MAX, seed + 3);
    map_init(&registry->troubles, REGISTRY_SANDBOXES_MAX, seed + 5);
    list_init(&registry->troubled);
    alarms_init(registry, seed + 6);
    locks_init(registry, seed + 7);
    replica_sets_init(&registry->replica_sets);
    registry_iterator_init(&registry->walk);
}

void registry_close(struct registry *registry)
{
    size_t position;
    void *value;

    if (registry == NULL) {
        return;
    }
    job_marks_close(registry); /* its keys are those of the sandboxes */
    troubles_close(registry);
    alarms_close(registry);
    locks_close(registry);
    evicted_close(registry);
    mem_free(registry->releases);
    registry->releases = NULL;
    position = 0;
    while ((value = map_next(&registry->names, &position)) != NULL) {
        registry_free_name(value);
    }
    position = 0;
    while ((value = map_next(&registry->sandboxes, &position)) != NULL) {
        registry_free_sandbox(value);
    }
    position = 0;
    while ((value = map_next(&registry->workers, &position)) != NULL) {
        registry_free_worker(value);
    }
    registry_free_copies(registry);
    registry_free_relocations(registry);
    groups_close(registry);
    registry_free_servers(registry);
    replica_sets_close(&registry->replica_sets);
    map_close(&registry->names);
    map_close(&registry->sandboxes);
    map_close(&registry->workers);
    init_trees(registry);
    init_ownerless(registry);
    registry->unplaced_count = 0;
    registry->sleeping_count = 0;
    registry_iterator_init(&registry->walk);
}

void registry_move(struct registry *to, struct registry *from)
{
    ensure(from->walk.visit == NULL);
    *to = *from;
    init_ownerless(to);
    list_init(&to->copies);
    list_init(&to->relocations);
    list_init(&to->changed);
    list_init(&to->troubled);
    list_init(&to->walk.seen);
    list_init(&to->walk.waiting);
    for (size_t i = 0; i <= REGISTRY_PRIORITY_MAX; i++) {
        list_append_all(&to->unplaced[i], &from->unplaced[i]);
    }
    list_append_all(&to->sleepers, &from->sleepers);
    list_append_all(&to->copies, &from->copies);
    list_append_all(&to->relocations, &from->relocations);
    list_append_all(&to->changed, &from->changed);
    list_append_all(&to->troubled, &from->troubled);
    replica_sets_move(&to->replica_sets, &from->replica_sets);
    list_append_all(&to->walk.seen, &from->walk.seen);
    registry_init(from, 0);
}

struct worker *registry_worker(const struct registry *registry,
                               struct bytes name)
{
    return map_get(&registry->workers, name);
}

struct sandbox *registry_sandbox(const struct registry *registry,
                                 struct bytes id)
{
    return map_get(&registry->sandboxes, id);
}

struct registered_name *registry_name(const struct registry *registry,
                                      struct bytes name)
{
    return map_get(&registry->names, name);
}

bool registry_status_has_owner(enum sandbox_status status)
{
    switch (status) {
    case SANDBOX_STARTING:
    case SANDBOX_RUNNING:
    case SANDBOX_STOPPING:
        return true;
    case SANDBOX_UNPLACED:
    case SANDBOX_FAILED:
    case SANDBOX_SLEEPING:
    case SANDBOX_LOCKED:
        return false;
    }
    ensure_unreachable();
}

bool registry_status_is_idle(enum sandbox_status status)
{
    return status == SANDBOX_FAILED || status == SANDBOX_SLEEPING ||
           status == SANDBOX_LOCKED;
}

enum sandbox_mode registry_mode_of(struct bytes options)
{
    return term_is(term_get(options, "mode"), "available") ? SANDBOX_AVAILABLE
                                                           : SANDBOX_STRONG;
}

const char *registry_mode_name(enum sandbox_mode mode)
{
    return mode == SANDBOX_AVAILABLE ? "available" : "strong";
}

const char *registry_serves_name(enum worker_serves serves)
{
    switch (serves) {
    case SERVES_ALL:
        return "all";
    case SERVES_OWN:
        return "own";
    case SERVES_NONE:
        return "none";
    }
    ensure_unreachable();
}

const char *registry_standing_name(enum worker_standing standing)
{
    switch (standing) {
    case WORKER_OPEN:
        return "open";
    case WORKER_CORDONED:
        return "cordoned";
    case WORKER_DRAINING:
        return "draining";
    }
    ensure_unreachable();
}

bool registry_replicas_are_valid(const uint64_t *replicas, size_t count)
{
    if (count > REGISTRY_REPLICAS_MAX) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        if (replicas[i] == 0 || u64_is_among(replicas[i], replicas, i)) {
            return false;
        }
    }
    return true;
}

/* Checks the invariants of a single sandbox. */
static void check_sandbox(const struct sandbox *sandbox)
{
    ensure(sandbox->id.size >= 1);
    ensure(sandbox->id.size <= REGISTRY_ID_SIZE_MAX);
    ensure(sandbox->spec.size <= REGISTRY_SPEC_SIZE_MAX);
    ensure(sandbox->options.size <= REGISTRY_OPTIONS_SIZE_MAX);
    ensure(sandbox->pid.size <= REGISTRY_PID_SIZE_MAX);
    ensure(sandbox->reason.size <= REGISTRY_REASON_SIZE_MAX);
    ensure(sandbox->created_epoch > 0);
    ensure(sandbox->created_epoch <= sandbox->epoch);
    ensure(sandbox->replica_count <= REGISTRY_REPLICAS_MAX);
    ensure((sandbox->worker != NULL) ==
           registry_status_has_owner(sandbox->status));
    ensure((sandbox->pid.size > 0) == (sandbox->status == SANDBOX_RUNNING));
    ensure((sandbox->list_order == 0) ==
           registry_status_is_idle(sandbox->status));
    ensure(!sandbox->falls_asleep || sandbox->is_moving);
    if (registry_status_is_idle(sandbox->status)) {
        ensure(list_is_empty(&sandbox->worker_link) ==
               (sandbox->status != SANDBOX_SLEEPING));
        ensure(!sandbox->is_restoring || sandbox->status == SANDBOX_LOCKED);
    }
}

/* Checks the sums of a worker. Returns the number of its sandboxes. */
static size_t check_owned(const struct worker *worker)
{
    uint64_t cpu = 0;
    uint64_t memory = 0;
    uint64_t order = 0;
    size_t count = 0;

    LIST_FOREACH (node, &worker->sandboxes) {
        const struct sandbox *sandbox =
            LIST_ENTRY(node, struct sandbox, worker_link);

        ensure(sandbox->worker == worker);
        ensure(sandbox->list_order > order);
        order = sandbox->list_order;
        cpu += sandbox->need.cpu;
        memory += sandbox->need.memory;
        count++;
    }
    ensure(count == worker->sandbox_count);
    ensure(cpu == worker->committed.cpu);
    ensure(memory == worker->committed.memory);
    return count;
}

static size_t check_names(const struct worker *worker)
{
    uint64_t order = 0;
    size_t count = 0;

    LIST_FOREACH (node, &worker->names) {
        const struct registered_name *name =
            LIST_ENTRY(node, struct registered_name, worker_link);

        ensure(name->worker == worker);
        ensure(name->list_order > order);
        order = name->list_order;
        ensure(name->epoch > 0);
        count++;
    }
    return count;
}

/* Checks all workers. Returns how many sandboxes and names they own. */
static void check_workers(const struct registry *registry,
                          size_t *ret_sandbox_count, size_t *ret_name_count)
{
    const struct worker *worker;
    size_t position = 0;

    *ret_sandbox_count = 0;
    *ret_name_count = 0;
    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        ensure(worker->name.size >= 1);
        ensure(worker->name.size <= REGISTRY_NODE_SIZE_MAX);
        ensure(registry_worker(registry, worker->name) == worker);
        ensure(worker->lease <= worker->renewed_index);
        if (worker->lease == 0) {
            ensure(list_is_empty(&worker->sandboxes));
            ensure(list_is_empty(&worker->names));
        }
        *ret_sandbox_count += check_owned(worker);
        *ret_name_count += check_names(worker);
    }
}

static size_t check_unplaced(const struct registry *registry, size_t priority)
{
    uint64_t order = 0;
    size_t count = 0;

    LIST_FOREACH (node, &registry->unplaced[priority]) {
        const struct sandbox *sandbox =
            LIST_ENTRY(node, struct sandbox, worker_link);

        ensure(sandbox->status == SANDBOX_UNPLACED);
        ensure(sandbox->priority == priority);
        ensure(sandbox->list_order > order);
        order = sandbox->list_order;
        count++;
    }
    ensure(order <= registry->list_order_last);
    return count;
}

/* Checks that every sandbox and name is in one list of the iterator. */
static void check_walk(const struct registry *registry)
{
    const struct registry_iterator *walk = &registry->walk;
    size_t count = 0;

    LIST_FOREACH (link, &walk->seen) {
        count++;
    }
    LIST_FOREACH (link, &walk->waiting) {
        ensure(LIST_ENTRY(link, struct registry_item, link)->round !=
               walk->round);
        count++;
    }
    ensure(walk->visit != NULL || list_is_empty(&walk->waiting));
    ensure(count == registry->sandboxes.count + registry->names.count);
}

void registry_check(const struct registry *registry)
{
    const struct sandbox *sandbox;
    const struct registered_name *name;
    size_t owned_count;
    size_t named_count;
    size_t unplaced_count = 0;
    size_t failed_count = 0;
    size_t sleeping_count = 0;
    size_t moving_count = 0;
    size_t position = 0;

    check_workers(registry, &owned_count, &named_count);
    for (size_t i = 0; i <= REGISTRY_PRIORITY_MAX; i++) {
        unplaced_count += check_unplaced(registry, i);
    }
    ensure(unplaced_count == registry->unplaced_count);
    check_walk(registry);
    registry_check_copies(registry);
    registry_check_replica_sets(registry);
    registry_check_relocations(registry);
    registry_check_groups(registry);
    evicted_check(registry);
    locks_check(registry);
    while ((sandbox = map_next(&registry->sandboxes, &position)) != NULL) {
        ensure(registry_sandbox(registry, sandbox->id) == sandbox);
        ensure(
            records_from(registry,
                         sandbox->is_lock ? RECORDS_LOCKS : RECORDS_SANDBOXES,
                         sandbox->id) == sandbox);
        check_sandbox(sandbox);
        failed_count += sandbox->status == SANDBOX_FAILED;
        sleeping_count += sandbox->status == SANDBOX_SLEEPING;
        moving_count += sandbox->is_moving;
    }
    ensure(moving_count == registry->relocation_count);
    ensure(sleeping_count == registry->sleeping_count);
    ensure(owned_count + registry->unplaced_count + failed_count +
               sleeping_count + registry->locks.count ==
           registry->sandboxes.count);
    position = 0;
    while ((name = map_next(&registry->names, &position)) != NULL) {
        ensure(registry_name(registry, name->name) == name);
        ensure(tree_from(&registry->names_by_name, name->name) == name);
        ensure(name->worker != NULL);
    }
    ensure(named_count == registry->names.count);
}

uint64_t registry_count_leases(const struct registry *registry)
{
    const struct worker *worker;
    size_t position = 0;
    uint64_t count = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        count += worker->lease != 0;
    }
    return count;
}
