/* SPDX-License-Identifier: Apache-2.0
 * A graceful stop:
 *
 *   announced ──▶ asked to exit ──▶ not needed any more ──▶ last steps ──▶ exit
 *
 * From the announcement on, the leader hands over the member's vote and
 * replicas (cluster/voter_plan.h). An Erlang node announces at SIGTERM, and
 * asks its member to exit after its applications have stopped. The last steps
 * save the others seconds: the member gives back the leases of workers that
 * have ended, and transfers the leadership. With `postgres_failover`, the last
 * member releases the database. */

#include "cluster/descriptor.h"
#include "node/consensus/consensus.h"
#include "node/internal.h"
#include "node/membership/membership.h"
#include "node/postgres/postgres.h"
#include "node/states/states.h"
#include "node/workers/agents.h"
#include "registry/evicted.h"

enum {
    EXIT_TEMPFAIL = 75,
    /* After a crash of its node, whose successor waits for the directory. */
    CRASHED_MS = 4000,
    /* A service manager may send SIGTERM to the node and its member at once. */
    NODE_FOLLOWS_MS = 2000,
    STALLED_MS = 15000, /* without progress */
    LOG_MS = 2000,
    LAST_STEPS_MS = 2000,
    /* The end of the parent process is noticed later than the end of the pipe
     * between them. */
    EXIT_SEEN_MS = 200,
    STEP_DOWN_MS = 1000,
    LOOK_AGAIN_MS = 10,
};

static void end(struct node *node)
{
    node->is_stopping = true;
    loop_stop(node->loop);
}

static void announce(struct node *node, uint64_t timeout_ms, bool is_graceful)
{
    struct shutdown *stopping = &node->lifecycle->shutdown;

    node->is_leaving = true;
    (void)service_manager_tell(&node->lifecycle->manager, "STOPPING=1");
    stopping->since_ms = node->now_ms;
    stopping->progress_ms = node->now_ms;
    stopping->logged_ms = node->now_ms - LOG_MS / 2;
    stopping->deadline_ms = node->now_ms + timeout_ms;
    membership_announce_stop(node, is_graceful);
    loop_wake(node->loop);
}

void shutdown_announce(struct node *node, uint64_t timeout_ms)
{
    struct shutdown *stopping = &node->lifecycle->shutdown;

    if (stopping->since_ms == 0) {
        announce(node, timeout_ms, true);
    } else if (!stopping->is_orphan) {
        /* SIGTERM came first. Now the node decides when the member exits. */
        stopping->deadline_ms = node->now_ms + timeout_ms;
        stopping->exit_ms = 0;
    }
    stopping->is_by_node = true;
}

void shutdown_begin(struct node *node, bool is_orphan)
{
    struct shutdown *stopping = &node->lifecycle->shutdown;
    uint64_t timeout_ms = node->settings->stop_timeout_ms;

    if (!is_orphan && stopping->has_signal) {
        end(node);
        return;
    }
    if (stopping->since_ms == 0) {
        announce(node, is_orphan ? CRASHED_MS : timeout_ms, !is_orphan);
    }
    if (is_orphan && !stopping->is_orphan) {
        stopping->is_orphan = true;
        stopping->exit_ms = node->now_ms;
    } else if (!is_orphan && !stopping->is_by_node && !stopping->is_orphan) {
        stopping->exit_ms =
            node->now_ms + (node->settings->supervised ? NODE_FOLLOWS_MS : 0);
    }
    stopping->has_signal |= !is_orphan;
    loop_wake(node->loop);
}

/* --- Who needs this member ------------------------------------------------ */

/* Returns whether states can be written now, but not without this member. */
static bool ends_writes(const struct node *node,
                        const struct replica_sets_dependents *dependents)
{
    return membership_has_majority(node) &&
           (!membership_has_staying_majority(node) || dependents->needed > 0);
}

/* Returns whether a stopping worker has last checkpoints to write, which need a
 * majority that may end with this member. */
static bool
is_needed_by_workers(const struct node *node,
                     const struct replica_sets_dependents *dependents)
{
    const struct worker *worker;
    size_t position = 0;

    if (!ends_writes(node, dependents)) {
        return false;
    }
    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        if (worker->lease != 0 && worker->serves == SERVES_NONE &&
            worker->sandbox_count > 0) {
            return true;
        }
    }
    return false;
}

