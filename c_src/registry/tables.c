/* SPDX-License-Identifier: Apache-2.0
 * A record and its constant bytes are one allocation: a million sandboxes are a
 * million blocks, not four million. Only pid and reason change, and have their
 * own blocks. */
#include "registry/tables.h"

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "registry/alarms.h"
#include "registry/database.h"
#include "registry/groups.h"
#include "registry/iterator.h"
#include "registry/job_marks.h"
#include "registry/locks.h"
#include "registry/options.h"
#include "registry/owners.h"
#include "registry/records.h"
#include "registry/releases.h"
#include "registry/relocations.h"
#include "registry/servers.h"
#include "registry/sleeping.h"
#include "registry/troubles.h"

/* Frees owned bytes, although struct bytes has a pointer to const. */
static void drop_bytes(struct bytes *bytes)
{
    void *owned;

    memcpy(&owned, &bytes->data, sizeof(owned));
    mem_free(owned);
    *bytes = bytes_of(NULL, 0);
}

static int replace_bytes(struct bytes *bytes, struct bytes replacement)
{
    void *copy = NULL;

    if (replacement.size > 0) {
        copy = mem_copy(replacement.data, replacement.size);
        if (copy == NULL) {
            return ERR_NOMEM;
        }
    }
    drop_bytes(bytes);
    *bytes = bytes_of(copy, replacement.size);
    return 0;
}

int registry_add_worker(struct registry *registry, struct bytes name,
                        struct worker **ret_worker)
{
    struct worker *worker;
    uint8_t *next;
    int rv;

    ensure(name.size > 0);
    ensure(registry_worker(registry, name) == NULL);
    worker = mem_alloc(sizeof(*worker) + name.size);
    if (worker == NULL) {
        return ERR_NOMEM;
    }
    next = (uint8_t *)(worker + 1);
    worker->name = bytes_copy_to(&next, name);
    list_init(&worker->sandboxes);
    list_init(&worker->names);
    list_init(&worker->troubles);
    list_init(&worker->changed_link);
    rv = map_put(&registry->workers, worker->name, worker);
    if (rv != 0) {
        mem_free(worker);
        return rv;
    }
    registry_worker_changed(registry, worker);
    *ret_worker = worker;
    return 0;
}

int registry_put_process(struct worker *worker, struct bytes process)
{
    return replace_bytes(&worker->process, process);
}

int registry_put_labels(struct worker *worker, struct bytes labels)
{
    return replace_bytes(&worker->labels, labels);
}

int registry_put_releases(struct worker *worker, struct bytes offer)
{
    return replace_bytes(&worker->releases, offer);
}

void registry_take_worker(struct registry *registry, struct worker *worker)
{
    ensure(list_is_empty(&worker->sandboxes));
    ensure(list_is_empty(&worker->names));
    ensure(map_remove(&registry->workers, worker->name) == worker);
}

void registry_free_worker(struct worker *worker)
{
    if (worker != NULL) {
        drop_bytes(&worker->process);
        drop_bytes(&worker->labels);
        drop_bytes(&worker->releases);
        list_remove(&worker->changed_link);
        mem_free(worker);
    }
}

/* Appends an item to a list, with the next order number. */
static void join_list(struct registry *registry, struct list *list,
                      struct sandbox *sandbox)
{
    registry->list_order_last++;
    sandbox->list_order = registry->list_order_last;
    list_append(list, &sandbox->worker_link);
}

static void join_owner(struct registry *registry, struct sandbox *sandbox,
                       struct worker *owner)
{
    ensure(sandbox->worker == NULL);
    releases_note_grant(registry, sandbox);
    sandbox->worker = owner;
    join_list(registry, &owner->sandboxes, sandbox);
    owners_add(registry, sandbox);
    troubles_follow_owner(registry, sandbox);
}

static void leave_owner(struct registry *registry, struct sandbox *sandbox)
{
    ensure(sandbox->worker != NULL);
    owners_subtract(registry, sandbox);
    list_remove(&sandbox->worker_link);
    sandbox->worker = NULL;
    sandbox->item.started_tick = 0;
    sandbox->was_lost = false;
    sandbox->loss_tag = 0;
    troubles_follow_owner(registry, sandbox);
}

static void leave_unplaced(struct registry *registry, struct sandbox *sandbox)
{
    ensure(sandbox->status == SANDBOX_UNPLACED);
    ensure(registry->unplaced_count > 0);
    list_remove(&sandbox->worker_link);
    registry->unplaced_count--;
}

static void join_unplaced(struct registry *registry, struct sandbox *sandbox)
{
    sandbox->status = SANDBOX_UNPLACED;
    join_list(registry, &registry->unplaced[sandbox->priority], sandbox);
    registry->unplaced_count++;
}

