/* SPDX-License-Identifier: Apache-2.0
 * The options of a sandbox change while it exists: those that the command has
 * replace the earlier ones, and the others stay. */
#include "base/err.h"
#include "command/apply.h"
#include "registry/custom.h"
#include "registry/options.h"
#include "registry/relocations.h"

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

    if (registry_mode_of(merged) != sandbox->mode) {
        return ERR_BADARG;
    }
    if (!has_room_for(registry, sandbox->worker, sandbox, &need, merged) ||
        (relocation != NULL &&
         !has_room_for(registry, relocation->target, sandbox, &need, merged))) {
        return ERR_NO_CAPACITY;
    }
    return registry_change_options(registry, sandbox, merged, &need,
                                   has_priority ? command->sandbox.priority
                                                : sandbox->priority);
}

int apply_change(struct apply *apply)
{
    struct sandbox *sandbox =
        registry_sandbox(&apply->machine->registry, apply->command->id);
    struct buf merged;
    int rv;

    if (sandbox == NULL || sandbox->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    buf_init(&merged, REGISTRY_OPTIONS_SIZE_MAX);
    rv = options_merge(sandbox->options, apply->command->sandbox.options,
                       &merged);
    rv = rv == 0 ? change(apply, sandbox, buf_bytes(&merged)) : rv;
    buf_close(&merged);
    if (rv == 0) {
        apply_emit_sandbox(apply, EVENT_CHANGED, sandbox, sandbox->worker);
    }
    return rv;
}
