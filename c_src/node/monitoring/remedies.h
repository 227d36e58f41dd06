/* SPDX-License-Identifier: Apache-2.0
 * For a finding that calls for a recovery: the one command that fits, with its
 * ids filled in. docs/operations/choosing-a-recovery.md has the same choices.
 */
#ifndef QUORATE_NODE_MONITORING_REMEDIES_H
#define QUORATE_NODE_MONITORING_REMEDIES_H

#include "api/health_report.h"

struct node;

/* Sets the `command` of these findings. They borrow from `texts`, which this
 * initializes, and the caller closes. */
void remedies_add(const struct node *node, struct health_finding *findings,
                  size_t count, struct buf *texts);

#endif
