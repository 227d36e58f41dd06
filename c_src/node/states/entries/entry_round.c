/* SPDX-License-Identifier: Apache-2.0
 * The state machine of one round, in which this member copies the entries and
 * evicted states that it lacks (entry_rounds.c runs the steps). This file has
 * the allowed transitions, the end of a round, and the pace at which it reads,
 * so that a long round doesn't delay callers.
 *
 *                         ┌───── next holder ─────┐
 *                         v                       │
 *   IDLE ─> [UNCHECK] ─> PROBE ─> [SCAN or CHANGES] ─> SAVE ─> COMPARE ─> IDLE
 *
 *   UNCHECK  a new replica or standby marks all its entries as unchecked
 *   PROBE    asks a holder for the digest of its items; if equal, skips it
 *   SCAN     pulls all items of that holder, the first time
 *   CHANGES  pulls what that holder has stored since the last round
 *   SAVE     stores how complete this member's entries are
 *   COMPARE  copies the states of the unchecked entries
 *
 * An error ends the round in any step. */
#include "base/ensure.h"
#include "node/states/entries/entries.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum {
    FAILED_MS = 2000, /* until the next round, after an error of the store */
    PACED_PAGE_MAX = 1024, /* writes wait while a replica reads a page */
    REST_SHARE = 4,        /* divides the duration of a page */
    REST_MAX_MS = 1000,
};

/* By the present step, and the next step. IDLE to IDLE is the end of a wipe
 * outside a round: a member that no longer does rounds deletes its entries,
 * since nothing keeps them current. */
static const bool allowed_moves[ROUND_STEPS][ROUND_STEPS] = {
    [ROUND_IDLE] = {[ROUND_UNCHECK] = true,
                    [ROUND_PROBE] = true,
                    [ROUND_IDLE] = true},
    [ROUND_UNCHECK] = {[ROUND_PROBE] = true, [ROUND_IDLE] = true},
    [ROUND_PROBE] = {[ROUND_PROBE] = true,
                     [ROUND_SCAN] = true,
                     [ROUND_CHANGES] = true,
                     [ROUND_SAVE] = true,
                     [ROUND_IDLE] = true},
    [ROUND_SCAN] = {[ROUND_PROBE] = true,
                    [ROUND_SAVE] = true,
                    [ROUND_IDLE] = true},
    [ROUND_CHANGES] = {[ROUND_PROBE] = true,
                       [ROUND_SAVE] = true,
                       [ROUND_IDLE] = true},
    [ROUND_SAVE] = {[ROUND_COMPARE] = true, [ROUND_IDLE] = true},
    [ROUND_COMPARE] = {[ROUND_IDLE] = true},
};

void entry_round_move(struct entry_round *round, enum round_step next)
{
    ensure(allowed_moves[round->step][next]);
    round->step = next;
}

/* Returns whether a move under way makes this member a new replica of a set, or
 * a new holder. */
bool entry_set_is_joined(const struct node *node, const struct evicted_set *set)
{
    return u64_is_among(node->self->id, set->next, set->next_count) &&
           !evicted_set_has(set, node->self->id);
}

/* Returns the round's duration without its rests. That predicts its duration in
 * a takeover, since rounds don't rest while a leaver waits. */
uint64_t entry_round_worked_ms(const struct node *node)
{
    const struct entry_round *round = &node->states->holder.round;

    return u64_minus(node->now_ms, round->began_ms + round->pace.rested_ms);
}

/* Records the result, and reports it to all members. `failed_sets` is a bit
 * mask of the sets in which a state is still missing; UINT64_MAX: all. All
 * temporary errors are reported as ERR_BUSY, for which a move keeps waiting. */
void entry_round_end(struct node *node, int rv, uint64_t failed_sets)
{
    struct entry_round *round = &node->states->holder.round;
    bool is_temporary =
        rv == 0 || rv == ERR_BUSY || rv == ERR_NO_QUORUM || rv == ERR_TIMEOUT;

    if (!is_temporary && rv != round->last.rv) {
        log_line(LOG_WARN, "evicted_copy_failed", "cause=%s", err_atom(rv));
    }
    entry_round_move(round, ROUND_IDLE);
    round->last.rv = rv != 0 && is_temporary ? ERR_BUSY : rv;
    round->last.epoch = round->epoch;
    round->last.failed_sets = failed_sets;
    /* Up to date, unless writes may have been missed during this round. */
    if (rv == 0 && !round->has_missed) {
        round->is_current = true;
    }
    /* A round lacks the evictions that happened while it ran. So only a short
     * round leaves a standby with little enough to copy during a takeover
     * (`is_prepared`). `has_all`: it has the states of all checked entries. */
    round->last.took_ms = entry_round_worked_ms(node);
    round->standby.slow_count = round->last.took_ms > standby_round_max_ms(node)
                                    ? round->standby.slow_count + 1
                                    : 0;
    round->standby.is_prepared =
        round->standby.has_all && round->standby.slow_count == 0 &&
        (rv == 0 || (is_temporary && round->standby.is_prepared));
    round->last.ended_ms = node->now_ms;
    round->pace.resume_ms = is_temporary ? 0 : node->now_ms + FAILED_MS;
    entry_reports_send(node);
}

/* A round is paced while callers write states. It hurries if a leaver waits for
 * it, or if this member becomes a holder, since evictions pause until then. */
static bool is_paced(const struct node *node)
{
    return node->now_ms < node->states->holder.round.pace.callers_ms &&
           !replica_sets_are_urgent(node) &&
           !entry_set_is_joined(node, entry_holders(node));
}

uint32_t entry_round_limit(const struct node *node)
{
    return is_paced(node) ? PACED_PAGE_MAX : ENTRIES_PAGE_MAX;
}

/* Delays the next page by a share of the last page's duration, if paced. */
void entry_round_rest(struct node *node)
{
    struct entry_round *round = &node->states->holder.round;
    uint64_t took_ms = u64_minus(node->now_ms, round->pace.resume_ms);

    round->pace.resume_ms = node->now_ms;
    if (is_paced(node)) {
        round->pace.resume_ms += u64_min(took_ms / REST_SHARE, REST_MAX_MS);
    }
    round->pace.rested_ms += round->pace.resume_ms - node->now_ms;
}

void entry_round_ask(struct node *node, uint64_t to,
                     struct entry_message request,
                     void (*done)(struct node *, struct entry_call *,
                                  const struct entry_message *))
{
    struct entry_call *call = &node->states->holder.round.call;
    int rv;

    call->done = done;
    rv = entry_call_start(node, call, to, request);
    if (rv != 0) {
        done(node, call, &(struct entry_message){.rv = rv});
    }
}

/* An empty store is incomplete. So even a successful wipe ends as a temporary
 * failure in all sets, and nobody takes it for a finished round. */
static void wiped(struct node *node, struct entry_call *call,
                  const struct entry_message *answer)
{
    LIST_ENTRY(call, struct entry_round, call)->standby.is_prepared = false;
    entry_round_end(node, answer->rv != 0 ? answer->rv : ERR_BUSY, UINT64_MAX);
}

/* Deletes all items of this member, and ends the round. A member that is no
 * holder does that when it may have missed tombstones that the holders have
 * dropped. The empty store gets this horizon. */
void entry_round_wipe(struct node *node, uint64_t horizon)
{
    entry_round_ask(
        node, node->self->id,
        (struct entry_message){.kind = ENTRIES_WIPE, .wipe.horizon = horizon},
        wiped);
}
