/* SPDX-License-Identifier: Apache-2.0
 * The clusters that this cluster continues. A node names its cluster in each
 * call and attach, and a member serves it only if that is the member's cluster,
 * was merged into it, or was the cluster before a recovery or a takeover.
 * Otherwise a member that has come back under a known name with an empty disk
 * would answer from its own new cluster. */
#include "node/membership/lineage.h"

#include "node/membership/internal.h"

#include <inttypes.h>
#include <stdio.h>

enum { PATH_SIZE_MAX = SETTINGS_PATH_SIZE_MAX + 48 };

/* Returns the cluster that `cluster` was recovered from; 0: none. A recovery
 * keeps the old identity in the folder before-NEW_CLUSTER. */
static uint64_t recovered_from(const struct node *node, uint64_t cluster)
{
    char path[PATH_SIZE_MAX];
    struct descriptor before;
    struct buf text;
    int rv;

    (void)snprintf(path, sizeof(path), "%s/before-%016" PRIx64 "/identity",
                   node->settings->data_dir, cluster);
    buf_init(&text, DESCRIPTOR_SIZE_MAX);
    rv = sys_read_file(path, DESCRIPTOR_SIZE_MAX, &text);
    rv = rv == 0 ? descriptor_parse(buf_bytes(&text), &before) : rv;
    buf_close(&text);
    return rv == 0 ? before.cluster : 0;
}

void lineage_open(struct node *node)
{
    uint64_t cluster = node->membership->descriptor.cluster;

    for (size_t i = 0; cluster != 0 && i < LINEAGE_RECOVERIES_MAX; i++) {
        cluster = recovered_from(node, cluster);
        node->membership->recovered_from[i] = cluster;
    }
}

uint64_t lineage_recovered_from(const struct node *node, size_t index)
{
    return index < LINEAGE_RECOVERIES_MAX
               ? node->membership->recovered_from[index]
               : 0;
}

bool lineage_has_merged(const struct node *node, uint64_t cluster)
{
    const struct merge_source *source =
        merge_sources_find(&node->machine.sources, cluster);

    return source != NULL && source->answer == SOURCE_ADMITTED;
}

bool membership_continues(const struct node *node, uint64_t cluster)
{
    if (cluster == 0 || cluster == node->membership->descriptor.cluster) {
        return true;
    }
    for (size_t i = 0; i < LINEAGE_RECOVERIES_MAX; i++) {
        if (cluster == node->membership->recovered_from[i]) {
            return true;
        }
    }
    if (mode_is_successor(&node->machine) &&
        backups_has_ancestor(&node->machine.backups, cluster)) {
        return true; /* the leases of its predecessor have ended */
    }
    return lineage_has_merged(node, cluster);
}
