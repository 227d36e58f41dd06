/* SPDX-License-Identifier: Apache-2.0
 * What must hold for a member's work on entries between any two events. The
 * eviction simulator checks it after each turn; a member only runs the cheap
 * assertions in the other files. */
#include "base/ensure.h"
#include "node/states/entries/entries.h"
#include "node/states/shared/data.h"

/* A call is a request to a store of entries that awaits its answer. Each is in
 * the list, and in the map by its ticket, a serial number; 0: not under way. */
static void check_calls(const struct holder *holder)
{
    size_t count = 0;

    LIST_FOREACH (link, &holder->calls) {
        const struct entry_call *call =
            LIST_ENTRY(link, struct entry_call, link);

        ensure(call->ticket != 0);
        ensure(call->ticket <= holder->ticket);
        ensure(map_get(&holder->tickets,
                       bytes_of(&call->ticket, sizeof(call->ticket))) == call);
        count++;
    }
    ensure(count == holder->tickets.count);
}

/* A round may first mark all entries as unchecked (UNCHECK). It then pulls from
 * one holder after the other (PROBE, SCAN, CHANGES), stores its progress
 * (SAVE), and copies states (COMPARE). `asked` counts the holders that are done
 * or have failed. `pulled` counts those whose items are here; a holder counts
 * itself from the start, hence the + 1. */
static void check_step(const struct entry_round *round)
{
    const struct round_pull *pull = &round->pull;

    switch (round->step) {
    case ROUND_IDLE:
        break;
    case ROUND_UNCHECK:
        ensure(pull->asked == 0);
        break;
    case ROUND_PROBE:
    case ROUND_SCAN:
    case ROUND_CHANGES:
        ensure(pull->asked < round->holders.count);
        ensure(pull->pulled <= pull->asked + 1);
        break;
    case ROUND_SAVE:
    case ROUND_COMPARE:
        /* Only a majority is sure to have each entry that was written. */
        ensure(pull->pulled > round->holders.count / 2U);
        ensure(pull->pulled <= round->holders.count);
        break;
    case ROUND_STEPS:
        ensure_unreachable();
    }
}

/* No earlier round began at a later epoch. A standby first wants all states
 * (`keeps_all`), then has those of all checked entries (`has_all`), and only
 * then can be ready for a takeover (`is_prepared`). */
static void check_round(const struct entry_round *round)
{
    check_step(round);
    ensure(round->last.epoch <= round->epoch);
    ensure(round->unchecked_epoch <= round->epoch);
    ensure(round->standby.keeps_all || !round->standby.has_all);
    ensure(round->standby.has_all || !round->standby.is_prepared);
}

/* The step COMPARE has its own call, and a page of entries whose states it
 * copies. `storing` counts that page's unfinished writes. */
static void check_compare(const struct entry_round *round,
                          const struct evicted_compare *compare)
{
    if (round->step == ROUND_COMPARE) {
        ensure(round->call.ticket == 0);
    } else {
        ensure(compare->call.ticket == 0);
        ensure(compare->page == NULL);
    }
    ensure(compare->page != NULL || compare->storing == 0);
}

/* A pass of the cleanup either collects suspects, by one read at a time (a scan
 * of a majority, or a call), or judges them. A suspect that was added during
 * the verdicts could be judged by a read that began before it. `first` is the
 * next suspect to judge; `is_busy`: its bucket is being handled. */
static void check_cleanup(const struct evicted_cleanup *cleanup)
{
    const struct suspects *suspects = &cleanup->suspects;

    ensure(!cleanup->is_scanning || cleanup->call.ticket == 0);
    if (suspects->is_judging) {
        ensure(!cleanup->is_scanning);
        ensure(cleanup->call.ticket == 0);
    } else {
        ensure(!suspects->is_busy);
        ensure(suspects->first == 0);
    }
    ensure(suspects->is_busy || suspects->call.ticket == 0);
}

/* The repair of a damaged entry asks each holder once, and counts the intact
 * (`whole`) and the damaged answers. */
static void check_repair(const struct entry_repair *repair)
{
    ensure(repair->whole + repair->damaged <= repair->asked);
    ensure(repair->asked <= repair->holders.count);
}

void holder_check_invariants(const struct node *node)
{
    const struct holder *holder = &node->states->holder;

    check_calls(holder);
    check_round(&holder->round);
    check_compare(&holder->round, &holder->compare);
    check_cleanup(&holder->cleanup);
    check_repair(&holder->repair);
}
