/* SPDX-License-Identifier: Apache-2.0
 * The peers to which workers can't connect, on their way from keep-alives to
 * all members, so that a new leader knows them at once. Each member marks the
 * workers that are unreachable by placement/reachability.h. Private to
 * node/workers/. */
#ifndef QUORATE_NODE_WORKERS_UNREACHABLE_H
#define QUORATE_NODE_WORKERS_UNREACHABLE_H

#include "node/workers/agents.h"

/* Takes the list of a keep-alive, and passes it on. Empty: it has none. */
void unreachable_report(struct node *node, const struct agent *agent,
                        struct bytes raw);
[[nodiscard]] int unreachable_receive(struct node *node, struct link *link,
                                      struct bytes body, struct blob *shared);
void unreachable_tick(struct node *node);

#endif