static struct tree *ids_of(struct registry *registry,
                           const struct sandbox *sandbox)
{
    return sandbox->is_lock ? &registry->lock_ids : &registry->sandbox_ids;
}

/* Adds a sandbox to the table, in no list yet, with its constant fields and
 * initial values. */
static int new_sandbox(struct registry *registry, const struct sandbox *values,
                       struct sandbox **ret_sandbox)
{
    struct bytes replicas = bytes_of(
        values->replicas, values->replica_count * sizeof(values->replicas[0]));
    struct sandbox *sandbox;
    struct replica_set replica_set;
    uint8_t *next;
    int rv;

    ensure(values->id.size > 0);
    ensure(values->epoch != 0);
    ensure(values->replica_count <= REGISTRY_REPLICAS_MAX);
    ensure(values->priority <= REGISTRY_PRIORITY_MAX);
    sandbox = mem_alloc(sizeof(*sandbox) + replicas.size + values->id.size +
                        values->spec.size + values->options.size);
    if (sandbox == NULL) {
        return ERR_NOMEM;
    }
    /* The replicas come first, where they are aligned. */
    sandbox->replicas = (const uint64_t *)(sandbox + 1);
    next = (uint8_t *)(sandbox + 1);
    (void)bytes_copy_to(&next, replicas);
    sandbox->id = bytes_copy_to(&next, values->id);
    sandbox->spec = bytes_copy_to(&next, values->spec);
    sandbox->options = bytes_copy_to(&next, values->options);
    sandbox->created_epoch = values->created_epoch;
    sandbox->epoch = values->epoch;
    sandbox->need = values->need;
    sandbox->status = SANDBOX_STARTING;
    sandbox->mode = registry_mode_of(sandbox->options);
    sandbox->replicas_wanted =
        registry_wanted_replicas(sandbox->options) & 0xfU;
    options_note_chain(sandbox);
    sandbox->replica_set = values->replica_set;
    sandbox->priority = values->priority;
    sandbox->replica_count = values->replica_count;
    list_init(&sandbox->worker_link);
    replica_set = registry_replica_set_of(sandbox);
    rv = groups_join(registry, sandbox);
    rv = rv == 0 ? replica_sets_add(&registry->replica_sets, &replica_set) : rv;
    if (rv == 0) {
        rv = map_put(&registry->sandboxes, sandbox->id, sandbox);
        if (rv != 0) {
            replica_sets_drop(&registry->replica_sets, &replica_set);
        }
    }
    if (rv != 0) {
        groups_leave(registry, sandbox);
        mem_free(sandbox);
        return rv;
    }
    tree_add(ids_of(registry, sandbox), sandbox);
    registry->lock_record_count += sandbox->is_lock;
    job_marks_add(registry, sandbox);
    registry_count_server(registry, sandbox);
    registry_iterator_born(registry, &sandbox->item, false);
    *ret_sandbox = sandbox;
    return 0;
}

int registry_add_sandbox(struct registry *registry,
                         const struct sandbox *values, struct worker *owner,
                         struct sandbox **ret_sandbox)
{
    int rv;

    ensure(registry_sandbox(registry, values->id) == NULL);
    rv = new_sandbox(registry, values, ret_sandbox);
    if (rv == 0) {
        join_owner(registry, *ret_sandbox, owner);
    }
    return rv;
}

int registry_add_unplaced(struct registry *registry,
                          const struct sandbox *values,
                          struct sandbox **ret_sandbox)
{
    int rv;

    ensure(registry_sandbox(registry, values->id) == NULL);
    rv = new_sandbox(registry, values, ret_sandbox);
    if (rv == 0) {
        (*ret_sandbox)->has_run = values->has_run;
        join_unplaced(registry, *ret_sandbox);
    }
    return rv;
}

void registry_place_sandbox(struct registry *registry, struct sandbox *sandbox,
                            struct worker *owner, uint64_t epoch)
{
    ensure(epoch > sandbox->epoch);
    registry_iterator_before_change(registry, &sandbox->item);
    leave_unplaced(registry, sandbox);
    join_owner(registry, sandbox, owner);
    sandbox->epoch = epoch;
    sandbox->status = SANDBOX_STARTING;
}

void registry_unplace_sandbox(struct registry *registry,
                              struct sandbox *sandbox)
{
    registry_iterator_before_change(registry, &sandbox->item);
    registry_end_relocation(registry, sandbox);
    leave_owner(registry, sandbox);
    drop_bytes(&sandbox->pid);
    join_unplaced(registry, sandbox);
}

