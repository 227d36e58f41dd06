/* SPDX-License-Identifier: Apache-2.0
 * Keeps this member's entries and evicted states complete. A write goes to a
 * majority, and is never repeated for a member that has missed it. So members
 * do rounds, whose work grows with the changes, not with the number of
 * sandboxes. The steps:
 *
 *   UNCHECK               only a new replica or standby: marks all entries as
 *                         unchecked, so that COMPARE copies all their states
 *   PROBE, SCAN, CHANGES  pull the items that the holders have (entry_pull.c)
 *   SAVE                  stores the progress, and drops old tombstones
 *   COMPARE               copies the states of unchecked entries
 *
 * The same round serves a holder that was away, a standby, and the next
 * replicas of a move. This file decides when a round begins, and runs its
 * steps.
 *
 * The progress has three values. `applied`: this member has all entries that
 * the log had at this epoch. `synced`: no item below this version can still be
 * missing here. `horizon`: the lowest `synced` of the holders and the
 * chosen standbys. */
#include "base/ensure.h"
#include "node/membership/membership.h"
#include "node/states/entries/entries.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum {
    SOON_MS = 100,   /* between rounds for which somebody waits */
    PAUSE_MS = 2000, /* after changes */
    IDLE_MS = 60000,
    FAILED_FACTOR = 3, /* times the duration of a round that left states out */
    REMOVALS_MAX = 4096,
    PROGRESS_SIZE_MAX = 1024,
};

static bool is_voter(const struct node *node)
{
    return (membership_roles(consensus_membership(node), node->self->id) &
            ROLE_VOTER) != 0;
}

/* Rounds are for present and next holders, voters, and the standby, which keeps
 * copies of all states (`keeps_all`). */
static bool takes_part(const struct node *node)
{
    const struct evicted_set *holders = entry_holders(node);

    return holders->count > 0 &&
           (evicted_set_names(holders, node->self->id) || is_voter(node) ||
            node->states->holder.round.standby.keeps_all);
}

/* --- Unchecking ----------------------------------------------------------- */

/* Takes a page of ROUND_UNCHECK. After the last page no entry is checked, so a
 * standby has the states of all checked entries (`has_all`). */
static void unchecked(struct node *node, struct entry_call *call,
                      const struct entry_message *answer)
{
    struct entry_round *round = LIST_ENTRY(call, struct entry_round, call);

    id_buf_set(&round->after, answer->id);
    if (answer->rv != 0) {
        entry_round_end(node, answer->rv, UINT64_MAX);
    } else if (!answer->has_more) {
        round->standby.has_all = round->standby.keeps_all;
        round->unchecked_epoch = round->epoch;
        entry_round_move(round, ROUND_PROBE);
    }
}

/* --- The horizon ---------------------------------------------------------- */

/* Returns the lowest version that a future eviction or tombstone can have,
 * which becomes `synced`. An eviction under way has the version `marked`, and a
 * tombstone at least the epoch of its removal. That takes a look at each
 * removal. So with many removals this returns 0, which leaves the saved
 * `synced` as it is, unless a move waits for this member. */
static uint64_t lowest_open_version(const struct node *node)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    uint64_t version =
        evicted->marked != 0 ? evicted->marked : eviction_epoch(node);

    if (evicted->removal_count > REMOVALS_MAX &&
        !entry_set_is_joined(node, &evicted->holders)) {
        return 0;
    }
    for (const struct removal *removal =
             tree_from(&evicted->removals, bytes_of("", 0));
         removal != NULL;
         removal = tree_after(&evicted->removals, removal->id)) {
        version = removal->store == ENTRIES_MEMBERS
                      ? u64_min(version, removal->epoch)
                      : version;
    }
    return version;
}

/* 0 while the holders change: `next_number` is the epoch at which a set's move
 * began, and 0 without a move. */
static uint64_t find_horizon(const struct node *node)
{
    const struct evicted_set *holders = entry_holders(node);
    const struct spread_set standbys = membership_has_standbys(node)
                                           ? standbys_chosen(node)
                                           : (struct spread_set){.count = 0};
    uint64_t horizon = holders->next_number != 0
                           ? 0
                           : entry_report_of(node, node->self->id)->synced;

    for (uint8_t i = 0; i < holders->count; i++) {
        horizon = u64_min(horizon,
                          entry_report_of(node, holders->replicas[i])->synced);
    }
    for (size_t i = 0; i < standbys.count; i++) {
        horizon =
            u64_min(horizon, entry_report_of(node, standbys.ids[i])->synced);
    }
    return horizon;
}

