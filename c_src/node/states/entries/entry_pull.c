/* SPDX-License-Identifier: Apache-2.0
 * The steps of a round that copy the entries and tombstones which this member
 * lacks, from one holder, the source, after the other. Each item was written to
 * a majority, so the items of a majority make this member complete.
 *
 * ROUND_PROBE asks a holder for the digest of its items. If that differs, the
 * member pulls the changes since its last round with this holder
 * (ROUND_CHANGES); the first time, all items (ROUND_SCAN). It merges each page
 * into its own store.
 *
 * A store numbers its changes, and gets a new `instance` when the numbers begin
 * again. For each holder this member saves a cursor: the instance, and the last
 * change that it has. `pull.goal` becomes that cursor once the pull is
 * complete. */
#include "base/ensure.h"
#include "node/membership/membership.h"
#include "node/states/entries/entries.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum { RETURNS_MAX = 32, RETURN_MS = 20, TIMEOUTS_MAX = 3 };

static uint64_t source_of(const struct entry_round *round)
{
    return round->holders.replicas[(round->pull.first + round->pull.asked) %
                                   round->holders.count];
}

/* Returns the cursor of the source. A new source gets an empty cursor, in the
 * slot of a member that is no holder. */
static struct entry_cursor *cursor_for(struct entry_round *round)
{
    struct entry_cursor *cursors = round->progress.cursors;
    struct entry_cursor *spare = cursors;

    for (size_t i = 0; i < ENTRIES_CURSORS_MAX; i++) {
        if (cursors[i].member == source_of(round)) {
            return &cursors[i];
        }
        if (!evicted_set_has(&round->holders, cursors[i].member)) {
            spare = &cursors[i];
        }
    }
    *spare = (struct entry_cursor){.member = source_of(round)};
    return spare;
}

/* Continues with the next holder, or with ROUND_SAVE. During a move a majority
 * is enough, since the move waits for this round. `asked` counts the holders
 * that are done or have failed, and `pulled` those whose items are here. After
 * a failure the next round begins behind this holder (`next_first`). */
static void end_source(struct node *node, int rv)
{
    struct entry_round *round = &node->states->holder.round;
    bool has_majority;

    ensure(round->pull.asked < round->holders.count);
    round->pull.may_return = rv == 0 && source_of(round) != node->self->id;
    if (rv != 0) {
        round->pull.next_first = round->pull.first + round->pull.asked + 1;
    } else if (source_of(round) != node->self->id) {
        *cursor_for(round) = round->pull.goal;
        round->pull.pulled++;
    }
    round->pull.asked++;
    has_majority = round->pull.pulled > round->holders.count / 2U;
    if (round->pull.asked < round->holders.count &&
        !(has_majority && evicted_is_moving(&node->machine.registry))) {
        entry_round_move(round, ROUND_PROBE);
    } else if (has_majority) {
        entry_round_move(round, ROUND_SAVE);
    } else {
        entry_round_end(node, ERR_NO_QUORUM, UINT64_MAX);
    }
}

/* Returns whether this holder's files were replaced by older files. The horizon
 * is the lowest `synced` version that the holders have reported, so otherwise
 * no holder can be behind it. But a wipe may have waited until this member was
 * a holder. It resets `synced`, and leaves a horizon above the last report. */
static bool has_gone_back(const struct node *node, uint64_t horizon)
{
    const struct holder *holder = &node->states->holder;
    const struct entry_progress own = entry_db_status(holder->db).head.progress;

    return evicted_set_has(&holder->round.holders, node->self->id) &&
           horizon > u64_max(own.synced, own.horizon);
}

static void confirmed(struct node *node, struct entry_call *call,
                      const struct entry_message *answer)
{
    (void)call;
    if (answer->rv != 0) {
        end_source(node, answer->rv);
    } else {
        /* Excludes this member from the cluster, as outdated. */
        membership_give_up(node);
        entry_round_end(node, ERR_CORRUPT, UINT64_MAX);
    }
}

/* While a request waits for the other store, the holders may change, and raise
 * the horizon without this member. But then a further request of this round is
 * refused. */