void registry_fail_sandbox(struct registry *registry, struct sandbox *sandbox)
{
    registry_iterator_before_change(registry, &sandbox->item);
    registry_end_relocation(registry, sandbox);
    if (sandbox->worker != NULL) {
        leave_owner(registry, sandbox);
    } else {
        leave_unplaced(registry, sandbox);
    }
    sandbox->list_order = 0;
    drop_bytes(&sandbox->pid);
    sandbox->status = SANDBOX_FAILED;
}

void registry_revive_sandbox(struct registry *registry, struct sandbox *sandbox)
{
    ensure(sandbox->status == SANDBOX_FAILED);
    registry_iterator_before_change(registry, &sandbox->item);
    join_unplaced(registry, sandbox);
}

/* new_sandbox() has put the first replicas after the structure. A later replica
 * set with more of them stays where it was made. */
static uint64_t *own_replicas(struct sandbox *sandbox)
{
    return (uint64_t *)(sandbox + 1);
}

static void free_replica_set(struct sandbox *sandbox)
{
    void *owned;

    if (sandbox->replicas != own_replicas(sandbox)) {
        memcpy(&owned, &sandbox->replicas, sizeof(owned));
        mem_free(owned);
    }
}

struct replica_set registry_replica_set_of(const struct sandbox *sandbox)
{
    return (struct replica_set){.created_epoch = sandbox->created_epoch,
                                .number = sandbox->replica_set,
                                .replicas = sandbox->replicas,
                                .count = sandbox->replica_count,
                                .wanted = (uint8_t)sandbox->replicas_wanted,
                                .next = sandbox->next};
}

void registry_put_replica_set(struct sandbox *sandbox, struct next_set *next)
{
    size_t size = next->count * sizeof(next->replicas[0]);
    size_t room =
        (size_t)(sandbox->id.data - (const uint8_t *)own_replicas(sandbox));

    free_replica_set(sandbox);
    sandbox->replica_set = next->number;
    sandbox->replica_count = next->count;
    if (database_is_among(next->replicas, next->count)) {
        sandbox->has_state = false;
    }
    if (size <= room) {
        memcpy(own_replicas(sandbox), next->replicas, size);
        sandbox->replicas = own_replicas(sandbox);
    } else {
        sandbox->replicas = next->replicas;
        next->replicas = NULL;
    }
}

int registry_run_sandbox(struct registry *registry, struct sandbox *sandbox,
                         struct bytes pid)
{
    int rv;

    ensure(sandbox->worker != NULL);
    ensure(pid.size > 0);
    registry_iterator_before_change(registry, &sandbox->item);
    rv = replace_bytes(&sandbox->pid, pid);
    if (rv == 0) {
        sandbox->status = SANDBOX_RUNNING;
    }
    return rv;
}

void registry_stop_sandbox(struct registry *registry, struct sandbox *sandbox)
{
    ensure(sandbox->worker != NULL);
    registry_iterator_before_change(registry, &sandbox->item);
    registry_end_relocation(registry, sandbox);
    drop_bytes(&sandbox->pid);
    sandbox->status = SANDBOX_STOPPING;
}

int registry_put_failures(struct registry *registry, struct sandbox *sandbox,
                          uint8_t failures, struct bytes reason)
{
    int rv;

    registry_iterator_before_change(registry, &sandbox->item);
    rv = replace_bytes(&sandbox->reason, reason);
    if (rv == 0) {
        sandbox->failures = failures;
    }
    return rv;
}

void registry_put_spec(struct registry *registry, struct sandbox *sandbox,
                       struct bytes owned)
{
    registry_iterator_before_change(registry, &sandbox->item);
    registry_uncount_server(registry, sandbox);
    if (sandbox->owns_spec) {
        drop_bytes(&sandbox->spec);
    }
    sandbox->spec = owned;
    sandbox->owns_spec = true;
    registry_count_server(registry, sandbox);
}

void registry_take_sandbox(struct registry *registry, struct sandbox *sandbox)
{
    struct replica_set replica_set = registry_replica_set_of(sandbox);

    registry_end_relocation(registry, sandbox);
    registry_iterator_before_end(registry, &sandbox->item);
    records_uncount_sleeper(registry, sandbox);
    if (sandbox->worker != NULL) {
        leave_owner(registry, sandbox);
    } else if (sandbox->status == SANDBOX_UNPLACED) {
        leave_unplaced(registry, sandbox);
    }
    list_remove(&sandbox->worker_link);
    troubles_forget(registry, sandbox);
    alarms_forget(registry, sandbox);
    locks_forget(registry, sandbox);
    registry->lock_record_count -= sandbox->is_lock;
    groups_leave(registry, sandbox);
    replica_sets_drop(&registry->replica_sets, &replica_set);
    sandbox->next = NULL;
    registry_uncount_server(registry, sandbox);
    job_marks_remove(registry, sandbox);
    tree_remove(ids_of(registry, sandbox), sandbox);
    ensure(map_remove(&registry->sandboxes, sandbox->id) == sandbox);
}

