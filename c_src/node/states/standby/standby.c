/* SPDX-License-Identifier: Apache-2.0
 * A chosen standby (sets/successor.c) keeps a copy of all states, so that it
 * needs only recent changes when it gets the vote of a leaver (takeover.c). It
 * refreshes the copy in rounds, and takes each state from one of its replicas.
 * A round is the same work as a takeover, so its duration tells whether one
 * would end in time.
 *
 * The copy is in no majority, and no write waits for it. A member that is not
 * chosen any more deletes the copies that have not become replicas.
 *
 * The standby announces flags to the other members: MEMBER_COPYING while it
 * keeps the copy, and MEMBER_HAS_COPY while it could take over in time. That
 * also needs the evicted sandboxes, which have separate rounds
 * (entry_rounds_are_prepared()). MEMBER_CANNOT_COPY makes the members choose
 * another standby, and stays until this member has a copy or restarts. */
#include "node/states/standby/standby.h"

#include "base/ensure.h"
#include "base/err.h"
#include "node/membership/membership.h"
#include "node/states/entries/entries.h"
#include "node/states/repair/repair.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"

enum {
    PAUSE_MIN_MS = 2000, /* between rounds */
    PAUSE_MAX_MS = 15000,
    PAUSE_FACTOR = 20, /* times the duration of the round */
    RETRY_MS = 250,
    ALL_FLAGS = MEMBER_COPYING | MEMBER_HAS_COPY,
};

/* --- A round -------------------------------------------------------------- */

/* Returns the member from which this round takes a state; 0: none. */
static uint64_t source_of(const struct standby *standby,
                          const struct replica_set *replica_set)
{
    for (uint32_t i = 0; i < standby->source_count; i++) {
        if (replica_set_has(replica_set, standby->sources[i])) {
            return standby->sources[i];
        }
    }
    return 0;
}

/* Selects the states for the current transfer. A state that has moved to the
 * database is compared with the first source, which has no record of it, so its
 * copy here is deleted. */
static bool is_from_source(const struct node *node,
                           const struct replica_set *replica_set)
{
    const struct standby *standby = &node->states->standby;

    ensure(standby->is_copying);
    ensure(standby->source_count > 0);
    return node->states->transfer.job.source ==
           (database_is_among(replica_set->replicas, replica_set->count)
                ? standby->sources[0]
                : source_of(standby, replica_set));
}

static bool is_source(const struct node *node, uint64_t id)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_set replica_set = {
            .replicas = replica_sets->sets[i].members,
            .count = replica_sets->sets[i].count};

        if (source_of(&node->states->standby, &replica_set) == id) {
            return true;
        }
    }
    return false;
}

static void announce_failure(struct node *node)
{
    membership_set_flags(node, MEMBER_HAS_COPY | MEMBER_CANNOT_COPY,
                         MEMBER_CANNOT_COPY);
}

/* A round that was too slow, or has met a temporary error (`is_passing`), is
 * repeated soon. After another error the next round prefers another source. */
static void end_round(struct node *node, int rv)
{
    struct standby *standby = &node->states->standby;
    uint64_t took_ms = node->now_ms - standby->began_ms;
    bool is_quick = rv == 0 && took_ms <= standby_round_max_ms(node) &&
                    entry_rounds_are_prepared(node);
    bool is_passing = rv == 0 || rv == ERR_BUSY || rv == ERR_CLOSED;

    ensure(node->states->transfer.phase == TRANSFER_IDLE);
    if (!is_passing && rv != standby->rv) {
        log_line(LOG_WARN, "standby_copy_failed", "why=\"%s\"", err_text(rv));
    }
    /* A single error may be the fault of the source, so only a full disk or a
     * repeated error disqualifies this standby. */
    if (rv == ERR_NO_SPACE || (!is_passing && rv == standby->rv)) {
        announce_failure(node);
    }
    standby->is_copying = false;
    standby->rv = rv;
    standby->took_ms = took_ms;
    standby->rounds += rv == 0;
    standby->first += !is_passing;
    standby->due_ms =
        node->now_ms +
        (is_quick || !is_passing
             ? size_min(PAUSE_MIN_MS + PAUSE_FACTOR * took_ms, PAUSE_MAX_MS)
             : RETRY_MS);
    if (is_quick) {
        membership_set_flags(node, MEMBER_HAS_COPY | MEMBER_CANNOT_COPY,
                             MEMBER_HAS_COPY);
    } else {
        membership_set_flags(node, MEMBER_HAS_COPY, 0);
    }
}

/* Begins the transfer (transfer.c) from the next source that has states to
 * give, or ends the round. */
static void continue_round(struct node *node, int rv)
{
    struct standby *standby = &node->states->standby;

    ensure(standby->is_copying);
    ensure(standby->next <= standby->source_count);
    /* A damaged replica is reported and repaired by its member. */
    rv = rv == ERR_CORRUPT ? 0 : rv;
    while (rv == 0 && standby->next < standby->source_count) {
        uint64_t id = standby->sources[standby->next++];

        if (is_source(node, id)) {
            transfer_begin(node, (struct transfer_job){.source = id,
                                                       .wants = is_from_source,
                                                       .done = continue_round});
            return;
        }
    }
    end_round(node, rv);
}

/* Returns the place of a voter in this member's zone, or else 0. That is the
 * cheapest source, and the standbys of different zones don't share it. */
static uint32_t nearest_voter(const struct node *node)
{
    const struct membership *now = consensus_membership(node);

    for (uint32_t i = 0; i < now->voter_count; i++) {
        const struct member *voter =
            members_by_id(&node->members, now->voters[i]);

        if (voter != NULL && voter->location.domains.at[SPREAD_ZONE] ==
                                 node->self->location.domains.at[SPREAD_ZONE]) {
            return i;
        }
    }
    return 0;
}

