/* SPDX-License-Identifier: Apache-2.0
 * Says which voters a member lacks for a majority. All nodes may be running
 * then, since a node with an empty disk is a new member under an old name. */
#include "node/membership/internal.h"

#include <inttypes.h>

enum {
    PATIENCE_MS = 10000, /* for an election, or a member that restarts */
    AGAIN_MS = 60000,
};

static void put_missing(const struct node *node, uint64_t id, struct buf *names)
{
    const struct member *member = members_by_id(&node->members, id);
    const char *separator = names->size == 0 ? "" : ", ";

    if (member == NULL) {
        buf_printf(names, "%smember %016" PRIx64, separator, id);
    } else if (!member->is_up) {
        buf_printf(names, "%s%s", separator, (const char *)member->name.data);
    }
}

void membership_list_missing(const struct node *node, struct buf *ret_names)
{
    const struct membership *now = consensus_membership(node);

    buf_init(ret_names,
             (size_t)2 * MEMBERSHIP_VOTERS_MAX * (DIRECTORY_NAME_SIZE_MAX + 2));
    for (uint32_t i = 0; i < now->voter_count; i++) {
        put_missing(node, now->voters[i], ret_names);
    }
    /* An unfinished change also needs a majority of the voters before it. */
    for (uint32_t i = 0; i < now->voter_old_count; i++) {
        if ((membership_roles(now, now->voters_old[i]) & ROLE_VOTER) == 0) {
            put_missing(node, now->voters_old[i], ret_names);
        }
    }
}

static const char *advice(const struct node *node)
{
    if (node->settings->postgres_failover) {
        return "unless these members return, a node takes over once the "
               "heartbeat in PostgreSQL has stopped for adopt_after; if none "
               "does, `quorate health` says why";
    }
    return "start these members on their own data directories, since an empty "
           "one has no vote; to run fewer nodes, start them once more, and "
           "stop "
           "them with cluster_size 1; if the cluster has replaced them and "
           "this member, "
           "start this one with an empty --data-dir and --join; if the "
           "majority "
           "is lost, stop all members and run `quorate recover plan DIR...` "
           "with all remaining directories";
}

void missing_voters_tick(struct node *node)
{
    uint64_t *due_ms = &node->membership->missing_due_ms;
    struct buf names;

    if (*due_ms == 0 || consensus_has_quorum(node) ||
        membership_is_waiting(node) || node->is_leaving) {
        *due_ms = node->now_ms + PATIENCE_MS;
    }
    if (node->now_ms < *due_ms) {
        return;
    }
    membership_list_missing(node, &names);
    if (names.size > 0) {
        *due_ms = node->now_ms + AGAIN_MS;
        log_line(LOG_WARN, "voters_missing",
                 "missing=\"%.*s\" voters=%u why=\"there is no majority; %s\"",
                 (int)names.size, (const char *)names.data,
                 (unsigned)consensus_membership(node)->voter_count,
                 advice(node));
        hello_members(node);
    }
    buf_close(&names);
}
