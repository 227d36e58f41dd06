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
 *
 * Since version 5 an idle server needs no SLEEP. It ends itself, and its RETURN
 * says `asleep` in place of `sleep`. A move, a restore or a pin that came first
 * has it run again.
 */
#include "base/err.h"
#include "command/apply.h"
#include "etf/reader.h"
#include "registry/releases.h"
#include "registry/relocations.h"
#include "registry/sleeping.h"
#include "registry/troubles.h"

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
    /* A pinned one would wake elsewhere. One on trial has to meet the calls and
     * messages that have waited for it. */
    if (sandbox->status != SANDBOX_RUNNING || sandbox->is_moving ||
        sandbox->is_restoring || sandbox->is_pinned ||
        registry_is_on_trial(registry, sandbox)) {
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

/* Reads the reason {shutdown, {Tag, Alarm}} up to the alarm. */
static bool has_tag(const struct apply *apply, const char *tag,
                    struct etf_reader *ret_reader)
{
    *ret_reader = etf_reader_of(apply->command->report.reason);
    return etf_read_tuple_of(ret_reader, 2) == 0 &&
           etf_take_atom(ret_reader, "shutdown") &&
           etf_read_tuple_of(ret_reader, 2) == 0 &&
           etf_take_atom(ret_reader, tag);
}

static bool says_asleep(const struct apply *apply,
                        struct etf_reader *ret_reader)
{
    return apply_has_version(apply, COMMAND_VERSION_5) &&
           has_tag(apply, "asleep", ret_reader);
}

/* Returns whether it has ended itself, and the log has no other plan for it.
 * Callers may wait for a sandbox that is still starting. */
static bool has_ended_itself(const struct apply *apply,
                             const struct sandbox *sandbox)
{
    struct etf_reader reader;

    return says_asleep(apply, &reader) && sandbox->status == SANDBOX_RUNNING &&
           !sandbox->is_moving &&
           !releases_evict(&apply->machine->registry, sandbox);
}

bool apply_goes_to_sleep(const struct apply *apply,
                         const struct sandbox *sandbox)
{
    return !sandbox->is_restoring &&
           (sandbox->falls_asleep ||
            (has_ended_itself(apply, sandbox) && !sandbox->is_pinned));
}

int apply_keep_pinned(struct apply *apply, struct sandbox *sandbox)
{
    int rv = sandbox->is_pinned && has_ended_itself(apply, sandbox)
                 ? registry_relocate(&apply->machine->registry, sandbox,
                                     sandbox->worker)
                 : 0;

    return rv == ERR_LIMIT ? 0 : rv;
}

bool apply_read_alarm(const struct apply *apply, uint64_t *ret_alarm_ms)
{
    struct etf_reader reader;

    *ret_alarm_ms = 0;
    if (!has_tag(apply, "sleep", &reader) && !says_asleep(apply, &reader)) {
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