static void saved(struct node *node, struct entry_call *call,
                  const struct entry_message *answer)
{
    if (answer->rv != 0) {
        entry_round_end(node, answer->rv, UINT64_MAX);
    } else if (!answer->has_more) {
        entry_round_move(LIST_ENTRY(call, struct entry_round, call),
                         ROUND_COMPARE);
        evicted_compare_begin(node);
        entry_reports_send(node);
    }
}

/* Returns whether the files of a majority are older than the log: neither this
 * store nor a probed store has reached `written`, the version of the log's last
 * write, or this holder has fewer items than the log counts. The log has
 * `written` only after a write in cluster version 6; until then only the count
 * can show it. */
static bool is_behind_log(const struct node *node,
                          const struct entry_round *round)
{
    const struct entry_head head =
        entry_db_status(node->states->holder.db).head;

    return u64_max(round->pull.position, entry_head_position(&head)) <
               round->written ||
           (head.count < round->expected &&
            evicted_set_has(&round->holders, node->self->id));
}

static void save(struct node *node, struct entry_round *round)
{
    struct entry_progress *progress = &round->progress;
    struct buf items;

    if (is_behind_log(node, round)) {
        entry_repair_gone_back(node);
        entry_round_end(node, ERR_CORRUPT, UINT64_MAX);
        return;
    }
    progress->applied = round->epoch;
    progress->synced = u64_max(progress->synced, round->synced);
    progress->horizon = u64_max(progress->horizon, find_horizon(node));
    buf_init(&items, PROGRESS_SIZE_MAX);
    fields_put(&items, entry_progress_fields, progress);
    entry_round_ask(node, node->self->id,
                    (struct entry_message){.kind = ENTRIES_SAVE,
                                           .items = buf_bytes(&items)},
                    saved);
    buf_close(&items);
}

/* --- Events --------------------------------------------------------------- */

/* Returns whether the next step may follow in the same turn. */
static bool take_step(struct node *node, struct entry_round *round)
{
    switch (round->step) {
    case ROUND_UNCHECK:
        entry_round_ask(
            node, node->self->id,
            (struct entry_message){.kind = ENTRIES_UNCHECK,
                                   .id = id_buf_bytes(&round->after),
                                   .limit = ENTRIES_PAGE_MAX},
            unchecked);
        return true;
    case ROUND_PROBE:
    case ROUND_SCAN:
    case ROUND_CHANGES:
        entry_pull_step(node);
        return true;
    case ROUND_SAVE:
        save(node, round);
        return true;
    case ROUND_COMPARE:
        evicted_compare_turn(node);
        return false;
    case ROUND_IDLE:
    case ROUND_STEPS:
        break;
    }
    ensure_unreachable();
}

uint64_t entry_rounds_deadline_ms(const struct node *node)
{
    const struct entry_round *round = &node->states->holder.round;

    return round->step != ROUND_IDLE && round->pace.resume_ms > node->now_ms
               ? round->pace.resume_ms
               : UINT64_MAX;
}

void entry_rounds_turn(struct node *node)
{
    struct entry_round *round = &node->states->holder.round;

    while (round->step != ROUND_IDLE && round->call.ticket == 0 &&
           node->now_ms >= round->pace.resume_ms) {
        if (!take_step(node, round)) {
            return;
        }
    }
}

/* Notes what the log says now, which the round has to reach. ROUND_UNCHECK runs
 * once for a new standby, and once for each move that makes this member a
 * replica, unless it has the states as a standby. */
static void begin(struct node *node, struct entry_round *round)
{
    const struct evicted *evicted = node->machine.registry.evicted;
    bool lacks_states = round->standby.keeps_all;

    for (uint32_t i = 0; i < evicted->set_count; i++) {
        if (entry_set_is_joined(node, &evicted->sets[i]) &&
            evicted->sets[i].next_number > round->unchecked_epoch) {
            lacks_states = true;
        }
    }
    entry_round_move(round, lacks_states && !round->standby.has_all
                                ? ROUND_UNCHECK
                                : ROUND_PROBE);
    round->epoch = eviction_epoch(node);
    round->synced = lowest_open_version(node);
    round->written = evicted->written;
    round->pull.position = 0;
    round->holders = evicted->holders;
    round->progress = entry_db_status(node->states->holder.db).head.progress;
    round->after.size = 0;
    round->buried.count = 0;
    round->is_due = false;
    round->has_missed = false;
    round->began_ms = node->now_ms;
    round->pace.rested_ms = 0;
    round->expected = evicted->unsound[ENTRIES_MEMBERS] > 0
                          ? 0
                          : evicted->counts[ENTRIES_MEMBERS];
    round->pace.resume_ms = node->now_ms;
    entry_pull_begin(node);
}

/* Follows whether this member keeps copies of all states. A standby that has
 * got a vote keeps them until the states have moved. Then the cleanup deletes
 * the surplus copies. */
