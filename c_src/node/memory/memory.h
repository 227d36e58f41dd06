/* SPDX-License-Identifier: Apache-2.0
 * Fits a member into a small memory (docs/operations/scaling.md). It measures
 * the memory, and lowers two settings that were not given:
 *
 *   snapshot_log_size  follows this member's limit
 *   sleeping_max       is the least that any member has memory for, since each
 *                      member has the whole registry
 *
 * Other parts read them by node_snapshot_log_size() and node_sleeping_max(). */
#ifndef QUORATE_NODE_MEMORY_MEMORY_H
#define QUORATE_NODE_MEMORY_MEMORY_H

#include "io/host_memory.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"

extern const struct part memory_part;

/* Returns the last measurement. */
struct host_memory memory_measured(const struct node *node);

/* Returns `changes_max` for the state store, which reads it when it opens. */
size_t memory_changes_max(const struct node *node);

/* Returns whether this member had no memory for further sleeping sandboxes
 * within the last minute. */
bool memory_is_short(const struct node *node);

#endif
