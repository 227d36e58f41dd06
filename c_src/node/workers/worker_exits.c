/* SPDX-License-Identifier: Apache-2.0
 * Tells all members that a worker's process has exited, so that the leader
 * doesn't wait for its return (node/scheduling/arrivals.c). This is only a
 * hint: the log ends the lease, and a lost message costs that short wait. */
#include "base/err.h"
#include "etf/build.h"
#include "etf/match.h"
#include "node/workers/internal.h"

static void note_exit(struct node *node, struct bytes name, uint64_t lease)
{
    struct worker_local *local = peer_reports_worker(node, name);

    if (local != NULL) {
        local->exited_lease = lease;
    }
}

void worker_exits_tell(struct node *node, const struct agent *agent)
{
    struct buf *body;

    if (agent->lease == 0) {
        return;
    }
    note_exit(node, agent->worker, agent->lease);
    body = result_begin(node);
    TERM_PUT_TUPLE(body, OF_BINARY(agent->worker), OF_U64(agent->lease));
    links_tell_members(node, "exited", body);
}

int worker_exits_receive(struct node *node, struct link *link,
                         struct bytes body, struct blob *shared)
{
    struct bytes name = {0};
    uint64_t lease = 0;

    (void)link;
    (void)shared;
    if (TERM_MATCH_TUPLE(body, AS_BINARY(&name), AS_U64(&lease)) != 0) {
        return ERR_MALFORMED;
    }
    note_exit(node, name, lease);
    return 0;
}
