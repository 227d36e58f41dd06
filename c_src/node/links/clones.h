/* SPDX-License-Identifier: Apache-2.0
 * Keeps out a clone: a second process of a member, started on a copy of its
 * data directory. Both have the same identity, so only the creation in their
 * handshakes tells them apart. A restart has a new creation too, and the
 * difference is whether the first process still runs:
 *
 *   - A member's link is never replaced by the link of another process. The
 *     link of a process that has ended closes within seconds.
 *   - Nor does another process get a link while other members report theirs to
 *     the first, as they do in a partial partition.
 *   - A process with an old log is not called outdated at once, since that
 *     would exclude the first process too. It is refused for some seconds, in
 *     which the first process can connect to this member or to any other.
 *   - A process that has run at the same time as the first is a clone. It stays
 *     refused for a minute after the first has gone, which covers a restart. */
#ifndef QUORATE_NODE_LINKS_CLONES_H
#define QUORATE_NODE_LINKS_CLONES_H

#include "node/links/links.h"

/* Returns whether to close the connection of a peer that has just proved its
 * cookie. */
bool clones_refuse(struct node *node, const struct peer *peer);

/* Called for a member's link that has shown an old log. Returns true, and
 * closes the link, as long as the peer may be a clone. */
bool clones_suspect(struct node *node, struct link *link);

/* Send and handle the message `processes`: the creation of each member to which
 * the sender has a link. */
void clones_tell(struct node *node);
[[nodiscard]] int clones_receive(struct node *node, struct link *link,
                                 struct bytes content, struct blob *shared);

/* Returns the IP address of a clone that is trying to connect, or NULL. */
const char *clones_address(const struct node *node,
                           const struct member *member);

#endif
