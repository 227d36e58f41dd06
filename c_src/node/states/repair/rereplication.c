/* SPDX-License-Identifier: Apache-2.0
 * The leader's scan of the registry for states that lack replicas, or have them
 * where none should be, as after a change of the members. replica_choice.c
 * chooses their next replicas, and state_moves.c moves them, a few at a time.
 *
 * Each tick first restarts the moves that are open in the log (`next`), such as
 * those of an earlier leader, since writes wait for these. Then the scan
 * continues through the sandboxes, and through the conflict copies. While a
 * leaver waits (`is_urgent`), only its states move. The same scan serves a
 * migration to or from PostgreSQL, and states that have lost their majority
 * (survivors.c). */
#include "node/membership/membership.h"
#include "node/states/repair/repair.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"
#include "registry/conflict_copies.h"
#include "registry/tables.h"

enum {
    RENEWALS_MAX = 64, /* with this many moves, damaged replicas wait */
    MIGRATION_MOVES_MAX = 64,
    SCAN_MAX = 5000, /* states that are looked at in a tick */
    MOVE_MS = 5000,  /* first time limit of a move */
    CREDIT_MS = 100, /* of idle time that is made up for */
    PAUSE_MS = 1000, /* after a scan that found nothing to begin */
};

/* Returns whether this member may begin moves. */
static bool may_lead(const struct node *node)
{
    return consensus_is_leader(node) && consensus_is_caught_up(node) &&
           !membership_is_joint(consensus_membership(node));
}

/* Begins the move of a state if it needs one: its move is open in the log, a
 * replica is damaged (`is_forced`), or a leaver waits for it. While no leaver
 * waits, even if it is incomplete, badly spread, or in the wrong store. */
static void look_at(struct node *node, struct bytes key,
                    const struct replica_set *replica_set, bool is_forced)
{
    struct command command = {0};

    if (replica_set->next == NULL && !is_forced &&
        (node->states->rereplication.is_urgent
             ? !replica_sets_is_urgent(node, replica_set->replicas,
                                       replica_set->count)
             : replica_sets_is_complete(node, replica_set) &&
                   !replica_spread_is_to_repair(node, replica_set->replicas,
                                                replica_set->count) &&
                   postgres_misplaced(node, key, replica_set) == STORE_ANY)) {
        return;
    }
    if (replica_set->count > 0 &&
        replica_choice_next(node, key, replica_set, is_forced, &command) &&
        !state_moves_include(node, key) &&
        state_moves_begin(node, key, replica_set->created_epoch, false,
                          &command) == 0) {
        node->states->rereplication.has_begun = true;
    }
}

/* Moves a state to replace a damaged replica. With one or two replicas that is
 * not needed: the next write or seal replaces it. */
void rereplication_renew(struct node *node, struct bytes key)
{
    struct replica_set replica_set;

    if (may_lead(node) && node->states->rereplication.count < RENEWALS_MAX &&
        registry_find_replica_set(&node->machine.registry, key, &replica_set) &&
        replica_set.next == NULL && replica_set.count > 2) {
        look_at(node, key, &replica_set, true);
    }
}

static bool may_begin(const struct node *node)
{
    const struct rereplication *rereplication = &node->states->rereplication;
    uint32_t most =
        postgres_is_migrating(node) ? MIGRATION_MOVES_MAX : STATE_MOVES_MAX;

    return state_moves_have_capacity(rereplication) &&
           (state_moves_are_hurried(node) || rereplication->count < most) &&
           node->now_ms >= rereplication->due_ms;
}

/* Restarts the moves that are open in the log. They are not paced, since writes
 * wait for them. */
static void look_at_moving(struct node *node)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;

    LIST_FOREACH (link, &replica_sets->moves) {
        struct bytes key = LIST_ENTRY(link, struct next_set, link)->key;
        struct replica_set replica_set;

        if (!state_moves_have_capacity(&node->states->rereplication) ||
            node->now_ms < node->states->rereplication.retry_ms) {
            return;
        }
        if (registry_find_replica_set(&node->machine.registry, key,
                                      &replica_set)) {
            look_at(node, key, &replica_set, false);
        }
    }
}

/* Moves the states without a majority whose sandboxes were called. They don't
 * wait for the pause after a scan or a failure. */
