/* SPDX-License-Identifier: Apache-2.0
 * A member that is stopped for good (`on_stop = leave`) gives its vote away
 * before it ends. It says so until the log has another membership:
 *
 *   leaver ── leaving ──▶ each member     the leader acts: voters.c
 *
 * Then its states get other replicas. If nobody can take the vote and all
 * others are there, it ends like any other: it keeps its vote until it counts
 * as lost. */
#include "node/membership/internal.h"
#include "node/shared/parts.h"
#include "registry/homes.h"

enum { SAY_MS = 200, SAID_MS = 1000 };

bool leaving_is_asked(const struct node *node)
{
    return node->is_leaving && voters_are_chosen(node) &&
           node->settings->on_stop == SETTINGS_STOP_LEAVE;
}

bool leaving_is_recent(const struct node *node, uint64_t said_ms)
{
    return said_ms != 0 && node->now_ms - said_ms < SAID_MS;
}

/* Returns whether a member is there. One whose link has just ended still counts
 * as heard for a moment, and a new one has not been heard yet. */
static bool is_there(const struct node *node, uint64_t id, bool is_new)
{
    const struct member *member = members_by_id(&node->members, id);

    return member != NULL && member->is_up &&
           (is_new || parts_are_hearing(node, id));
}

/* Returns whether the cluster can do something about the vote: give it to a
 * learner, or to nobody if another voter is missing. */
static bool has_use(const struct node *node)
{
    const struct membership *now = consensus_membership(node);
    uint32_t there = 0;

    for (uint32_t i = 0; i < now->learner_count; i++) {
        if (is_there(node, now->learners[i], true)) {
            return true;
        }
    }
    for (uint32_t i = 0; i < now->voter_count; i++) {
        there += is_there(node, now->voters[i], false);
    }
    return there < now->voter_count && there > 1;
}

bool membership_has_to_leave(struct node *node)
{
    const struct membership *now = consensus_membership(node);
    struct voters *voters = &node->membership->voters;

    if (!leaving_is_asked(node) || node->machine.version < COMMAND_VERSION_3) {
        return false;
    }
    if ((membership_roles(now, node->self->id) & ROLES_VOTING) == 0) {
        /* The leader moves the states of members without a vote. This member
         * may have led, and not know the next one yet. */
        return registry_states_at(&node->machine.registry, node->self->id) > 0;
    }
    if (!consensus_has_quorum(node) ||
        (!membership_is_joint(now) && !has_use(node))) {
        return false;
    }
    if (node->now_ms - voters->said_ms >= SAY_MS) {
        voters->said_ms = node->now_ms;
        for (uint32_t i = 0; i < node->members.count; i++) {
            links_send_member(node, members_at(&node->members, i)->id,
                              "leaving", bytes_of(NULL, 0));
        }
    }
    return true;
}
