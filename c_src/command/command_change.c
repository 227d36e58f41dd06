/* SPDX-License-Identifier: Apache-2.0
 * The options of a sandbox change while it exists: those that the command has
 * replace the earlier ones, and the others stay. Since version 4 a
 * specification that isn't empty replaces the earlier one. An isolated sandbox
 * stays isolated, and its specification stays wrapped (registry/isolation.h).
 * Since version 5 an operator's policy gets a record (registry/enforced.h).
 */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/worker_process.h"
#include "command/apply.h"
#include "etf/build.h"
#include "etf/term.h"
#include "registry/custom.h"
#include "registry/isolation.h"
#include "registry/job_marks.h"
#include "registry/options.h"
#include "registry/policy.h"
#include "registry/relocations.h"
#include "registry/replica_sets.h"
#include "registry/tables.h"
#include "registry/troubles.h"

static bool has_room_for(const struct registry *registry,
                         const struct worker *worker,
                         const struct sandbox *sandbox,
                         const struct resources *need, struct bytes options)
{
    const struct resources *present = &sandbox->need;

    /* It may always need less, also where too much is committed. */
    return worker == NULL ||
           (custom_fits(registry, worker, options, sandbox->options) &&
            (need->cpu <= present->cpu ||
             apply_amount_fits(worker->committed.cpu + worker->awaited.cpu -
                                   present->cpu,
                               need->cpu, worker->capacity.cpu)) &&
            (need->memory <= present->memory ||
             apply_amount_fits(worker->committed.memory +
                                   worker->awaited.memory - present->memory,
                               need->memory, worker->capacity.memory)));
}

/* A worker of an earlier release would also keep a sandbox running
 * unprotected. */
static bool can_read(const struct apply *apply, const struct worker *worker,
                     struct bytes options)
{
    return worker == NULL || (apply_worker_reads(apply, worker, options) &&
                              (!term_has(options, "isolation") ||
                               worker_process_reads_chains(worker->process)));
}

int apply_check_workers(const struct apply *apply,
                        const struct sandbox *sandbox, struct bytes options)
{
    const struct relocation *relocation =
        registry_relocation(&apply->machine->registry, sandbox);

    return can_read(apply, sandbox->worker, options) &&
                   (relocation == NULL ||
                    can_read(apply, relocation->target, options))
               ? 0
               : ERR_UNSUPPORTED;
}

/* The chain of a sandbox that gets its first such option must begin with the
 * last plain write, and members that lag behind the log still send those. So
 * the state moves, if only to the same replicas: they then refuse writes to the
 * earlier replica set, and a member that knows the next one knows the option.
 * A move that is under way does as well, and so does the seal after a sleep. */
static int exclude_plain_writes(struct apply *apply,
                                const struct sandbox *sandbox,
                                struct bytes merged)
{
    if (sandbox->is_chained || !options_are_chained(merged) ||
        sandbox->next != NULL || sandbox->replica_count == 0 ||
        sandbox->status == SANDBOX_SLEEPING) {
        return 0;
    }
    if (apply->index <= sandbox->created_epoch ||
        apply->index <= sandbox->replica_set) {
        return ERR_BUSY; /* as in apply_move() */
    }
    return registry_begin_move(&apply->machine->registry, sandbox->id,
                               apply->index, sandbox->replicas,
                               sandbox->replica_count);
}

/* Replaces the options by `merged`, which has the command's. */
static int change(struct apply *apply, struct sandbox *sandbox,
                  struct bytes merged)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    const struct relocation *relocation =
        registry_relocation(registry, sandbox);
    bool has_need = term_has(command->sandbox.options, "resources");
    bool has_priority = term_has(command->sandbox.options, "priority");
    const struct resources need =
        has_need ? command->sandbox.need : sandbox->need;
    int rv;

    if (registry_mode_of(merged) != sandbox->mode ||
        (sandbox->mode == SANDBOX_AVAILABLE && term_has(merged, "isolation"))) {
        return ERR_BADARG;
    }
    if (apply_check_workers(apply, sandbox, merged) != 0) {
        return ERR_UNSUPPORTED;
    }
    if (!has_room_for(registry, sandbox->worker, sandbox, &need, merged) ||
        (relocation != NULL &&
         !has_room_for(registry, relocation->target, sandbox, &need, merged))) {
        return ERR_NO_CAPACITY;
    }
    rv = apply_check_app(apply, sandbox, merged);
    rv = rv == 0 ? exclude_plain_writes(apply, sandbox, merged) : rv;
    if (rv != 0) {
        return rv;
    }
    return registry_change_options(registry, sandbox, merged, &need,
                                   has_priority ? command->sandbox.priority
                                                : sandbox->priority);
}

