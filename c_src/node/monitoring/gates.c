/* SPDX-License-Identifier: Apache-2.0
 * What `quorate wait` has to wait for, beyond the numbers of the status. */
#include "node/consensus/consensus.h"
#include "node/membership/membership.h"
#include "node/monitoring/internal.h"
#include "node/postgres/postgres.h"
#include "node/scheduling/cordons.h"

/* The findings that mean that a connection can't be opened. */
static void find_failing_connection(const struct health_finding *finding,
                                    void *arg)
{
    struct buf *why = arg;
    int size = (int)finding->about.size;
    const char *about = (const char *)finding->about.data;
    int detail_size = (int)finding->detail.size;
    const char *detail = (const char *)finding->detail.data;

    if (why->size > 0) {
        return;
    }
    if (bytes_is(finding->name, "node_certificate_expired")) {
        buf_printf(why,
                   "the certificate of %.*s has expired, so that node can't "
                   "connect again; `quorate health` names the file to renew",
                   size, about);
    } else if (bytes_is(finding->name, "postgres_cannot_connect")) {
        buf_printf(why,
                   "%.*s can't open a new connection to PostgreSQL, so it may "
                   "be unable to save further states: %.*s. To roll out a new "
                   "password, wait with `--for replicas` until all nodes have "
                   "it; calls may time out meanwhile, unless the old password "
                   "works again",
                   size, about, detail_size, detail);
    } else if (bytes_is(finding->name, "workers_apart")) {
        buf_printf(why,
                   "%.*s can't connect to other workers (%.*s), so it couldn't "
                   "call sandboxes that move there; open the ports of Erlang's "
                   "distribution, and compare the cookies and TLS settings",
                   size, about, detail_size, detail);
    }
}

/* Right after its start, a member doesn't know the findings of the others. */
static bool has_heard_all(const struct node *node)
{
    const struct member *member;

    for (uint32_t i = 0; (member = members_at(&node->members, i)) != NULL;
         i++) {
        const struct neighbour *neighbour = neighbour_of(node, member);

        if (member != node->self && member->is_up &&
            membership_roles(consensus_membership(node), member->id) != 0 &&
            (neighbour == NULL || !neighbour->has_said)) {
            return false;
        }
    }
    return true;
}

void monitoring_explain_stop_risk(struct node *node, struct buf *why)
{
    const struct cordons *cordons = cordons_look(node);

    if (!cordons->is_current) {
        buf_printf(why, "it is still checking whether the sandboxes need a "
                        "cordoned worker");
    } else if (cordons->risk.cordoned[0] != '\0') {
        buf_printf(why,
                   "if %s stops, sandboxes have nowhere to run, because %s is "
                   "cordoned; run `quorate worker uncordon %s`",
                   cordons->risk.needed, cordons->risk.cordoned,
                   cordons->risk.cordoned);
    } else if (node_has_database_trouble(node) &&
               (postgres_count(node) > 0 || postgres_limits_leases(node))) {
        buf_printf(why, "PostgreSQL is locked, slow or unreachable for a "
                        "member, so sandboxes may be unable to move; see "
                        "`quorate health` and `quorate store status`");
    } else if (!has_heard_all(node)) {
        buf_printf(why, "it has yet to hear the health of another member");
    } else {
        checks_each_latest(node, find_failing_connection, why);
    }
}
