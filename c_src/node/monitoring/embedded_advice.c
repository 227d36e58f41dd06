/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/embedded_advice.h"

#include <stddef.h>
#include <string.h>

#define MAP_SIZE                                                            \
    "`state_map_size` in the `settings` of `config :quorate`, and restart " \
    "the node."
#define CERTIFICATE                                                         \
    "Run `quorate pki issue --force`, and replace the files that `tls` in " \
    "`config :quorate` names. The member reloads them automatically."

static const struct {
    const char *check;
    const char *advice;
} rows[] = {
    {"no_quorum",
     "Start the application on the missing nodes, with their names and data "
     "directories. To scale below three nodes, set `cluster_size` to 1 before "
     "you stop them again. If they are permanently lost, stop the other nodes, "
     "and "
     "run `quorate recover plan DIR...` with all remaining directories."},
    {"member_down",
     "Start the application on that node, with the same node name and data "
     "directory. The application's log there shows why it stopped."},
    {"member_silent",
     "Check that its node runs, and the network to it: `quorate partitions`."},
    {"no_failure_tolerance",
     "Bring back the missing nodes, or repair the named store, before you stop "
     "or deploy another node. If you want only two voters, set `cluster_size` "
     "to 2."},
    {"few_voters",
     "Run the application on more nodes: three voters tolerate one failure."},
    {"zone_unknown", "Set `QUORATE_ZONE` or `QUORATE_HOST_ID` on that node, or "
                     "finish the upgrade."},
    {"leader_changes", "Look for slow disks, slow networks and overloaded "
                       "hosts. If there are none, raise `election_timeout_ms` "
                       "in the `settings` of `config :quorate` on all nodes."},
    {"states_full", "Raise " MAP_SIZE},
    {"states_filling", "Raise " MAP_SIZE},
    {"storage_full_soon", "`quorate capacity` shows the growth. Enlarge the "
                          "disk, or raise " MAP_SIZE},
    {"credentials_rejected", "Correct the files; the application's log on that "
                             "node has the whole reason."},
    {"certificate_ends_soon", CERTIFICATE},
    {"certificate_ends", CERTIFICATE},
    {"not_ready",
     "If this lasts, check that the node is connected to the "
     "other nodes, and run `quorate health` on those. The "
     "application's log says what it waits for. A new cluster needs "
     "`quorate init`."},
};

const char *embedded_advice(const char *check)
{
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        if (strcmp(rows[i].check, check) == 0) {
            return rows[i].advice;
        }
    }
    return NULL;
}
