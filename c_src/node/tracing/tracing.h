/* SPDX-License-Identifier: Apache-2.0
 * Gives the recorded spans (node/spans/) to users.
 *
 *   tracing.c    users' events, and the spans of this member
 *   correlate.c  collects spans from all members and workers
 *   live.c       delivers new spans to subscribers, from all members */
#ifndef QUORATE_NODE_TRACING_TRACING_H
#define QUORATE_NODE_TRACING_TRACING_H

#include "node/shared/parts.h"

extern const struct part tracing_part;

#endif
