/* SPDX-License-Identifier: Apache-2.0
 * Leases: the right of one run (incarnation) of a worker to run sandboxes.
 *
 *            ATTACH                EXPIRE, RELEASE
 *   no lease ──────> lease = index ───────────────> no lease
 *                      └─ RENEW, ATTACH of the same run ─┐
 *                      └────────────────<────────────────┘
 *
 * A lease ends when it is given back, expires, or a member on the worker's host
 * knows that its process is gone (RELEASE). Another run with the same name
 * proves nothing: it may be on another host, while the first run is cut off and
 * continues until its lease ends. In cluster version 1 it ended the lease
 * nevertheless, and logs of that version are applied by that rule.
 *
 * A worker without a lease is remembered, so that a run that has ended can't
 * attach again. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "registry/relocations.h"
#include "registry/tables.h"

enum { DEPARTED_MAX = 16 };

struct worker *apply_leased_worker(struct apply *apply)
{
    const struct command *command = apply->command;
    struct worker *worker =
        registry_worker(&apply->machine->registry, command->worker);

    if (worker == NULL || worker->lease == 0) {
        return NULL;
    }
    /* A process that registers a name doesn't know the lease, so it means the
     * current one. */
    if (worker->lease != command->lease &&
        (command->type != COMMAND_REGISTER || command->lease != 0)) {
        return NULL;
    }
    apply->result->worker = worker;
    return worker;
}

/* Removes the worker's sandboxes and names, as many as `*work` allows. */
static bool end_owned(struct apply *apply, struct worker *worker)
{
    struct list *sandboxes = &worker->sandboxes;
    struct list *names = &worker->names;

    while (*apply->work > 0 && !list_is_empty(sandboxes)) {
        troubles_lose_owner(
            apply, LIST_ENTRY(sandboxes->next, struct sandbox, worker_link));
        *apply->work -= 1;
    }
    while (*apply->work > 0 && !list_is_empty(names)) {
        apply_remove_name(apply, LIST_ENTRY(names->next, struct registered_name,
                                            worker_link));
        *apply->work -= 1;
    }
    apply->machine->ending =
        list_is_empty(sandboxes) && list_is_empty(names) ? NULL : worker;
    return apply->machine->ending == NULL;
}

/* Reports the end of the lease first, then its sandboxes and names. */
bool apply_end_lease(struct apply *apply, struct worker *worker)
{
    uint64_t lease = worker->lease;

    apply_end_grant(apply, lease);
    troubles_lease_ends(apply, worker);
    worker->lease = 0;
    registry_worker_changed(&apply->machine->registry, worker);
    registry_lose_target(&apply->machine->registry, worker);
    apply_emit_lease_ended(apply, worker, lease);
    return end_owned(apply, worker);
}

/* Returns whether an operator has cordoned or labeled a worker, which would be
 * lost if the worker were forgotten. */
static bool is_marked(const struct worker *worker)
{
    return worker->standing != WORKER_OPEN ||
           (worker->labels.size > 0 && !worker->has_only_own_labels);
}

static bool is_older(const struct worker *a, const struct worker *b)
{
    if (is_marked(a) != is_marked(b)) {
        return is_marked(b);
    }
    return a->renewed_index != b->renewed_index
               ? a->renewed_index < b->renewed_index
               : bytes_compare(a->name, b->name) < 0;
}

/* Returns the worker that has been without a lease for longest. Names break
 * ties, because the order of the map differs between members. */
static struct worker *find_evictable(const struct registry *registry)
{
    struct worker *oldest = NULL;
    struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        if (worker->lease != 0) {
            continue;
        }
        if (oldest == NULL || is_older(worker, oldest)) {
            oldest = worker;
        }
    }
    return oldest;
}

/* Workers that attached in one entry have the same lease. */
static bool is_leased_before(const struct worker *a, const struct worker *b)
{
    return a->lease != b->lease ? a->lease < b->lease
                                : bytes_compare(a->name, b->name) < 0;
}

struct worker *apply_next_leased(const struct registry *registry,
                                 const struct worker *after)
{
    struct worker *next = NULL;
    struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        if (worker->lease != 0 &&
            (after == NULL || is_leased_before(after, worker)) &&
            (next == NULL || is_leased_before(worker, next))) {
            next = worker;
        }
    }
    return next;
}

