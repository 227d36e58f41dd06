/* SPDX-License-Identifier: Apache-2.0
 * The rights of peers. Refusals are counted and logged here. */
#ifndef QUORATE_NODE_LINKS_ACCESS_H
#define QUORATE_NODE_LINKS_ACCESS_H

#include "api/request.h"
#include "base/bytes.h"
#include "security/role.h"

struct node;
struct link;

/* Sets a peer's role and its right to manage members, from its name, the
 * settings, and its certificate. */
void access_set_role(const struct node *node, struct link *link);

bool access_may_manage(const struct link *link);

/* Returns whether a call of this peer is for the audit log: it needs the right
 * `manage`, always or for these arguments, or it replaces a state. */
bool access_is_audited(const struct link *link, const struct api_request *api);

/* Returns whether a peer may make this call. */
[[nodiscard]] bool access_allows_call(struct node *node,
                                      const struct link *link,
                                      const struct api_request *api);

/* Returns whether a peer may send a message {quorate, 1, Kind, Body}. */
[[nodiscard]] bool access_allows_message(struct node *node,
                                         const struct link *link,
                                         enum security_right right,
                                         struct bytes kind);

/* Returns whether the raw term `pid` is a pid of the peer's own node. A node
 * may not speak for the processes of another one. */
[[nodiscard]] bool access_allows_pid(struct node *node, const struct link *link,
                                     struct bytes pid, const char *kind);

#endif
