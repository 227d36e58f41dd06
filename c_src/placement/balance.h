/* SPDX-License-Identifier: Apache-2.0
 * Whether a worker may get a sandbox in place of the best one. The margins are
 * below those at which planner.h moves sandboxes, so it undoes no such choice.
 */
#ifndef QUORATE_PLACEMENT_BALANCE_H
#define QUORATE_PLACEMENT_BALANCE_H

#include "placement/workers.h"

/* Returns whether a worker fits, and is not much busier or fuller than any
 * other. The rows must have their verdicts and scores (explain.h). */
bool placement_keeps_balance(const struct placement_workers *workers,
                             const struct placement_request *request,
                             size_t index);

#endif