static void confirm_gone_back(struct node *node,
                              const struct entry_round *round)
{
    entry_round_ask(node, source_of(round),
                    (struct entry_message){.kind = ENTRIES_CHANGES,
                                           .epoch = round->epoch,
                                           .limit = ENTRIES_PAGE_MAX,
                                           .changes.after = UINT64_MAX},
                    confirmed);
}

/* Returns whether the items of an answer may be used; otherwise the round has
 * been told what to do next.
 *
 * Holders drop their tombstones without waiting for other members. So a member
 * that is no holder, and is behind the horizon, may keep entries of removed
 * sandboxes that no pull would ever replace. It wipes its store, and begins
 * again. But once it has reported that it has all entries for a move, the
 * leader may have made it a holder. Then a wipe could lose entries, and it
 * waits for its log instead. */
static bool accepts(struct node *node, const struct entry_message *answer)
{
    struct entry_round *round = &node->states->holder.round;
    const struct evicted_set *holders = &round->holders;
    uint64_t horizon = u64_max(answer->store.horizon, round->pull.horizon);

    if (answer->rv != 0) {
        end_source(node, answer->rv);
    } else if (has_gone_back(node, horizon)) {
        confirm_gone_back(node, round);
    } else if (answer->store.synced < round->progress.horizon) {
        /* That holder has gone back, and may have removed sandboxes. */
        end_source(node, ERR_CORRUPT);
    } else if (evicted_set_has(holders, node->self->id) ||
               horizon <=
                   u64_max(round->progress.synced, round->progress.horizon)) {
        return true;
    } else if (holders->number != entry_holders(node)->number ||
               (entry_set_is_joined(node, holders) &&
                round->progress.applied >= holders->next_number)) {
        end_source(node, ERR_BUSY);
    } else {
        entry_round_wipe(node, horizon);
    }
    return false;
}

static bool is_same_store(const struct node *node,
                          const struct entry_message *answer)
{
    return answer->store.digest ==
           entry_db_status(node->states->holder.db).head.digest;
}

/* Evictions during a long scan make this store differ from the next holder,
 * which would cost a second scan. So the previous holder is asked for its few
 * changes first, after which the digests are mostly equal. */
static void return_to_previous(const struct node *node,
                               struct entry_round *round)
{
    ensure(round->pull.asked > 0);
    ensure(round->pull.pulled > 0);
    round->pull.may_return = false;
    round->pull.returns++;
    round->pull.asked--;
    round->pull.pulled--;
    round->pace.resume_ms = node->now_ms + RETURN_MS;
}

static void probed(struct node *node, struct entry_call *call,
                   const struct entry_message *answer)
{
    struct entry_round *round = LIST_ENTRY(call, struct entry_round, call);
    const struct entry_cursor cursor = *cursor_for(round);
    /* Whether the cursor is valid for this store, so that no scan is needed. */
    bool is_known = cursor.instance == answer->store.instance &&
                    cursor.change <= answer->store.changes;

    if (!accepts(node, answer)) {
        return;
    }
    round->pull.position =
        u64_max(round->pull.position, answer->store.position);
    round->pull.goal = (struct entry_cursor){
        source_of(round), answer->store.instance, answer->store.changes};
    round->pull.change = cursor.change;
    round->after.size = 0;
    if (is_same_store(node, answer) ||
        (is_known && cursor.change == answer->store.changes)) {
        end_source(node, 0);
    } else if (!is_known && round->pull.may_return &&
               round->pull.returns <
                   u64_min(round->expected / ENTRIES_PAGE_MAX, RETURNS_MAX)) {
        return_to_previous(node, round);
    } else {
        entry_round_move(round, is_known ? ROUND_CHANGES : ROUND_SCAN);
    }
}

static void merged(struct node *node, struct entry_call *call,
                   const struct entry_message *answer)
{
    const struct entry_round *round =
        LIST_ENTRY(call, struct entry_round, call);

    if (answer->rv != 0) {
        entry_round_end(node, answer->rv, UINT64_MAX);
    } else if (!round->pull.has_more) {
        end_source(node, 0);
    } else if (round->step == ROUND_SCAN) {
        entry_round_rest(node);
    }
}

