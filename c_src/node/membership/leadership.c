/* SPDX-License-Identifier: Apache-2.0
 * Transfers the leadership on request. The leader uses
 * raft/leadership_transfer.c, and answers when the new leader is known. If the
 * transfer fails, it stays leader and answers with an error. */
#include "api/results.h"
#include "base/err.h"
#include "node/membership/internal.h"

static void succeed(struct node *node, struct request *request,
                    const struct member *leader)
{
    struct buf *result = result_begin(node);

    results_put_ok_tuple(result, 2);
    results_put_node(result, leader->name);
    request_finish(node, request);
}

static void leadership_begin(struct node *node, struct request *request)
{
    const struct member *member =
        members_by_name(&node->members, request->api.node);
    uint32_t roles =
        member == NULL
            ? 0
            : membership_roles(consensus_membership(node), member->id);
    int rv;

    if (roles == 0) {
        request_fail(node, request, ERR_NOT_FOUND);
        return;
    }
    if ((roles & ROLE_VOTER) == 0) {
        request_refuse(node, request, "not_a_voter");
        return;
    }
    if (member == node->self) {
        succeed(node, request, member);
        return;
    }
    if (!member->is_up) {
        request_refuse(node, request, "not_up");
        return;
    }
    leadership_turn(node); /* an earlier caller may still be waiting */
    consensus_updates(node)->has_transfer_failed = false;
    rv = consensus_transfer(node, member->id);
    if (rv != 0) {
        request_fail(node, request, rv);
        return;
    }
    node->membership->transfer =
        (struct transfer_wait){.request = request->number,
                               .to = member->id,
                               .term = consensus_term(node)};
    log_line(LOG_INFO, "transfer_begins", "to=%.*s", (int)member->name.size,
             (const char *)member->name.data);
}

void leadership_turn(struct node *node)
{
    struct transfer_wait transfer = node->membership->transfer;
    bool has_failed = consensus_updates(node)->has_transfer_failed;
    uint64_t leader = consensus_leader(node);
    const struct member *now = members_by_id(&node->members, leader);
    struct request *request;

    if (transfer.request == 0 || now == NULL ||
        (now == node->self && !has_failed &&
         transfer.term == consensus_term(node))) {
        return;
    }
    node->membership->transfer = (struct transfer_wait){.request = 0};
    consensus_updates(node)->has_transfer_failed = false;
    log_line(LOG_INFO, "transfer_ended", "leader=%.*s", (int)now->name.size,
             (const char *)now->name.data);
    request = requests_find(node, transfer.request);
    if (request == NULL) {
        return;
    }
    if (leader == transfer.to) {
        succeed(node, request, now);
    } else {
        request_refuse(node, request, "not_taken_over");
    }
}

const struct handler leadership_handlers[] = {
    {.type = API_TRANSFER_LEADERSHIP, .lead = leadership_begin},
    {0},
};
