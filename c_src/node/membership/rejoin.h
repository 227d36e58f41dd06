/* SPDX-License-Identifier: Apache-2.0
 * A member whose data directory is obsolete moves its files aside, and restarts
 * as a new member that joins another cluster, or the same one:
 *
 *   file `joining`, with the new identity ──> end of the process ──> next
 * start: the old files go to `before-INSTANCE`, `identity` last ──> a new
 * directory with the new identity ──> `joining` is removed
 *
 * Each step can be repeated, so it doesn't matter where one is interrupted.
 * node/states/set_aside.c decides later whether the old files are deleted. */
#ifndef QUORATE_NODE_MEMBERSHIP_REJOIN_H
#define QUORATE_NODE_MEMBERSHIP_REJOIN_H

#include "base/buf.h"
#include "cluster/descriptor.h"

struct node;

/* Returns whether this member has to wait before it leaves a merged cluster:
 * the leader leaves first, and transfers what is left. */
[[nodiscard]] bool rejoin_is_early(const struct node *node);

/* Begins to rejoin the cluster of the member with this descriptor. The caller
 * then stops the member. Returns ERR_BADARG if the descriptor has no cluster,
 * or an I/O error. */
[[nodiscard]] int rejoin_begin(struct node *node, const struct descriptor *of);

/* The same for a new cluster of this member alone, as on an empty disk. */
[[nodiscard]] int rejoin_begin_alone(struct node *node);

/* The same, whatever `found` says. */
[[nodiscard]] int rejoin_begin_founder(struct node *node);

/* The same for the successor of a takeover, whatever `found` says: as the only
 * member of this new cluster, or with 0 as a member that waits to join. */
[[nodiscard]] int rejoin_begin_successor(struct node *node, uint64_t cluster);

/* Marks files without any state, whose cluster has a successor. */
void rejoin_mark_succeeded(const char *dir);

/* At the start, before the identity is read: moves the old files aside if a
 * rejoin has begun. Returns whether there is a new identity, in
 * `ret_descriptor`, or an error with a sentence. ERR_NOT_FOUND: there is
 * none. */
[[nodiscard]] int rejoin_continue(const char *dir,
                                  struct descriptor *ret_descriptor,
                                  struct buf *error);

/* Returns whether the directory has files that were moved aside. */
bool rejoin_has_happened(const char *dir);

/* Once the new identity is saved. */
void rejoin_end(const char *dir);

/* Marks the files of a dropped member before they are moved aside. */
void rejoin_mark_dropped(const char *dir);

/* Write, read and delete the file `predecessor`: the id of the outdated member
 * whose place this member takes. 0: none. */
[[nodiscard]] int rejoin_keep_predecessor(const struct node *node);
uint64_t rejoin_predecessor(const char *dir);
void rejoin_forget_predecessor(const char *dir);

/* Reads a file in the format of `identity`. */
[[nodiscard]] int rejoin_read_descriptor(const char *dir, const char *name,
                                         struct descriptor *ret_descriptor);

#endif