/* The new specification may be what a failed sandbox has lacked. */
static void replace_spec(struct apply *apply, struct sandbox *sandbox,
                         struct bytes owned)
{
    struct registry *registry = &apply->machine->registry;

    registry_put_spec(registry, sandbox, owned);
    if (sandbox->status != SANDBOX_SLEEPING &&
        !registry_facts(&apply->machine->registry, sandbox).is_quarantined) {
        apply_try_again(apply, sandbox);
    }
}

static bool has_record(const struct apply *apply)
{
    struct bytes policy;

    return enforced_find(&apply->machine->enforced, apply->command->id,
                         &policy);
}

/* Returns the specification to store, or nothing if the present one stays. A
 * new policy stores it again, so that a sandbox that has failed is tried. */
static int next_spec(const struct apply *apply, const struct sandbox *sandbox,
                     struct bytes changes, struct buf *spec)
{
    struct bytes given = apply_has_version(apply, COMMAND_VERSION_4)
                             ? apply->command->sandbox.spec
                             : bytes_of(NULL, 0);
    bool was_isolated = term_has(sandbox->options, "isolation");
    bool has_policy = term_has(changes, "isolation");

    if (given.size > 0 && (was_isolated || has_policy || has_record(apply))) {
        isolation_wrap(spec, given);
    } else if (given.size > 0) {
        etf_put_raw(spec, given);
    } else if (has_policy && was_isolated) {
        etf_put_raw(spec, sandbox->spec);
    } else if (has_policy) {
        isolation_wrap(spec, sandbox->spec);
    }
    return buf_error(spec);
}

/* The mark `none` removes the option, so that no index has the sandbox. */
static int merge(const struct apply *apply, struct bytes present,
                 struct bytes changes, struct buf *merged)
{
    struct buf all;
    int rv;

    if (!apply_has_version(apply, COMMAND_VERSION_7) ||
        !term_has(changes, JOB_MARK_KEY) ||
        job_mark_of(changes) != JOB_MARK_NONE) {
        return options_merge(present, changes, merged);
    }
    buf_init(&all, REGISTRY_OPTIONS_SIZE_MAX);
    rv = options_merge(present, changes, &all);
    rv = rv == 0 ? options_without(buf_bytes(&all), JOB_MARK_KEY, merged) : rv;
    buf_close(&all);
    return rv;
}

static int change_both(struct apply *apply, struct sandbox *sandbox,
                       struct bytes changes)
{
    void *copy = NULL;
    struct buf merged;
    struct buf spec;
    size_t spec_size;
    int rv;

    buf_init(&spec, REGISTRY_SPEC_SIZE_MAX);
    rv = next_spec(apply, sandbox, changes, &spec);
    spec_size = buf_bytes(&spec).size;
    if (rv == 0 && spec_size > 0) {
        copy = mem_copy(buf_bytes(&spec).data, spec_size);
        rv = copy == NULL ? ERR_NOMEM : 0;
    }
    buf_close(&spec);
    buf_init(&merged, REGISTRY_OPTIONS_SIZE_MAX);
    rv = rv == 0 ? merge(apply, sandbox->options, changes, &merged) : rv;
    rv = rv == 0 ? change(apply, sandbox, buf_bytes(&merged)) : rv;
    buf_close(&merged);
    if (rv != 0) {
        mem_free(copy);
        return rv;
    }
    if (copy != NULL) {
        replace_spec(apply, sandbox, bytes_of(copy, spec_size));
    }
    apply_emit_sandbox(apply, EVENT_CHANGED, sandbox, sandbox->worker);
    return 0;
}

/* --- Policies ------------------------------------------------------------- */

enum order { ORDER_OTHER, ORDER_SAME, ORDER_WIDER };

/* Returns how a policy compares with an earlier one. */
static enum order order_of(struct apply *apply, struct bytes policy,
                           struct bytes earlier)
{
    enum order order = ORDER_OTHER;
    struct buf a;
    struct buf b;
    int rv_a = policy_normalize(policy, &a, NULL);
    int rv_b = policy_normalize(earlier, &b, NULL);

