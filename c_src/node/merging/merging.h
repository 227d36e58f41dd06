/* SPDX-License-Identifier: Apache-2.0
 * Clusters that meet. One of them goes over into the other one: its nodes carry
 * out the steps (quorate_merge.erl), and the members answer their calls.
 * The rules are in the log (registry/guests.h).
 *
 *   host.c     receives the sandboxes of the other cluster, and answers it
 *   guest.c    stops, and ends as a cluster
 *   showing.c  shows its sandboxes
 *   founders.c a new cluster waits for its first members
 *   look.c     what the nodes must know of this cluster */
#ifndef QUORATE_NODE_MERGING_MERGING_H
#define QUORATE_NODE_MERGING_MERGING_H

#include <stdbool.h>
#include <stdint.h>

struct node;

extern const struct part merging_part;

/* Returns the number of clusters that connected nodes belong to, and that can't
 * become one with this one by themselves. */
uint64_t merging_count_apart(const struct node *node);

/* Returns whether the first entries of a new cluster of one member are still to
 * come, which nobody should overtake. */
bool merging_is_beginning(const struct node *node);

#endif
