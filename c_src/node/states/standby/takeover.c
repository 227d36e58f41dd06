/* SPDX-License-Identifier: Apache-2.0
 * A voter takes over all replicas of a leaver that has lost its vote, with two
 * entries of the log (registry/takeover.h). The successor does the steps:
 *
 *   transfer ──> BEGIN ──> transfer from the frozen leaver ──> FINISH
 *
 * The first transfer keeps the second one short, during which writes need the
 * other replicas. The leader begins no moves in that time. If the successor
 * fails or is silent, the takeover is cancelled, and the states move one by one
 * (rereplication.c), as do those that a takeover leaves out.
 *
 * From BEGIN on, the leaver is frozen: it changes no replica. In each tick,
 * each member works out who takes over from whom (`succession`). The successor
 * then transfers and proposes, and the leader watches it. */
#include "base/ensure.h"
#include "base/err.h"
#include "node/membership/membership.h"
#include "node/states/repair/repair.h"
#include "node/states/sets/sets.h"
#include "node/states/shared/data.h"
#include "node/states/standby/standby.h"

enum {
    SAY_MS = 250,     /* between repeated proposals, or signs of life */
    SILENT_MS = 5000, /* without a sign of life: the leader cancels */
    ATTEMPTS_MAX = 5, /* of a transfer, while this member's log is behind */
};

/* --- Who takes over from whom --------------------------------------------- */

/* Returns whether a member could take over most replicas of another member. */
static bool lacks_most(const struct node *node, uint64_t from, uint64_t to)
{
    const struct replica_sets *replica_sets =
        &node->machine.registry.replica_sets;
    const struct evicted *evicted = node->machine.registry.evicted;
    uint64_t lacking = 0;
    uint64_t all = 0;

    for (uint32_t i = 0; i < replica_sets->count; i++) {
        const struct replica_group *set = &replica_sets->sets[i];

        if (replica_group_has(set, from)) {
            all += set->states;
            lacking +=
                replica_group_has(set, to) ? 0 : set->states - set->moving;
        }
    }
    /* Evicted states don't count: they move with their sets. */
    for (uint32_t i = 0; evicted != NULL && i < evicted->set_count; i++) {
        const struct evicted_set *set = &evicted->sets[i];

        if (evicted_set_has(set, from)) {
            all -= set->states;
            lacking -= evicted_set_has(set, to) ? 0 : set->states;
        }
    }
    return lacking > all / 2;
}

static uint32_t intrusion_of(const struct node *node, uint64_t from,
                             uint64_t to)
{
    const struct membership *now = consensus_membership(node);
    const struct spread spread = members_spread(&node->members);
    const struct spread_set voters =
        spread_set_of(now->voters, now->voter_count);

    return spread_intrusion(&spread, &voters, from, to);
}

/* Prefers the member whose copy of the states is further, then a copy in the
 * leaver's zone, and then a member with far fewer replicas. */
static bool is_better(const struct node *node, uint64_t from,
                      const struct member *member, const struct member *best)
{
    const struct registry *registry = &node->machine.registry;

    if (member_copy_rank(member) != member_copy_rank(best)) {
        return member_copy_rank(member) > member_copy_rank(best);
    }
    if (member_copy_rank(member) > 0) {
        uint32_t own = intrusion_of(node, from, member->id);
        uint32_t other = intrusion_of(node, from, best->id);

        if (own != other) {
            return own < other;
        }
    }
    /* Only less than half counts: two new voters get new states at the same
     * rate, and the choice must not alternate between them. */
    return registry_states_at(registry, member->id) <
           registry_states_at(registry, best->id) / 2;
}

/* Returns the best voter to replace `from`; 0: none. A member whose own
 * replicas were taken over never takes over. */
static uint64_t find_successor(const struct node *node, uint64_t from)
{
    const struct membership *now = consensus_membership(node);
    const struct member *best = NULL;

    for (uint32_t i = 0; i < now->voter_count; i++) {
        const struct member *member =
            members_by_id(&node->members, now->voters[i]);

        if (member_stays(member) && lacks_most(node, from, member->id) &&
            !takeover_has_left(&node->machine.takeover, member->id) &&
            (best == NULL || is_better(node, from, member, best))) {
            best = member;
        }
    }
    return best == NULL ? 0 : best->id;
}

/* Returns the takeover that is open in the log; else the one that is due for a
 * leaver without a vote, with the number 0. None begins while the leaver of a
 * cancelled takeover is still leaving. */
static struct standby_succession find_succession(const struct node *node)
{
    const struct membership *now = consensus_membership(node);
    const struct takeover *open = &node->machine.takeover;
    struct standby_succession found = {
        .from = open->from, .to = open->to, .number = open->number};

    if (member_leaves(members_by_id(&node->members, open->cancelled))) {
        return found;
    }
    for (uint32_t i = 0; found.to == 0 && i < now->learner_count; i++) {
        if (member_leaves(members_by_id(&node->members, now->learners[i]))) {
            found.to = find_successor(node, now->learners[i]);
            found.from = found.to == 0 ? 0 : now->learners[i];
        }
    }
    return found;
}