/* What is still to be handed over. */
struct remains {
    bool has_vote;
    struct replica_sets_dependents dependents;
};

/* Returns whether a member has failed during this stop: its link is broken, or
 * it or its node has crashed. It may be back in a moment. */
static bool has_lost_member(const struct node *node)
{
    uint64_t since_ms = node->lifecycle->shutdown.since_ms;

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (member->is_expected && !member_stays(member) &&
            (member->flags & MEMBER_LEAVING) == 0 &&
            (member->is_up || member->changed_ms >= since_ms)) {
            return true;
        }
    }
    return false;
}

/* Such a leader has a majority, even if this member has no link yet to the
 * newcomer that gets its vote. */
static bool has_staying_leader(const struct node *node)
{
    return member_stays(members_by_id(&node->members, consensus_leader(node)));
}

/* A handover that has begun isn't over when it becomes impossible, unless all
 * members are stopping: the missing members may return. */
static struct remains find_remains(struct node *node)
{
    struct remains remains = {.dependents = replica_sets_dependents(node)};
    struct membership_outlook outlook = membership_outlook(node);
    bool has_begun = node->lifecycle->shutdown.remaining > 0;
    bool votes = (membership_roles(consensus_membership(node), node->self->id) &
                  ROLES_VOTING) != 0;

    if (outlook.is_removed) {
        return (struct remains){.has_vote = false};
    }
    /* It may take its vote and its replicas along, whoever needs them. */
    if (votes && (node->self->flags & MEMBER_KEEPS_SIZE) != 0) {
        remains.has_vote = outlook.needs_vote;
        remains.dependents.to_move = 0;
        return remains;
    }
    if (!member_leaves(node->self) ||
        !(outlook.can_continue ||
          (has_begun && (has_lost_member(node) || has_staying_leader(node))))) {
        remains.dependents.to_move = 0;
        return remains;
    }
    remains.has_vote = outlook.can_continue ? outlook.needs_vote : votes;
    if (has_begun && remains.dependents.to_move < remains.dependents.needed) {
        remains.dependents.to_move = remains.dependents.needed;
    }
    return remains;
}

static void follow_progress(struct node *node, const struct remains *remains)
{
    struct shutdown *stopping = &node->lifecycle->shutdown;
    uint64_t remaining = remains->dependents.to_move + remains->has_vote;
    uint64_t end_ms = stopping->deadline_ms;

    /* The leader cancels a takeover that makes no progress. */
    if (remaining != stopping->remaining ||
        ((states_are_taken_over(node) ||
          evicted_is_moving(&node->machine.registry)) &&
         consensus_has_quorum(node))) {
        stopping->remaining = remaining;
        stopping->progress_ms = node->now_ms;
    }
    /* SIGKILL may come before the last word. */
    if (remaining > 0 && node->now_ms - stopping->logged_ms >= LOG_MS) {
        stopping->logged_ms = node->now_ms;
        log_line(LOG_WARN, "leaving",
                 "vote=%s states=%llu left_ms=%llu why=\"the cluster still "
                 "needs this member; if it is killed now, keep %s\"",
                 remains->has_vote ? "true" : "false",
                 (unsigned long long)remains->dependents.to_move,
                 (unsigned long long)(end_ms > node->now_ms
                                          ? end_ms - node->now_ms
                                          : 0),
                 node->settings->data_dir);
    }
}

static bool is_to_wait(struct node *node, const struct remains *remains)
{
    const struct shutdown *stopping = &node->lifecycle->shutdown;

    if (node->now_ms >= stopping->deadline_ms || membership_is_waiting(node)) {
        return false;
    }
    /* Another member may be stopping too, and count on this member. */
    if (member_leaves(node->self) && members_up(&node->members) > 1 &&
        node->now_ms - stopping->since_ms < (membership_is_stop_known(node)
                                                 ? MEMBERSHIP_SETTLE_MS
                                                 : STALLED_MS)) {
        return true;
    }
    /* Only the log tells which states need it, and it is about to get that. */
    if (member_leaves(node->self) && !node->is_ready &&
        membership_has_staying_majority(node) &&
        node->now_ms - stopping->since_ms < STALLED_MS) {
        return true;
    }
    return is_needed_by_workers(node, &remains->dependents) ||
           (stopping->remaining > 0 &&
            node->now_ms - stopping->progress_ms < STALLED_MS);
}