/* Returns whether many departed workers are remembered. Each deployment may
 * bring new names, so since version 4 only the latest stay, and the marked
 * ones. */
static bool has_many_departed(const struct apply *apply)
{
    const struct map *workers = &apply->machine->registry.workers;
    const struct worker *worker;
    size_t position = 0;
    size_t count = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        count += worker->lease == 0 && !is_marked(worker);
    }
    return count > DEPARTED_MAX && apply_has_version(apply, COMMAND_VERSION_4);
}

static int add_worker(struct apply *apply, struct worker **ret_worker)
{
    struct registry *registry = &apply->machine->registry;

    /* Each new worker removes up to two departed workers, so that a long list
     * shrinks gradually. */
    for (int i = 0; i < 2 && (registry->workers.count >= REGISTRY_WORKERS_MAX ||
                              has_many_departed(apply));
         i++) {
        struct worker *worker = find_evictable(registry);

        if (worker == NULL) {
            return ERR_LIMIT;
        }
        registry_take_worker(registry, worker);
        apply_emit_worker(apply, EVENT_WORKER_REMOVED, worker);
        registry_free_worker(worker);
    }
    return registry_add_worker(registry, apply->command->worker, ret_worker);
}

/* ATTACH doesn't have it, so the worker accepts all sandboxes. */
static enum worker_serves serves_of(const struct command *command)
{
    return command->type == COMMAND_ATTACH_PROCESS
               ? (enum worker_serves)command->agent.serves
               : SERVES_ALL;
}

static struct bytes process_of(const struct command *command)
{
    return command->type == COMMAND_ATTACH_PROCESS ? command->agent.process
                                                   : bytes_of(NULL, 0);
}

static void put_attached(struct apply *apply, struct worker *worker)
{
    const struct command *command = apply->command;

    worker->renewed_index = apply->index;
    worker->renewed_clock = command->agent.clock;
    worker->member = command->agent.member;
    worker->serves = serves_of(command);
    /* Keeps the longest term, since the promise of a member with a longer term
     * may still be in use. */
    if (command->agent.term_ms > worker->term_ms) {
        worker->term_ms = command->agent.term_ms;
    }
    worker->capacity = command->agent.capacity;
    worker->sandboxes_max = command->agent.sandboxes_max;
    registry_worker_changed(&apply->machine->registry, worker);
    apply->result->worker = worker;
    apply_emit_worker(apply, EVENT_LEASE_GRANTED, worker);
}

/* Returns whether the ATTACH is late: a newer message of the worker was
 * applied, maybe from another member, so its contents are out of date. */
static bool is_late(const struct apply *apply, const struct worker *worker)
{
    return worker->lease != 0 &&
           apply->command->agent.clock < worker->renewed_clock &&
           !COMMAND_IS_MUTATED(ATTACH_LATE);
}

/* Returns whether the proposing member knows that the previous run has
 * ended. */
static bool knows_end(const struct apply *apply, const struct worker *worker)
{
    return apply->command->type == COMMAND_ATTACH_PROCESS &&
           apply->command->lease == worker->lease;
}

static int begin_run(struct apply *apply, struct worker *worker)
{
    const struct command *command = apply->command;
    int rv;

    troubles_attached(apply, worker, process_of(command));
    rv = registry_put_process(worker, process_of(command));
    rv = rv == 0 ? registry_put_releases(worker, bytes_of(NULL, 0)) : rv;
    if (rv != 0) {
        return rv;
    }
    memcpy(worker->incarnation, command->agent.incarnation.data,
           REGISTRY_INCARNATION_SIZE);
    worker->lease = apply->index;
    worker->term_ms = 0;
    worker->extension_ms = 0;
    put_attached(apply, worker);
    return 0;
}

static int grant_new(struct apply *apply)
{
    struct worker *worker;
    int rv = add_worker(apply, &worker);

    if (rv != 0) {
        return rv;
    }
    rv = begin_run(apply, worker);
    if (rv != 0) {
        registry_take_worker(&apply->machine->registry, worker);
        registry_free_worker(worker);
    }
    return rv;
}