/* Takes a page of a scan or of changes. An item that is replaced gets a later
 * change number, so the changes are read to their very end. */
static void pulled(struct node *node, struct entry_call *call,
                   const struct entry_message *answer)
{
    struct entry_round *round = LIST_ENTRY(call, struct entry_round, call);
    bool is_scan = round->step == ROUND_SCAN;

    /* The page is asked for again: another holder would begin a new scan. */
    if (is_scan && answer->rv == ERR_TIMEOUT &&
        round->pull.timeouts++ < TIMEOUTS_MAX &&
        !replica_sets_are_urgent(node)) {
        return;
    }
    round->pull.timeouts = 0;
    if (!accepts(node, answer)) {
        return;
    }
    /* The source's numbers have begun again, or its pages don't advance. */
    if (answer->store.instance != round->pull.goal.instance ||
        (answer->has_more &&
         (is_scan ? bytes_compare(answer->id, id_buf_bytes(&round->after)) <= 0
                  : answer->last_change <= round->pull.change))) {
        end_source(node, ERR_BUSY);
    } else if (is_same_store(node, answer)) {
        round->pull.goal.change = answer->store.changes;
        end_source(node, 0);
    } else {
        id_buf_set(&round->after, answer->id);
        round->pull.change = answer->last_change;
        round->pull.has_more = answer->has_more;
        round->pull.goal.change =
            is_scan ? round->pull.goal.change : answer->store.changes;
        entry_round_ask(node, node->self->id,
                        (struct entry_message){.kind = ENTRIES_MERGE,
                                               .items = answer->items},
                        merged);
    }
}

static void got_horizon(struct node *node, struct entry_call *call,
                        const struct entry_message *answer)
{
    struct entry_round *round = LIST_ENTRY(call, struct entry_round, call);

    (void)node;
    round->pull.horizon = u64_max(round->pull.horizon,
                                  answer->rv == 0 ? answer->store.horizon : 0);
}

/* The horizons of the holders differ. A new member gets all of them before a
 * long scan, since a higher horizon would make it start again. */
void entry_pull_begin(struct node *node)
{
    struct entry_round *round = &node->states->holder.round;
    bool is_holder = evicted_set_has(&round->holders, node->self->id);
    bool is_long = !is_holder && round->progress.synced == 0 &&
                   round->expected > ENTRIES_PAGE_MAX;

    ensure(round->holders.count > 0);
    round->pull.first = round->pull.next_first % round->holders.count;
    round->pull.asked = 0;
    round->pull.pulled = is_holder ? 1 : 0;
    round->pull.returns = 0;
    round->pull.may_return = false;
    round->pull.horizon = 0;
    round->pull.horizons_left = is_long ? round->holders.count : 0;
}

static struct entry_message request_of(const struct node *node,
                                       const struct entry_round *round)
{
    struct entry_message request = {.kind = ENTRIES_CHANGES,
                                    .id = id_buf_bytes(&round->after),
                                    .limit = ENTRIES_PAGE_MAX,
                                    .epoch = round->epoch};

    if (round->step == ROUND_SCAN) {
        request.kind = ENTRIES_SCAN;
        request.limit = entry_round_limit(node);
        request.scan.old_cursor = round->pull.change;
    } else if (round->step == ROUND_CHANGES) {
        request.changes.after = round->pull.change;
    } else {
        /* A probe needs no items, only the answer's view of the store. */
        request.changes.after = UINT64_MAX;
    }
    return request;
}

void entry_pull_step(struct node *node)
{
    struct entry_round *round = &node->states->holder.round;
    const struct entry_message request = request_of(node, round);

    if (round->pull.horizons_left > 0) {
        entry_round_ask(node,
                        round->holders.replicas[--round->pull.horizons_left],
                        request, got_horizon);
    } else if (source_of(round) == node->self->id) {
        end_source(node, 0);
    } else {
        entry_round_ask(node, source_of(round), request,
                        round->step == ROUND_PROBE ? probed : pulled);
    }
}
