/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/rollback_advice.h"

#include "node/shared/missing_code.h"
#include "node/shared/node.h"

enum { EXAMINED_MAX = 1000 };

static bool waits_for_newer_code(const struct registry *registry)
{
    size_t examined = 0;

    for (size_t i = 0; i <= REGISTRY_PRIORITY_MAX; i++) {
        LIST_FOREACH (item, &registry->unplaced[i]) {
            if (examined++ == EXAMINED_MAX) {
                return false;
            }
            if (missing_code_is_newer_tree(
                    LIST_ENTRY(item, struct sandbox, worker_link)->reason)) {
                return true;
            }
        }
    }
    return false;
}

void rollback_advice_apply(const struct node *node,
                           struct health_finding *finding)
{
    if (bytes_is(finding->name, "sandboxes_unplaced") &&
        waits_for_newer_code(&node->machine.registry)) {
        finding->advice =
            "Some were saved with a higher `vsn` than the workers have; the "
            "note `states_not_starting` and the workers' logs name both "
            "versions. Start workers with the newer release, or with a fix "
            "that keeps its `vsn`. For others, see `quorate explain ID`.";
    }
}