/* Says what this member takes along, and sets the exit code. */
static void report(struct node *node, const struct remains *remains)
{
    const char *dir = node->settings->data_dir;
    unsigned long long needed = remains->dependents.needed;
    bool ends_majority =
        remains->has_vote && !membership_has_staying_majority(node);

    if (ends_majority || (needed > 0 && remains->dependents.to_move > 0)) {
        node->exit_code = EXIT_TEMPFAIL;
        log_line(LOG_ERROR, "leave_failed",
                 "vote=%s states=%llu cause=%s why=\"the cluster can't do "
                 "without this member; start it again as %s on %s until "
                 "`quorate wait --for replicas` passes; allow more time with "
                 "stop_timeout and the grace period\"",
                 ends_majority ? "true" : "false", needed,
                 node->now_ms >= node->lifecycle->shutdown.deadline_ms
                     ? "stop_timeout"
                     : "no_progress",
                 node->settings->name, dir);
    } else if (needed > 0 && members_up(&node->members) == 1 &&
               consensus_membership(node)->voter_count == 1) {
        /* A member that has always been alone surprises nobody. */
        log_line(node->machine.outgoing.has_grown ||
                         membership_descriptor(node)->voter_count == 0
                     ? LOG_WARN
                     : LOG_INFO,
                 "last_member",
                 "states=%llu why=\"%s holds the only copy; keep it, and start "
                 "this member on it again\"",
                 needed, dir);
    } else if (needed > 0) {
        log_line(LOG_WARN, "disk_needed",
                 "states=%llu why=\"too few other replicas stay, and %s may "
                 "hold the only copy; keep it, and start this member on it "
                 "again\"",
                 needed, dir);
    } else if (member_leaves(node->self) && !node->is_ready &&
               !membership_is_waiting(node) && !membership_is_spare(node) &&
               !states_store_is_empty(node)) {
        log_line(LOG_WARN, "disk_needed",
                 "states=0 why=\"this member has not caught up with the log, "
                 "so it can't count the states that need it, and %s may hold "
                 "the only copy; keep it, and start this member on it again\"",
                 dir);
    }
}

/* --- The last steps ------------------------------------------------------- */

/* Returns whether a worker's lease is being given back here, or may soon be. */
static bool has_more_to_give_back(const struct node *node)
{
    const struct shutdown *stopping = &node->lifecycle->shutdown;
    bool may_exit =
        stopping->is_orphan && node->now_ms - stopping->exit_ms < EXIT_SEEN_MS;
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (agent->is_proven_dead || (may_exit && agent->watch != NULL)) {
            return true;
        }
    }
    return false;
}

static bool is_to_step_down(struct node *node)
{
    struct shutdown *stopping = &node->lifecycle->shutdown;

    if (!consensus_is_leader(node) || members_up(&node->members) < 2) {
        return false;
    }
    if (!stopping->has_stepped_down) {
        stopping->has_stepped_down = true;
        stopping->due_ms = node->now_ms + STEP_DOWN_MS;
        consensus_step_down(node);
    }
    return true;
}

void shutdown_turn(struct node *node)
{
    struct shutdown *stopping = &node->lifecycle->shutdown;
    bool may_exit = stopping->exit_ms != 0 && node->now_ms >= stopping->exit_ms;

    if (stopping->since_ms == 0) {
        return;
    }
    if (stopping->due_ms == 0) {
        struct remains remains = find_remains(node);

        follow_progress(node, &remains);
        /* Workers that keep running take final checkpoints last, since their
         * sandboxes are suspended from then on. */
        if (may_exit && !is_to_wait(node, &remains) &&
            (!ends_writes(node, &remains.dependents) ||
             workers_have_saved(node, stopping->deadline_ms)) &&
            (stopping->is_orphan ||
             !gates_delay_exit(node, stopping->deadline_ms))) {
            report(node, &remains);
            stopping->due_ms = node->now_ms + LAST_STEPS_MS;
        }
    }
    if (stopping->due_ms != 0 &&
        (node->now_ms >= stopping->due_ms || !consensus_has_quorum(node) ||
         (!has_more_to_give_back(node) && !postgres_is_handing_over(node) &&
          !is_to_step_down(node)))) {
        end(node);
    } else if (may_exit &&
               node->lifecycle->tick_due_ms > node->now_ms + LOOK_AGAIN_MS) {
        node->lifecycle->tick_due_ms = node->now_ms + LOOK_AGAIN_MS;
    }
}
