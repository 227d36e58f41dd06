/* SPDX-License-Identifier: Apache-2.0
 * Gives the recorded spans (node/spans/) to users.
 *
 *   tracing.c    users' events, and the spans of this member
 *   correlate.c  collects spans from all members and workers
 *   live.c       delivers new spans to subscribers, from all members
 *   export.c     sends them to a collector (collector.h) as OTLP (otlp.h) */
#ifndef QUORATE_NODE_TRACING_TRACING_H
#define QUORATE_NODE_TRACING_TRACING_H

#include "node/shared/parts.h"

struct settings;

extern const struct part tracing_part;

/* Check or apply the settings of the export. ERR_BADARG with a sentence. */
[[nodiscard]] int tracing_check(const struct settings *settings,
                                struct buf *error);
[[nodiscard]] int tracing_start(struct node *node, struct buf *error);

#endif
