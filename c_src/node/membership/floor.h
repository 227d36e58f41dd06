/* SPDX-License-Identifier: Apache-2.0
 * The floor of the cluster version. Members serve only from
 * COMMAND_VERSION_FLOOR on, so nothing but the replay of the log knows earlier
 * versions. A new log and an old one begin below it, and the first leader
 * raises it with a majority, because a missing member may never return. Private
 * to node/membership/.
 *
 * That rise ends the way back to the release that wrote the data, so it must
 * not override an operator. A member stays out of its cluster, and then exits,
 * in two cases:
 *
 * - The log holds the version. A peer without the hold may have a release that
 *   this member has missed, so it is admitted, and the log decides.
 * - Members of 0.13 run the cluster below the floor. They raise the version
 * once all members are there, so they are admitted if only this one was
 * missing. */
#ifndef QUORATE_NODE_MEMBERSHIP_FLOOR_H
#define QUORATE_NODE_MEMBERSHIP_FLOOR_H

#include "base/buf.h"

struct node;
struct link;

/* Refuses a directory whose hold no peer can have released. ERR_UNSUPPORTED,
 * with a sentence. */
[[nodiscard]] int floor_check(const struct node *node, struct buf *error);

/* Returns whether this member may vote and replicate with a peer. */
bool floor_admits(const struct node *node, const struct link *link);

/* Ends the member if the floor stays out of reach. */
void floor_tick(struct node *node);

#endif
