/* SPDX-License-Identifier: Apache-2.0
 * A sandbox moves to another worker. Whatever ends its present ownership gives
 * it to the target in the same entry, so that no placement has to follow:
 *
 *   RUNNING ──RELOCATE──> its owner saves and ends it ──RETURN──> STARTING
 *      ^                        │                               at the target
 *      └──RELOCATE to the owner ┘
 *
 * The owner does the latter if it can't save the last state. If the lease of
 * the target has ended, the sandbox becomes UNPLACED. */
#include "base/ensure.h"
#include "base/err.h"
#include "command/apply.h"
#include "command/modes.h"
#include "registry/releases.h"
#include "registry/relocations.h"
#include "registry/servers.h"
#include "registry/tables.h"

static int stay(struct apply *apply, struct sandbox *sandbox)
{
    if (sandbox->is_moving) {
        registry_end_relocation(&apply->machine->registry, sandbox);
        apply_emit_sandbox(apply, EVENT_STAYING, sandbox, sandbox->worker);
    }
    return 0;
}

int apply_relocate(struct apply *apply)
{
    const struct command *command = apply->command;
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, command->id);
    const struct relocation *present;
    struct worker *target;
    int rv;

    if (sandbox == NULL || sandbox->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if (sandbox->epoch != command->epoch || sandbox->worker == NULL) {
        return ERR_STALE_EPOCH;
    }
    target = apply_leased_worker(apply);
    if (target == NULL) {
        return ERR_CLOSED;
    }
    if (target == sandbox->worker) {
        return stay(apply, sandbox);
    }
    present = registry_relocation(registry, sandbox);
    if (present != NULL) {
        return present->target == target ? 0 : ERR_IN_USE;
    }
    if (target->standing == WORKER_DRAINING) {
        return ERR_CLOSED;
    }
    rv = apply_worker_takes(apply, target, sandbox);
    rv = rv == 0 ? registry_relocate(registry, sandbox, target) : rv;
    if (rv == 0) {
        struct relocation *added = registry_relocation(registry, sandbox);

        ensure(added != NULL);
        added->is_requested = command->request.number != 0;
        apply_emit_sandbox(apply, EVENT_YIELDING, sandbox, sandbox->worker);
    }
    if (rv == 0 && COMMAND_IS_MUTATED(PASS_EARLY)) {
        apply_pass_on(apply, sandbox);
    }
    return rv;
}

int apply_pin(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);

    if (sandbox == NULL) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    registry_pin_sandbox(registry, sandbox,
                         apply->command->sandbox.is_pinned != 0);
    /* Its owner must not let it end itself any more. */
    if (sandbox->is_pinned && sandbox->worker != NULL &&
        registry_module_of(sandbox).size > 0) {
        apply_emit_sandbox(apply, EVENT_CHANGED, sandbox, sandbox->worker);
    }
    return 0;
}

int apply_pause(struct apply *apply)
{
    apply->machine->paused_until = apply->command->cluster.paused_until;
    return 0;
}

void apply_pass_on(struct apply *apply, struct sandbox *sandbox)
{
    struct registry *registry = &apply->machine->registry;
    const struct relocation *relocation =
        registry_relocation(registry, sandbox);
    struct worker *owner = sandbox->worker;
    struct worker *target;

    ensure(relocation != NULL);
    target = relocation->target;
    registry_unplace_sandbox(registry, sandbox);
    apply->result->worker = owner;
    apply_emit_sandbox(apply, EVENT_UNPLACED, sandbox, owner);
    /* The move may have begun before a deployment, or before its rollback. */
    if (target != NULL && target->serves != SERVES_NONE &&
        releases_allow(registry, target, sandbox) &&
        sandbox->epoch < apply->index && mode_may_place(apply->machine)) {
        registry_place_sandbox(registry, sandbox, target, apply->index);
        troubles_start(apply, sandbox);
        apply_emit_sandbox(apply, EVENT_CLAIMED, sandbox, target);
    }
}
