/* SPDX-License-Identifier: Apache-2.0
 * Nodes may have several clusters at a time. The oracle follows the log of the
 * one that has the states, which *reigns*. The history, the owners and the
 * promises of locks continue from one reign to the next. */
#include "base/ensure.h"
#include "cluster/descriptor.h"
#include "node/membership/membership.h"
#include "node/postgres/postgres.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>

enum { REIGNS_MAX = 256 };

static uint64_t clusters[REIGNS_MAX];
static size_t count;
static uint64_t key; /* of their rows */

bool reign_includes(const struct node *node)
{
    return !world.shape.has_nodes ||
           (count > 0 &&
            membership_descriptor(node)->cluster == clusters[count - 1]);
}

bool reign_has_had(uint64_t cluster)
{
    return !world.shape.has_nodes || u64_is_among(cluster, clusters, count);
}

/* The first nodes have no states, so they may merge in any direction. */
static bool has_all_nodes(uint64_t cluster)
{
    FOREACH_MEMBER_HOST (host) {
        if (host->is_in_service && member_cluster(host) != cluster) {
            return false;
        }
    }
    return true;
}

/* A cluster that waits for `cluster_size` has a row, but creates nothing. */
static bool serves(const struct node *node)
{
    return postgres_is_available(node) && node->machine.database.beat > 0 &&
           !mode_is_merging(&node->machine) &&
           !mode_awaits_members(&node->machine);
}

/* A takeover, or an adoption, raises the epochs above all earlier ones. */
static bool has_succeeded(const struct node *node)
{
    const struct command_machine *machine = &node->machine;

    if (count == 0) {
        return serves(node);
    }
    if (machine->database.key != key && serves(node)) {
        world_fail("second key", "%s starts a cluster beside the states",
                   world.current->name);
    }
    return machine->database.key == key &&
           command_epoch(machine, machine->applied_index) >
               oracle_applied_epoch();
}

static bool has_got_states(const struct node *node, uint64_t cluster)
{
    const struct merge_source *source;

    if (world_has_failover()) {
        return has_succeeded(node);
    }
    if (count == 0) {
        return node->is_ready && has_all_nodes(cluster);
    }
    source = merge_sources_find(&node->machine.sources, clusters[count - 1]);
    return source != NULL && source->answer == SOURCE_ADMITTED;
}

void reign_watch(const struct node *node)
{
    const uint64_t cluster = membership_descriptor(node)->cluster;

    if (cluster == 0 || reign_has_had(cluster) ||
        !has_got_states(node, cluster)) {
        return;
    }
    trace("the cluster %016" PRIx64 " of %s has the states now", cluster,
          world.current->name);
    if (count > 0) {
        tally(world_has_failover() ? TALLY_OF_SUCCESSIONS
                                   : TALLY_OF_ADMISSIONS);
    }
    ensure(count < REIGNS_MAX);
    clusters[count++] = cluster;
    key = node->machine.database.key;
    (void)oracle_end_cluster();
}