static void follow_role(struct node *node, struct entry_round *round)
{
    bool keeps_all = membership_has_standbys(node) && standby_is_chosen(node);

    if (round->standby.keeps_all && !keeps_all && is_voter(node)) {
        keeps_all = membership_is_joint(consensus_membership(node)) ||
                    replica_sets_are_to_move(node);
    }
    if (round->standby.keeps_all && !keeps_all) {
        node->states->holder.cleanup.is_due = true;
    }
    round->standby.keeps_all = keeps_all;
    if (!keeps_all) {
        round->standby.has_all = false;
        round->standby.is_prepared = false;
    }
}

/* Returns whether the next round is urgent: a move began after the last round
 * or still lacks states, this member may have missed writes, or it is a standby
 * that is not ready for a takeover. */
static bool is_awaited(const struct node *node, const struct entry_round *round)
{
    const struct evicted *evicted = node->machine.registry.evicted;

    for (uint32_t i = 0; i <= evicted->set_count; i++) {
        const struct evicted_set *set =
            i < evicted->set_count ? &evicted->sets[i] : &evicted->holders;

        if (set->next_number > round->last.epoch ||
            (set->next_number != 0 &&
             (round->last.failed_sets & entry_set_bit(set->id)) != 0)) {
            return true;
        }
    }
    return !round->is_current ||
           (round->standby.keeps_all && !round->standby.is_prepared);
}

static uint64_t pause_ms(const struct node *node,
                         const struct entry_round *round)
{
    if (is_awaited(node, round)) {
        return SOON_MS;
    }
    /* Each round reads the entries of unreachable states again. */
    if (round->last.failed_sets != 0) {
        return u64_min(PAUSE_MS + FAILED_FACTOR *
                                      (round->last.ended_ms - round->began_ms),
                       IDLE_MS);
    }
    /* Entries have changed, or a higher horizon may drop tombstones; no
     * tombstone is newer than `buried_version`. */
    return round->is_due || (round->progress.horizon <= round->buried_version &&
                             find_horizon(node) > round->progress.horizon)
               ? PAUSE_MS
               : IDLE_MS;
}

void entry_rounds_tick(struct node *node)
{
    struct entry_round *round = &node->states->holder.round;

    follow_role(node, round);
    if (round->step != ROUND_IDLE &&
        entry_round_worked_ms(node) > standby_round_max_ms(node)) {
        round->standby.is_prepared = false;
    }
    if (round->has_writes && node->now_ms >= round->report_ms) {
        entry_reports_send(node);
    }
    /* A round notes the counts of one epoch, so no log entry may be applied
     * only in part. */
    if (round->step != ROUND_IDLE || round->call.ticket != 0 ||
        node->now_ms < round->pace.resume_ms || consensus_applying(node) != 0) {
        return;
    }
    if (takes_part(node)) {
        if (node->now_ms >= round->last.ended_ms + pause_ms(node, round)) {
            begin(node, round);
        }
    } else if (round->last.ended_ms == 0) {
        round->last.ended_ms = node->now_ms;
    } else if (node->now_ms >= round->last.ended_ms + (uint64_t)2 * IDLE_MS &&
               !node->is_leaving &&
               entry_db_status(node->states->holder.db).head.count > 0) {
        /* Without rounds the entries are no longer current: delete them. */
        entry_round_wipe(node, 0);
    }
}

void entry_rounds_event(struct node *node, const struct command_event *event)
{
    struct entry_round *round = &node->states->holder.round;

    if (event->type == EVENT_EVICTED || event->type == EVENT_BURIED) {
        round->is_due = true;
    }
    if (event->type == EVENT_BURIED) {
        round->buried_version = event->index - 1;
        if (round->buried.count < ROUND_BURIED_MAX) {
            round->buried.hashes[round->buried.count] = entry_hash(event->key);
        }
        round->buried.count++;
    }
}

bool entry_rounds_are_behind(const struct node *node)
{
    return !node->states->holder.round.is_current && takes_part(node);
}

void entry_rounds_again(struct node *node)
{
    node->states->holder.round.is_current = false;
    node->states->holder.round.has_missed = true;
}

/* Returns how many evicted sandboxes a member that is behind has to check. */
uint64_t entry_rounds_lag(const struct node *node)
{
    return entry_rounds_are_behind(node)
               ? node->machine.registry.evicted->counts[ENTRIES_MEMBERS]
               : 0;
}

uint64_t entry_rounds_unreached(const struct node *node)
{
    return takes_part(node) ? node->states->holder.round.last.unreached : 0;
}

bool entry_rounds_are_prepared(const struct node *node)
{
    return entry_holders(node)->count == 0 ||
           node->states->holder.round.standby.is_prepared;
}
