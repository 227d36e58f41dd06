/* SPDX-License-Identifier: Apache-2.0
 * Decides whether a worker may get a sandbox instead of the best worker. The
 * margins are smaller than those at which planner.h moves sandboxes, so
 * rebalancing never undoes that choice. */
#ifndef QUORATE_PLACEMENT_BALANCE_H
#define QUORATE_PLACEMENT_BALANCE_H

#include "placement/workers.h"

/* Returns whether a worker fits, and is not much busier or fuller than any
 * other. The rows must have their verdicts and scores (explain.h). */
bool placement_keeps_balance(const struct placement_workers *workers,
                             const struct placement_request *request,
                             size_t index);

#endif