    apply->lacks_memory |= rv_a == ERR_NOMEM || rv_b == ERR_NOMEM;
    if (rv_a == 0 && rv_b == 0 &&
        policy_is_within(buf_bytes(&b), buf_bytes(&a))) {
        order = policy_is_within(buf_bytes(&a), buf_bytes(&b)) ? ORDER_SAME
                                                               : ORDER_WIDER;
    }
    buf_close(&a);
    buf_close(&b);
    return order;
}

/* Decided here, and not by the leader, so that a caller without the right to
 * manage can't replace a policy that is on its way. */
static int isolate(struct apply *apply, struct sandbox *sandbox,
                   struct bytes policy)
{
    struct bytes present;
    struct buf changes;
    int rv;
    struct term_map map;

    if (term_find(sandbox->options, "isolation", &present)) {
        return bytes_equal(present, policy) ||
                       (apply_has_version(apply, COMMAND_VERSION_5) &&
                        order_of(apply, policy, present) == ORDER_SAME)
                   ? 0
                   : ERR_EXISTS;
    }
    if (has_record(apply)) {
        return ERR_EXISTS;
    }
    buf_init(&changes, REGISTRY_OPTIONS_SIZE_MAX);
    map = term_map_begin(&changes);
    pair_raw(&map, "isolation", policy);
    rv = buf_error(&changes);
    rv = rv == 0 ? change_both(apply, sandbox, buf_bytes(&changes)) : rv;
    buf_close(&changes);
    return rv;
}

/* Changes the sandbox and the record of its id, or neither. Without `changes`
 * it is a first policy. */
static int enforce(struct apply *apply, struct sandbox *sandbox,
                   struct bytes policy, struct bytes changes)
{
    struct enforced *present = &apply->machine->enforced;
    struct enforced next;
    struct buf normal;
    int rv = policy_normalize(policy, &normal, NULL);
    const struct enforced_record record = {.id = sandbox->id,
                                           .policy = buf_bytes(&normal)};

    enforced_init(&next);
    rv = rv == 0 ? enforced_with(present, ENFORCED_REPLACE, &record, 1, &next)
                 : rv;
    if (rv == 0) {
        rv = changes.size == 0 ? isolate(apply, sandbox, policy)
                               : change_both(apply, sandbox, changes);
    }
    if (rv == 0) {
        enforced_replace(present, &next);
    }
    enforced_close(&next);
    buf_close(&normal);
    return rv;
}

/* A worker stores the policy of a server's code together with a specification
 * that has this policy. Any other policy is an operator's, and gets a record
 * unless it takes nothing away. */
static int replace_policy(struct apply *apply, struct sandbox *sandbox,
                          struct bytes policy, struct bytes changes)
{
    struct bytes other;
    struct buf limited;
    int rv;

    if (!isolation_of_server(apply->command->sandbox.spec, &other) ||
        order_of(apply, policy, other) != ORDER_SAME) {
        return !has_record(apply) &&
                       term_find(sandbox->options, "isolation", &other) &&
                       order_of(apply, policy, other) != ORDER_OTHER
                   ? change_both(apply, sandbox, changes)
                   : enforce(apply, sandbox, policy, changes);
    }
    rv = apply_limit_options(apply, sandbox->id, changes, &limited);
    if (rv == 0) {
        rv = change_both(apply, sandbox,
                         limited.size > 0 ? buf_bytes(&limited) : changes);
    }
    buf_close(&limited);
    return rv;
}

int apply_change(struct apply *apply)
{
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);
    struct bytes changes = apply->command->sandbox.options;
    bool has_records = apply_has_version(apply, COMMAND_VERSION_5);
    struct bytes policy;

    if (sandbox == NULL || sandbox->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    /* Only the present owner knows the jobs of a server. */
    if (apply_has_version(apply, COMMAND_VERSION_7) &&
        term_has(changes, JOB_MARK_KEY) &&
        term_u64(term_at(term_get(changes, JOB_MARK_KEY), 1)) !=
            sandbox->epoch) {
        return ERR_STALE_EPOCH;
    }
    if (term_find(changes, ISOLATION_FIRST_KEY, &policy)) {
        return has_records ? enforce(apply, sandbox, policy, bytes_of(NULL, 0))
                           : isolate(apply, sandbox, policy);
    }
    if (has_records && term_find(changes, ISOLATION_CODE_KEY, &policy)) {
        return isolate(apply, sandbox, policy);
    }
    return has_records && term_find(changes, "isolation", &policy)
               ? replace_policy(apply, sandbox, policy, changes)
               : change_both(apply, sandbox, changes);
}
