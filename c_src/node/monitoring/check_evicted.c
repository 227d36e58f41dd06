/* SPDX-License-Identifier: Apache-2.0
 * Checks of the entries of evicted sandboxes. */
#include "base/err.h"
#include "node/eviction/eviction.h"
#include "node/monitoring/internal.h"
#include "node/states/states.h"

void check_entries_failing(const struct node *node, struct findings *findings)
{
    int trouble = states_entries(node).trouble;

    if (trouble != 0) {
        findings_add(findings, node->self->name, "%s", err_atom(trouble));
    }
}

void check_entries_damaged(const struct node *node, struct findings *findings)
{
    uint64_t count = states_entries(node).damaged;

    if (count > 0) {
        findings_add(findings, node->self->name, "%llu entries",
                     (unsigned long long)count);
    }
}

void check_evicted_unreachable(const struct node *node,
                               struct findings *findings)
{
    uint64_t count = states_entries(node).unreachable;

    if (count > 0) {
        findings_add(findings, bytes_of(NULL, 0), "%llu sandboxes",
                     (unsigned long long)count);
    }
}

void check_evicted_lost(const struct node *node, struct findings *findings)
{
    uint32_t count = eviction_count_buckets(node, BUCKET_LOST);

    if (count > 0) {
        findings_add(findings, bytes_of(NULL, 0), "%u of %d buckets",
                     (unsigned)count, EVICTED_BUCKETS);
    }
}
