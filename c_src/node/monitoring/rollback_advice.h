/* SPDX-License-Identifier: Apache-2.0
 * The advice for sandboxes that wait because a release was undone, where more
 * capacity wouldn't help. Private to monitoring/. */
#ifndef QUORATE_NODE_MONITORING_ROLLBACK_ADVICE_H
#define QUORATE_NODE_MONITORING_ROLLBACK_ADVICE_H

#include "api/health_report.h"

struct node;

void rollback_advice_apply(const struct node *node,
                           struct health_finding *finding);

#endif
