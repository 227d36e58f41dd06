/* SPDX-License-Identifier: Apache-2.0
 * Tracks the members whose disks have no capacity for states. A member tells
 * the leader when it had to refuse a value. For some seconds the leader then
 * avoids that member: it gives its states, and new states, to other members if
 * there are enough. */
#include "base/err.h"
#include "node/states/disk/disk.h"
#include "node/states/shared/data.h"

enum {
    SAY_MS = 5000,    /* between a member's reports */
    FORGET_MS = 10000 /* after its last report: it may have capacity again */
};

static void note(struct node *node, uint64_t member)
{
    struct full_member *oldest = &node->states->full[0];

    for (size_t i = 0; i < FULL_MEMBERS_MAX; i++) {
        struct full_member *full = &node->states->full[i];

        if (full->id == member) {
            oldest = full;
            break;
        }
        if (full->until_ms < oldest->until_ms) {
            oldest = full;
        }
    }
    *oldest = (struct full_member){.id = member,
                                   .until_ms = node->now_ms + FORGET_MS};
}

/* Returns whether values were refused since the last report, or still are. */
static bool has_no_room(const struct node *node)
{
    return node->states->db_trouble == ERR_NO_SPACE ||
           state_db_figures(node->states->db)->no_room !=
               node->states->full_refusals;
}

void full_tick(struct node *node)
{
    uint64_t leader = consensus_leader(node);

    if (node->now_ms < node->states->full_said_ms || leader == 0 ||
        !has_no_room(node)) {
        return;
    }
    node->states->full_said_ms = node->now_ms + SAY_MS;
    node->states->full_refusals = state_db_figures(node->states->db)->no_room;
    if (leader == node->self->id) {
        note(node, leader);
    } else {
        links_send_member(node, leader, "full", bytes_of(NULL, 0));
    }
}

int full_receive(struct node *node, struct link *link, struct bytes message,
                 struct blob *shared)
{
    (void)message;
    (void)shared;
    note(node, link->member->id);
    return 0;
}

bool full_is(const struct node *node, uint64_t member)
{
    for (size_t i = 0; i < FULL_MEMBERS_MAX; i++) {
        const struct full_member *full = &node->states->full[i];

        if (full->id == member && node->now_ms < full->until_ms) {
            return true;
        }
    }
    return false;
}
