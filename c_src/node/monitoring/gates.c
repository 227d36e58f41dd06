/* SPDX-License-Identifier: Apache-2.0
 * What `quorate wait` has to wait for, beyond the numbers of the status. */
#include "node/monitoring/internal.h"
#include "node/postgres/postgres.h"
#include "node/scheduling/cordons.h"

static void find_expired(const struct health_finding *finding, void *why)
{
    if (bytes_is(finding->name, "node_certificate_expired") &&
        ((struct buf *)why)->size == 0) {
        buf_printf(why,
                   "the certificate of %.*s has expired, so that node can't "
                   "connect again; `quorate health` names the file to renew",
                   (int)finding->about.size, (const char *)finding->about.data);
    }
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
    } else {
        checks_each_latest(node, find_expired, why);
    }
}
