/* SPDX-License-Identifier: Apache-2.0
 * The wall clocks of the members, as they report them each second
 * (node/monitoring/neighbours.c). */
#ifndef QUORATE_NODE_CONSENSUS_MEMBER_CLOCKS_H
#define QUORATE_NODE_CONSENSUS_MEMBER_CLOCKS_H

#include "cluster/clocks.h"
#include "node/shared/node.h"

void member_clocks_note(struct member *member, uint64_t wall_ms);

/* Counts this member, and those that are connected. */
struct majority_time member_clocks_majority(const struct node *node);

#endif
