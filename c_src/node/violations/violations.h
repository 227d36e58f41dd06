/* SPDX-License-Identifier: Apache-2.0
 * What sandboxes were denied, and the budgets that they exceeded
 * (docs/guides/budgets.md). A worker reports to its member, which adds
 * the counts, and sends the changed rows to the other members. A member that
 * connects gets all rows. So each member answers from memory, and nothing goes
 * through the log. */
#ifndef QUORATE_NODE_VIOLATIONS_VIOLATIONS_H
#define QUORATE_NODE_VIOLATIONS_VIOLATIONS_H

#include "node/shared/parts.h"

extern const struct part violations_part;

/* Handles an agent's [{Id, Kind, Object, Count}]. */
void violations_receive_report(struct node *node, struct link *link,
                               struct bytes body);

/* Appends a list of maps: the newest rows of a sandbox, or with an empty id
 * those of all sandboxes. */
void violations_put(const struct node *node, struct bytes id, size_t limit,
                    struct buf *term);

/* Returns how many existing sandboxes were over their budget since a Unix time,
 * and one of them. */
size_t violations_over_budget(const struct node *node, uint64_t since_ms,
                              const struct sandbox **ret_example);

#endif
