/* SPDX-License-Identifier: Apache-2.0
 * Draws traces as trees with durations. Private to cli/. */
#ifndef QUORATE_CLI_OUTPUT_TRACE_TREE_H
#define QUORATE_CLI_OUTPUT_TRACE_TREE_H

#include "base/buf.h"
#include "base/bytes.h"

/* Appends the newest traces in the map that tracing:correlate_traces returns,
 * the differences of the clocks, and the missing nodes. Errors stay in the
 * buffer. */
void trace_tree_put(struct buf *text, struct bytes answer);

#endif