static void look_at_called(struct node *node)
{
    struct replica_set set;
    struct bytes id;

    while (state_moves_have_capacity(&node->states->rereplication) &&
           may_lead(node) && !states_are_taken_over(node) &&
           survivors_next_called(node, &id)) {
        if (registry_find_replica_set(&node->machine.registry, id, &set) &&
            set.next == NULL &&
            survivors_suffice(node, set.replicas, set.count)) {
            look_at(node, id, &set, false);
        }
    }
}

/* Continues the scan in the conflict copies. Returns whether it has reached
 * their end. */
static bool look_at_copies(struct node *node)
{
    struct rereplication *rereplication = &node->states->rereplication;

    LIST_FOREACH (link, &node->machine.registry.copies) {
        const struct copy *copy = LIST_ENTRY(link, struct copy, link);
        struct replica_set replica_set = registry_replica_set_of_copy(copy);

        if (copy->number < rereplication->copy) {
            continue;
        }
        if (!may_begin(node) || rereplication->left == 0) {
            rereplication->copy = copy->number;
            return false;
        }
        rereplication->left--;
        postgres_pass_state(node, registry_key_of_copy(copy), &replica_set);
        look_at(node, registry_key_of_copy(copy), &replica_set, false);
    }
    rereplication->copy = 0;
    return true;
}

/* Scans until this tick's budget of states (`left`) is used up, or no further
 * move may begin. */
void rereplication_continue(struct node *node)
{
    const struct registry *registry = &node->machine.registry;
    struct rereplication *rereplication = &node->states->rereplication;

    if (node->states->accepts_survivors) {
        look_at_called(node);
    }
    for (; rereplication->left > 0 && may_begin(node); rereplication->left--) {
        const struct sandbox *sandbox =
            map_next(&registry->sandboxes, &rereplication->position);
        struct replica_set replica_set;

        if (sandbox == NULL) {
            break;
        }
        replica_set = registry_replica_set_of(sandbox);
        postgres_pass_state(node, sandbox->id, &replica_set);
        if (!survivors_defer(node, sandbox)) {
            look_at(node, sandbox->id, &replica_set, false);
        }
    }
    if (rereplication->left == 0 || !may_begin(node) || !look_at_copies(node)) {
        return;
    }
    postgres_end_pass(node);
    survivors_end_pass(node);
    rereplication->position = 0;
    rereplication->left = 0;
    if (!rereplication->has_begun) {
        state_moves_rest(node, PAUSE_MS);
    }
    rereplication->has_begun = false;
}

void rereplication_tick(struct node *node)
{
    struct rereplication *rereplication = &node->states->rereplication;
    bool has_work;

    rereplication->left = 0;
    if (!may_lead(node)) {
        return;
    }
    if (rereplication->is_urgent != replica_sets_are_urgent(node)) {
        rereplication->is_urgent = !rereplication->is_urgent;
        rereplication->window = 0;
        rereplication->big_size = 0;
        rereplication->due_ms = node->now_ms;
    }
    has_work = rereplication->is_urgent || replica_sets_are_to_move(node) ||
               postgres_is_migrating(node);
    if (rereplication->move_ms == 0 || !has_work) {
        rereplication->move_ms = MOVE_MS;
    }
    if (!has_work) {
        rereplication->window = 0;
        return;
    }
    if (rereplication->due_ms + CREDIT_MS < node->now_ms) {
        rereplication->due_ms = node->now_ms - CREDIT_MS;
    }
    state_moves_limit(node, MOVE_MS);
    look_at_moving(node);
    /* No new moves during a takeover, or without a majority of voters that
     * stay: then the voters are about to change, or all of them are
     * stopping. */
    if (membership_has_staying_majority(node) && !states_are_taken_over(node)) {
        rereplication->left = SCAN_MAX;
        rereplication_continue(node);
    }
}

void rereplication_applied(struct node *node)
{
    struct rereplication *rereplication = &node->states->rereplication;

    if (rereplication->is_awaited && may_lead(node)) {
        rereplication->move_ms =
            rereplication->move_ms == 0 ? MOVE_MS : rereplication->move_ms;
        look_at_moving(node);
    }
    rereplication->is_awaited = false;
}

/* After these events the log may have an open move that nobody carries out, as
 * when a sandbox changes to a chain. rereplication_applied() starts it without
 * waiting for a tick. */
void rereplication_event(struct node *node, const struct command_event *event)
{
    if (event->type == EVENT_CHANGED || event->type == EVENT_MOVED) {
        node->states->rereplication.is_awaited = true;
    }
}
