/* SPDX-License-Identifier: Apache-2.0
 * Shutting down. A member first does what would otherwise cost the others
 * seconds: it gives back the leases of workers that have ended, so that their
 * sandboxes restart at once, and transfers the leadership. With `on_stop =
 * leave` it first gives its vote away. */

#include "node/consensus/consensus.h"
#include "node/internal.h"
#include "node/membership/membership.h"
#include "node/workers/agents.h"

enum {
    STOP_MAX_MS = 5000,
    /* The end of the parent process is noticed later than the end of the pipe
     * between them. */
    EXIT_SEEN_MS = 200,
    HAND_OVER_MS = 1000,
    LEAVE_MAX_MS = STOP_MAX_MS - HAND_OVER_MS - 500,
    LOOK_AGAIN_MS = 10,
};

static void end(struct node *node)
{
    node->is_stopping = true;
    loop_stop(node->loop);
}

void shutdown_begin(struct node *node, bool is_orphan)
{
    struct shutdown *stopping = &node->lifecycle->shutdown;

    if (stopping->since_ms != 0) {
        end(node);
        return;
    }
    node->is_leaving = true;
    (void)service_manager_tell(&node->lifecycle->manager, "STOPPING=1");
    stopping->since_ms = node->now_ms;
    stopping->due_ms = node->now_ms + STOP_MAX_MS;
    stopping->is_orphan = is_orphan;
    loop_wake(node->loop);
}

/* Returns whether a worker's lease is being given back here, or may soon be. */
static bool has_more_to_give_back(const struct node *node)
{
    const struct shutdown *stopping = &node->lifecycle->shutdown;
    bool may_exit =
        stopping->is_orphan && node->now_ms - stopping->since_ms < EXIT_SEEN_MS;
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (agent->is_proven_dead || (may_exit && agent->watch != NULL)) {
            return true;
        }
    }
    return false;
}

static bool is_to_leave(struct node *node)
{
    return node->now_ms - node->lifecycle->shutdown.since_ms < LEAVE_MAX_MS &&
           membership_has_to_leave(node);
}

static bool is_to_hand_over(struct node *node)
{
    struct shutdown *stopping = &node->lifecycle->shutdown;

    if (!consensus_is_leader(node) || members_up(&node->members) < 2) {
        return false;
    }
    if (!stopping->has_handed_over) {
        stopping->has_handed_over = true;
        stopping->due_ms = node->now_ms + HAND_OVER_MS;
        consensus_step_down(node);
    }
    return true;
}

void shutdown_turn(struct node *node)
{
    const struct shutdown *stopping = &node->lifecycle->shutdown;

    if (stopping->since_ms == 0) {
        return;
    }
    if (node->now_ms >= stopping->due_ms ||
        (!is_to_leave(node) &&
         (!consensus_has_quorum(node) ||
          (!has_more_to_give_back(node) && !is_to_hand_over(node))))) {
        end(node);
        return;
    }
    if (node->lifecycle->tick_due_ms > node->now_ms + LOOK_AGAIN_MS) {
        node->lifecycle->tick_due_ms = node->now_ms + LOOK_AGAIN_MS;
    }
}
