/* SPDX-License-Identifier: Apache-2.0
 * A sandbox that nobody uses sleeps, until somebody wakes it.
 *
 *   RUNNING ──SLEEP──> falls asleep ──RETURN──> SLEEPING ──WAKE──> UNPLACED
 *
 * Its owner saves the last state, ends it, and gives it back. Only after that
 * it sleeps: if its owner is lost before, or fails, or if it is woken, it runs
 * again, on any worker.
 *
 * The RETURN of a sandbox with timers has the time of the earliest timer. An
 * owner that isn't sure what is stored names none, and the sandbox runs again.
 */
#include "base/err.h"
#include "command/apply.h"
#include "etf/reader.h"
#include "registry/sleeping.h"

int apply_sleep(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);
    int rv;

    if (sandbox == NULL || sandbox->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if (sandbox->epoch != apply->command->epoch) {
        return ERR_STALE_EPOCH;
    }
    if (sandbox->status == SANDBOX_SLEEPING || sandbox->falls_asleep) {
        return 0;
    }
    /* A pinned one would wake elsewhere. */
    if (sandbox->status != SANDBOX_RUNNING || sandbox->is_moving ||
        sandbox->is_restoring || sandbox->is_pinned) {
        return ERR_BUSY;
    }
    rv = registry_fall_asleep(registry, sandbox);
    if (rv == 0) {
        apply_emit_sandbox(apply, EVENT_YIELDING, sandbox, sandbox->worker);
    }
    if (rv == 0 && COMMAND_IS_MUTATED(SLEEP_EARLY)) {
        apply_fall_asleep(apply, sandbox);
    }
    return rv;
}

bool apply_goes_to_sleep(const struct sandbox *sandbox)
{
    return sandbox->falls_asleep && !sandbox->is_restoring;
}

bool apply_read_alarm(const struct apply *apply, uint64_t *ret_alarm_ms)
{
    struct etf_reader reader = etf_reader_of(apply->command->report.reason);

    *ret_alarm_ms = 0;
    if (etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "shutdown") ||
        etf_read_tuple_of(&reader, 2) != 0 ||
        !etf_take_atom(&reader, "sleep")) {
        return COMMAND_IS_MUTATED(SLEEP_IN_DOUBT);
    }
    return etf_take_atom(&reader, "infinity") ||
           (etf_read_u64(&reader, ret_alarm_ms) == 0 && *ret_alarm_ms > 0);
}

void apply_fall_asleep(struct apply *apply, struct sandbox *sandbox)
{
    struct worker *owner = sandbox->worker;

    registry_sleep(&apply->machine->registry, sandbox);
    apply->result->worker = owner;
    apply_emit_sandbox(apply, EVENT_UNPLACED, sandbox, owner);
}

int apply_wake(struct apply *apply)
{
    struct registry *registry = &apply->machine->registry;
    struct sandbox *sandbox = registry_sandbox(registry, apply->command->id);

    if (sandbox == NULL || sandbox->status == SANDBOX_STOPPING) {
        return ERR_NOT_FOUND;
    }
    apply->result->sandbox = sandbox;
    if (sandbox->status == SANDBOX_SLEEPING) {
        registry_wake(registry, sandbox);
        apply_emit_woken(apply, sandbox);
    } else if (sandbox->falls_asleep) {
        registry_stay_awake(registry, sandbox);
    }
    return 0;
}
