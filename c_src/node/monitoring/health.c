/* SPDX-License-Identifier: Apache-2.0
 * Health checks of a member. That it is alive is shown by the answer itself. */
#include "node/consensus/consensus.h"
#include "node/monitoring/internal.h"
#include "node/sandboxes/sandboxes.h"

#include <string.h>

static bool is_ready(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "it has not applied the log yet, or waits to be added");
    return node->is_ready;
}

static bool has_leader(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "no leader is known");
    return consensus_leader(node) != 0;
}

static bool stays(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "it is about to stop");
    return !node->is_leaving;
}

static bool has_log(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "the disk has no space for the log");
    return !consensus_is_full(node);
}

static bool has_store(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "states cannot be written: %s", states_store(node));
    return strcmp(states_store(node), "ok") == 0;
}

static bool has_quorum(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;

    buf_printf(why, "%s",
               consensus_can_write(node)
                   ? "this new cluster waits for cluster_size members"
                   : "no majority of the voters can be reached");
    return consensus_accepts_changes(node);
}

const struct health_check monitoring_live[] = {{0}};
const struct health_check monitoring_ready[] = {
    {"ready", .is_well = is_ready},   {"leader", .is_well = has_leader},
    {"stopping", .is_well = stays},   {"log", .is_well = has_log},
    {"states", .is_well = has_store}, {0},
};
const struct health_check monitoring_quorum[] = {
    {"quorum", .is_well = has_quorum},
    {0},
};