static int grant(struct apply *apply, struct worker *worker)
{
    if (!apply_may_grant(apply)) {
        return ERR_BUSY;
    }
    if (worker == NULL) {
        return grant_new(apply);
    }
    if (worker->lease == apply->index) {
        return ERR_BUSY;
    }
    /* The previous run has ended, or this is version 1, which doesn't check. */
    if (worker->lease != 0 && !apply_end_lease(apply, worker)) {
        return 0;
    }
    return begin_run(apply, worker);
}

static bool is_run_of(const struct worker *worker, struct bytes incarnation)
{
    return bytes_equal(
        incarnation, bytes_of(worker->incarnation, REGISTRY_INCARNATION_SIZE));
}

int apply_attach(struct apply *apply)
{
    const struct command *command = apply->command;
    struct worker *worker =
        registry_worker(&apply->machine->registry, command->worker);
    bool is_same =
        worker != NULL && is_run_of(worker, command->agent.incarnation);
    int rv;

    apply->result->worker = worker;
    if (worker != NULL && worker->lease != 0 && !is_same &&
        apply_has_version(apply, COMMAND_VERSION_2) &&
        !COMMAND_IS_MUTATED(ATTACH_ENDS)) {
        if (!knows_end(apply, worker)) {
            return ERR_IN_USE;
        }
    } else if (worker != NULL && is_late(apply, worker)) {
        return ERR_STALE_EPOCH;
    }
    if (!is_same) {
        return grant(apply, worker);
    }
    if (worker->lease == 0) {
        return ERR_CLOSED;
    }
    rv = registry_put_process(worker, process_of(command));
    if (rv == 0) {
        put_attached(apply, worker);
    }
    return rv;
}

int apply_attach_process(struct apply *apply)
{
    return apply_attach(apply);
}

int apply_serve(struct apply *apply)
{
    struct worker *worker = apply_leased_worker(apply);

    int rv;

    if (worker == NULL) {
        return ERR_CLOSED;
    }
    rv = registry_put_process(worker, apply->command->agent.process);
    if (rv == 0) {
        worker->serves = (enum worker_serves)apply->command->agent.serves;
        registry_worker_changed(&apply->machine->registry, worker);
    }
    return rv;
}

int apply_renew(struct apply *apply)
{
    const struct command *command = apply->command;
    struct worker *worker = apply_leased_worker(apply);

    if (worker == NULL) {
        return ERR_CLOSED;
    }
    worker->renewed_index = apply->index;
    if (command->agent.clock > worker->renewed_clock) {
        worker->renewed_clock = command->agent.clock;
    }
    troubles_renewed(apply, worker);
    apply_emit_worker(apply, EVENT_LEASE_RENEWED, worker);
    return 0;
}

int apply_extend(struct apply *apply)
{
    const struct command_agent *agent = &apply->command->agent;
    struct worker *worker = apply_leased_worker(apply);

    /* The worker may rely on the extension of a newer renewal. */
    if (worker != NULL && agent->clock >= worker->renewed_clock) {
        worker->extension_ms = agent->extension_ms;
    }
    return apply_renew(apply);
}

int apply_expire(struct apply *apply)
{
    struct worker *worker = apply_leased_worker(apply);

    if (worker == NULL) {
        return ERR_CLOSED;
    }
    if (worker->renewed_index != apply->command->agent.renewed_index &&
        !COMMAND_IS_MUTATED(EXPIRE_BLIND)) {
        return ERR_STALE_EPOCH;
    }
    apply_end_lease(apply, worker);
    return 0;
}

int apply_release(struct apply *apply)
{
    struct worker *worker = apply_leased_worker(apply);

    if (worker == NULL) {
        return ERR_CLOSED;
    }
    apply_end_lease(apply, worker);
    return 0;
}

int apply_rest(struct apply *apply)
{
    struct worker *worker = apply->machine->ending;
    enum command_type type = apply->command->type;

    ensure(bytes_equal(apply->command->worker, worker->name));
    ensure(worker->lease == 0);
    apply->result->worker = worker;
    if (end_owned(apply, worker) &&
        (type == COMMAND_ATTACH || type == COMMAND_ATTACH_PROCESS)) {
        return begin_run(apply, worker);
    }
    return 0;
}