void registry_free_sandbox(struct sandbox *sandbox)
{
    if (sandbox != NULL) {
        drop_bytes(&sandbox->pid);
        drop_bytes(&sandbox->reason);
        free_replica_set(sandbox);
        registry_free_options(sandbox);
        if (sandbox->owns_spec) {
            drop_bytes(&sandbox->spec);
        }
        replica_sets_free_next(sandbox->next);
        mem_free(sandbox);
    }
}

static int new_name(struct registry *registry,
                    const struct registered_name *values,
                    struct registered_name **ret_name)
{
    struct registered_name *name;
    uint8_t *next;
    int rv;

    ensure(values->name.size > 0);
    name = mem_alloc(sizeof(*name) + values->name.size + values->pid.size +
                     values->meta.size);
    if (name == NULL) {
        return ERR_NOMEM;
    }
    next = (uint8_t *)(name + 1);
    name->name = bytes_copy_to(&next, values->name);
    name->pid = bytes_copy_to(&next, values->pid);
    name->meta = bytes_copy_to(&next, values->meta);
    name->epoch = values->epoch;
    list_init(&name->worker_link);
    rv = map_put(&registry->names, name->name, name);
    if (rv != 0) {
        mem_free(name);
        return rv;
    }
    tree_add(&registry->names_by_name, name);
    registry_iterator_born(registry, &name->item, true);
    *ret_name = name;
    return 0;
}

int registry_add_name(struct registry *registry,
                      const struct registered_name *values,
                      struct worker *owner, struct registered_name **ret_name)
{
    int rv;

    ensure(registry_name(registry, values->name) == NULL);
    rv = new_name(registry, values, ret_name);
    if (rv == 0) {
        registry->list_order_last++;
        (*ret_name)->list_order = registry->list_order_last;
        (*ret_name)->worker = owner;
        list_append(&owner->names, &(*ret_name)->worker_link);
    }
    return rv;
}

int registry_set_meta(struct registry *registry, struct registered_name *name,
                      struct bytes meta)
{
    struct bytes own = name->is_meta_apart ? name->meta : bytes_of(NULL, 0);
    int rv;

    registry_iterator_before_change(registry, &name->item);
    rv = replace_bytes(&own, meta);
    if (rv == 0) {
        name->meta = own;
        name->is_meta_apart = true;
    }
    return rv;
}

void registry_take_name(struct registry *registry, struct registered_name *name)
{
    registry_iterator_before_end(registry, &name->item);
    list_remove(&name->worker_link);
    name->worker = NULL;
    tree_remove(&registry->names_by_name, name);
    ensure(map_remove(&registry->names, name->name) == name);
}

void registry_free_name(struct registered_name *name)
{
    if (name != NULL && name->is_meta_apart) {
        drop_bytes(&name->meta);
    }
    mem_free(name);
}

int registry_restore_sandbox(struct registry *registry,
                             const struct sandbox *values)
{
    struct bytes pid = bytes_of(NULL, 0);
    struct bytes reason = bytes_of(NULL, 0);
    struct sandbox *sandbox;
    int rv;

    if (registry_sandbox(registry, values->id) != NULL) {
        return ERR_EXISTS;
    }
    rv = replace_bytes(&pid, values->pid);
    rv = rv == 0 ? replace_bytes(&reason, values->reason) : rv;
    rv = rv == 0 ? new_sandbox(registry, values, &sandbox) : rv;
    if (rv != 0) {
        drop_bytes(&pid);
        drop_bytes(&reason);
        return rv;
    }
    sandbox->pid = pid;
    sandbox->reason = reason;
    sandbox->status = values->status;
    if (sandbox->status == SANDBOX_SLEEPING) {
        registry_queue_sleeper(registry, sandbox);
        registry_recount_server(registry, sandbox);
    }
    sandbox->failures = values->failures;
    sandbox->list_order = values->list_order;
    sandbox->worker = values->worker;
    sandbox->is_restoring = values->is_restoring;
    sandbox->has_run = values->has_run;
    sandbox->never_ran = values->never_ran;
    sandbox->is_pinned = values->is_pinned;
    sandbox->has_changed = values->has_changed;
    return sandbox->status == SANDBOX_LOCKED ? locks_add(registry, sandbox) : 0;
}

int registry_restore_name(struct registry *registry,
                          const struct registered_name *values)
{
    struct registered_name *name;
    int rv;

    if (registry_name(registry, values->name) != NULL) {
        return ERR_EXISTS;
    }
    rv = new_name(registry, values, &name);
    if (rv == 0) {
        name->list_order = values->list_order;
        name->worker = values->worker;
    }
    return rv;
}
