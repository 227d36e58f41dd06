/* SPDX-License-Identifier: Apache-2.0
 * The options of a sandbox change while it exists: those that the command has
 * replace the earlier ones, and the others stay. Since version 4 a
 * specification that isn't empty replaces the earlier one. */
#include "base/err.h"
#include "base/mem.h"
#include "cluster/worker_process.h"
#include "command/apply.h"
#include "registry/custom.h"
#include "registry/homes.h"
#include "registry/options.h"
#include "registry/relocations.h"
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

static bool can_read(const struct worker *worker, struct bytes options)
{
    return worker == NULL || !options_are_chained(options) ||
           worker_process_reads_chains(worker->process);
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
    if (apply->index <= sandbox->birth || apply->index <= sandbox->home) {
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
    bool has_need = options_have(command->sandbox.options, "resources");
    bool has_priority = options_have(command->sandbox.options, "priority");
    const struct resources need =
        has_need ? command->sandbox.need : sandbox->need;
    int rv;

    if (registry_mode_of(merged) != sandbox->mode) {
        return ERR_BADARG;
    }
    if (!can_read(sandbox->worker, merged) ||
        (relocation != NULL && !can_read(relocation->target, merged))) {
        return ERR_UNSUPPORTED;
    }
    if (!has_room_for(registry, sandbox->worker, sandbox, &need, merged) ||
        (relocation != NULL &&
         !has_room_for(registry, relocation->target, sandbox, &need, merged))) {
        return ERR_NO_CAPACITY;
    }
    rv = exclude_plain_writes(apply, sandbox, merged);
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

int apply_change(struct apply *apply)
{
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);
    struct bytes spec = apply->command->sandbox.spec;
    void *copy = NULL;
    struct buf merged;
    int rv;

    if (sandbox == NULL || sandbox->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if (spec.size > 0 && apply_has_version(apply, COMMAND_VERSION_4)) {
        copy = mem_copy(spec.data, spec.size);
        if (copy == NULL) {
            return ERR_NOMEM;
        }
    }
    buf_init(&merged, REGISTRY_OPTIONS_SIZE_MAX);
    rv = options_merge(sandbox->options, apply->command->sandbox.options,
                       &merged);
    rv = rv == 0 ? change(apply, sandbox, buf_bytes(&merged)) : rv;
    buf_close(&merged);
    if (rv != 0) {
        mem_free(copy);
        return rv;
    }
    if (copy != NULL) {
        replace_spec(apply, sandbox, bytes_of(copy, spec.size));
    }
    apply_emit_sandbox(apply, EVENT_CHANGED, sandbox, sandbox->worker);
    return 0;
}