/* The sources are the connected voters, in the order of preference. A round
 * needs a majority of the voters. */
static void begin_round(struct node *node)
{
    const struct membership *now = consensus_membership(node);
    struct standby *standby = &node->states->standby;
    uint32_t first = nearest_voter(node) + standby->first;

    ensure(!standby->is_copying);
    ensure(node->states->succession.to != node->self->id);
    transfer_stop(node);
    standby->source_count = 0;
    for (uint32_t i = 0; i < now->voter_count; i++) {
        uint64_t id = now->voters[(first + i) % now->voter_count];

        if (links_member(node, id) != NULL) {
            standby->sources[standby->source_count++] = id;
        }
    }
    standby->is_copying = true;
    standby->next = 0;
    standby->began_ms = node->now_ms;
    continue_round(
        node, standby->source_count > now->voter_count / 2 ? 0 : ERR_CLOSED);
}

/* --- Copies that are left over -------------------------------------------- */

static bool is_left_over(const struct node *node,
                         const struct replica_set *replica_set)
{
    (void)node;
    (void)replica_set;
    return true;
}

static void swept(struct node *node, int rv)
{
    ensure(!node->states->standby.is_copying);
    node->states->transfer.has_copies = rv != 0;
    node->states->standby.sweep_ms = node->now_ms + PAUSE_MAX_MS;
}

/* This member is not a standby that copies. It deletes its copies once all
 * states have their replicas; a transfer without a source does that. */
static void resign(struct node *node)
{
    struct standby *standby = &node->states->standby;
    const struct transfer *transfer = &node->states->transfer;

    if (standby->is_copying) {
        transfer_stop(node);
    }
    *standby = (struct standby){.sweep_ms = standby->sweep_ms};
    /* While the voters change or a leaver waits, this member may be the
     * successor, which is chosen by these flags. */
    if (membership_is_joint(consensus_membership(node)) ||
        replica_sets_are_urgent(node)) {
        return;
    }
    membership_set_flags(node, ALL_FLAGS, 0);
    if (transfer->has_copies && transfer->phase == TRANSFER_IDLE &&
        node->now_ms >= standby->sweep_ms && !node->is_leaving &&
        replica_sets_report(node, 0).complete ==
            replica_sets_report(node, 0).states) {
        transfer_begin(
            node, (struct transfer_job){.wants = is_left_over, .done = swept});
    }
}

/* --- Events --------------------------------------------------------------- */

/* Further rounds are delayed while this member lacks the evicted sandboxes:
 * they would burden their sources, and could not make it ready. */
static bool is_due(const struct node *node, const struct standby *standby)
{
    bool is_early = standby->rounds > 0 && !entry_rounds_are_prepared(node);

    return node->now_ms >= standby->due_ms + (is_early ? PAUSE_MAX_MS : 0);
}

void standby_tick(struct node *node)
{
    struct standby *standby = &node->states->standby;
    int evicted_rv = node->states->holder.round.last.rv;

    if (!node->is_ready || !membership_has_standbys(node)) {
        return;
    }
    if (node->states->succession.to == node->self->id) {
        return; /* takeover.c is using the transfer */
    }
    if (!replica_sets_are_on_members(node)) {
        membership_set_flags(node, MEMBER_CANNOT_COPY, 0);
    }
    if (!standby_is_chosen(node) || !replica_sets_are_on_members(node)) {
        resign(node);
        return;
    }
    membership_set_flags(node, MEMBER_COPYING, MEMBER_COPYING);
    if (!entry_rounds_are_prepared(node) ||
        (standby->is_copying &&
         node->now_ms - standby->began_ms > standby_round_max_ms(node))) {
        membership_set_flags(node, MEMBER_HAS_COPY, 0);
    }
    if (evicted_rv == ERR_NO_SPACE || evicted_rv == ERR_IO) {
        announce_failure(node);
    }
    /* A first copy would slow the takeover, which has a deadline. */
    if (!standby->is_copying && is_due(node, standby) &&
        !states_are_taken_over(node)) {
        begin_round(node);
    }
}

/* Appends why this standby is not ready: an error, rounds that are too slow, or
 * a copy in progress. The first round copies everything, so its duration
 * doesn't count. */
void standby_explain(const struct node *node, struct buf *why)
{
    const struct standby *standby = &node->states->standby;
    const struct entry_round *round = &node->states->holder.round;
    int evicted_rv = round->last.rv;
    uint64_t took_ms =
        u64_max(standby->rounds > 1 ? standby->took_ms : 0,
                round->standby.slow_count > 1 ? round->last.took_ms : 0);

    if (standby->rv != 0 || (evicted_rv != 0 && evicted_rv != ERR_BUSY)) {
        buf_printf(why, "this standby can't copy the states: %s",
                   err_text(standby->rv != 0 ? standby->rv : evicted_rv));
    } else if (took_ms > standby_round_max_ms(node)) {
        buf_printf(
            why,
            "this standby needs %llu ms for the recent changes of the states, "
            "and stop_timeout allows %llu ms; raise stop_timeout",
            (unsigned long long)took_ms,
            (unsigned long long)standby_round_max_ms(node));
    } else {
        buf_printf(
            why, "this standby is copying the states: %llu of %llu",
            (unsigned long long)size_min(node->states->transfer.copied,
                                         replica_sets_report(node, 0).states),
            (unsigned long long)replica_sets_report(node, 0).states);
    }
}
