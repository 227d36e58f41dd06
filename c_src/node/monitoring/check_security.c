/* SPDX-License-Identifier: Apache-2.0
 * Checks of the tables that guard the cluster. */
#include "node/monitoring/internal.h"

enum { FILLING_PERCENT = 80 };

void check_policies_filling(const struct node *node, struct findings *findings)
{
    const struct enforced *enforced = &node->machine.enforced;

    if (enforced_percent(enforced) >= FILLING_PERCENT) {
        findings_add(findings, bytes_of(NULL, 0), "%zu records, %u %%",
                     enforced->count, (unsigned)enforced_percent(enforced));
    }
}

uint32_t checks_count_revocations(const struct node *node)
{
    struct cursor entries =
        cursor_of(revocations_bytes(&node->machine.revocations));
    uint64_t now_s = sys_wall_s();
    struct revocation entry;
    uint32_t count = 0;

    while (revocation_next(&entries, &entry)) {
        count += entry.expiry_s >= now_s;
    }
    return count;
}

void check_revocations_filling(const struct node *node,
                               struct findings *findings)
{
    unsigned count = checks_count_revocations(node);

    if (count * 100 >= REVOCATIONS_MAX * FILLING_PERCENT) {
        findings_add(findings, bytes_of(NULL, 0), "count: %u", count);
    }
}
