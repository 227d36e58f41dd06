/* SPDX-License-Identifier: Apache-2.0
 * Merges of clusters. The source cluster merges into the target cluster: a node
 * of the source carries out the steps (erl/cluster/quorate_merge_steps.erl),
 * and the members answer its calls. The rules are in the log
 * (registry/merges.h).
 *
 *   target.c        receives the source's sandboxes, and answers the source
 *   source.c        suspends the source, and joins its members to the target
 *   export.c        exports the source's sandboxes
 *   target_file.c   remembers where the target is
 *   founding.c      `quorate init`
 *   bootstrap.c     a new cluster waits for its first members
 *   cluster_info.c  what the nodes must know of this cluster */
#ifndef QUORATE_NODE_MERGING_MERGING_H
#define QUORATE_NODE_MERGING_MERGING_H

#include <stdint.h>

struct node;

extern const struct part merging_part;

#define MERGING_INIT_ADVICE                                               \
    "this member has found no cluster; if one has run before, check the " \
    "volume and data_dir, and otherwise run `quorate init` once"

/* Returns whether this member knows of no cluster, and won't found one. */
bool merging_awaits_init(const struct node *node);

/* Returns the number of clusters that connected nodes belong to, and that don't
 * merge with this cluster. */
uint64_t merging_count_apart(const struct node *node);

/* Returns whether the first entries of a new cluster of one member are still to
 * come, which nobody should overtake. */
bool merging_is_beginning(const struct node *node);

#endif
