/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/rollback_advice.h"

#include "node/monitoring/internal.h"
#include "node/shared/missing_code.h"

static bool needs_newer_code(const struct sandbox *sandbox)
{
    return missing_code_is_newer_tree(sandbox->reason);
}

void rollback_advice_apply(const struct node *node,
                           struct health_finding *finding)
{
    if (bytes_is(finding->name, "sandboxes_unplaced") &&
        checks_find_unplaced(&node->machine.registry, needs_newer_code) !=
            NULL) {
        finding->advice =
            "Some were saved with a higher `vsn` than the workers have; the "
            "note `states_not_starting` and the workers' logs name both "
            "versions. Start workers with the newer release, or with a fix "
            "that keeps its `vsn`. For others, see `quorate explain ID`.";
    }
}