static void propose(struct node *node, enum takeover_step step)
{
    struct standby_succession *succession = &node->states->succession;
    const struct command command = {.type = COMMAND_TAKE_OVER,
                                    .epoch = succession->number,
                                    .takeover = {.from = succession->from,
                                                 .to = succession->to,
                                                 .step = (uint8_t)step}};

    ensure(succession->to != 0);
    succession->say_ms = node->now_ms + SAY_MS;
    consensus_submit(node, &command);
}

/* The tick repeats the proposal until the log has its effect. */
static void decide(struct node *node, enum takeover_step step)
{
    node->states->succession.has_step = true;
    node->states->succession.step = step;
    propose(node, step);
}

static void cancel(struct node *node, int rv)
{
    log_line(LOG_WARN, "takeover_cancelled", "cause=%s", err_atom(rv));
    decide(node, TAKEOVER_CANCEL);
}

/* --- The successor -------------------------------------------------------- */

static bool is_of_leaver(const struct node *node,
                         const struct replica_set *replica_set)
{
    return replica_set_names(replica_set, node->states->transfer.job.source);
}

/* `number` is 0 until BEGIN is applied. ERR_BUSY means that this member's log
 * was behind, and some records were left out. That is enough for BEGIN, but
 * FINISH needs an exact copy, so the next tick repeats the transfer. */
static void transferred(struct node *node, int rv)
{
    struct standby_succession *succession = &node->states->succession;

    /* follow() stops the transfer when the succession changes. */
    ensure(succession->to == node->self->id);
    ensure(node->states->transfer.job.source == succession->from);
    ensure(node->states->transfer.job.takeover == succession->number);
    if (succession->number == 0 && (rv == 0 || rv == ERR_BUSY)) {
        decide(node, TAKEOVER_BEGIN);
    } else if (rv == 0) {
        decide(node, TAKEOVER_FINISH);
    } else if (rv != ERR_BUSY || succession->attempts >= ATTEMPTS_MAX) {
        cancel(node, rv);
    }
}

/* The successor's tick: keeps a transfer running, and sends the leader signs of
 * life. */
static void succeed(struct node *node)
{
    struct standby_succession *succession = &node->states->succession;

    ensure(!node->states->standby.is_copying);
    if (node->states->transfer.phase == TRANSFER_IDLE) {
        succession->attempts++;
        transfer_begin(node,
                       (struct transfer_job){.source = succession->from,
                                             .takeover = succession->number,
                                             .wants = is_of_leaver,
                                             .done = transferred});
    }
    succession->heard_ms = node->now_ms;
    if (node->now_ms >= succession->say_ms && !consensus_is_leader(node)) {
        succession->say_ms = node->now_ms + SAY_MS;
        links_send_member(node, consensus_leader(node), "taking_over",
                          bytes_of(NULL, 0));
    }
}

/* --- Events --------------------------------------------------------------- */

/* Updates `succession`. A change abandons this member's transfer, if it was or
 * becomes the successor. */
static void follow(struct node *node)
{
    struct standby_succession *succession = &node->states->succession;
    struct standby_succession found = find_succession(node);

    if (found.from == succession->from && found.to == succession->to &&
        found.number == succession->number) {
        return;
    }
    if (succession->to == node->self->id || found.to == node->self->id) {
        transfer_stop(node);
        node->states->standby.is_copying = false;
        catch_up_again(node); /* the frozen leaver misses writes */
    }
    if (succession->has_step && succession->step == TAKEOVER_FINISH &&
        takeover_has_left(&node->machine.takeover, succession->from)) {
        log_line(LOG_INFO, "replicas_taken_over", "states=%u",
                 (unsigned)registry_states_at(&node->machine.registry,
                                              node->self->id));
    }
    *succession = found;
    succession->heard_ms = node->now_ms;
}

/* Returns why the leader gives up a takeover, or 0. */
static int find_failure(const struct node *node)
{
    const struct standby_succession *succession = &node->states->succession;

    if (!member_leaves(members_by_id(&node->members, succession->from)) ||
        !replica_sets_has_majority(node, &succession->to, 1)) {
        return ERR_CLOSED;
    }
    return node->now_ms - succession->heard_ms > SILENT_MS ? ERR_TIMEOUT : 0;
}

void takeover_tick(struct node *node)
{
    struct standby_succession *succession = &node->states->succession;

    if (!node->is_ready || node->machine.takeover.is_finishing) {
        return;
    }
    follow(node);
    if (succession->to == 0) {
        return;
    }
    if (succession->has_step && node->now_ms >= succession->say_ms) {
        propose(node, succession->step);
    } else if (!succession->has_step && succession->to == node->self->id) {
        succeed(node);
    }
    if (!consensus_is_leader(node)) {
        succession->heard_ms = node->now_ms;
    } else if (succession->step != TAKEOVER_CANCEL && find_failure(node) != 0) {
        cancel(node, find_failure(node));
    }
}

int takeover_receive(struct node *node, struct link *link, struct bytes message,
                     struct blob *shared)
{
    (void)message;
    (void)shared;
    if (link->member->id == node->states->succession.to) {
        node->states->succession.heard_ms = node->now_ms;
    }
    return 0;
}
