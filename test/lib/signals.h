/* SPDX-License-Identifier: Apache-2.0
 * Signals that a member receives but never sends. Tests send them in the role
 * of a peer, and use them like the other outbox functions of dist/inbox.h. */
#ifndef QUORATE_TEST_LIB_SIGNALS_H
#define QUORATE_TEST_LIB_SIGNALS_H

#include "dist/inbox.h"

/* Send a raw term to a registered name, or to an alias (a raw reference). */
void outbox_send_name(struct inbox *inbox, const char *name,
                      struct bytes message, struct buf *out);
void outbox_send_alias(struct inbox *inbox, const struct inbox_peer *peer,
                       struct bytes alias, struct bytes message,
                       struct buf *out);

/* Links process 1 with a pid of the peer. Does nothing if they are linked
 * already. */
[[nodiscard]] int outbox_link(struct inbox *inbox, struct inbox_peer *peer,
                              struct bytes pid, struct buf *out);
/* Removes the link: no INBOX_EXIT for it follows. */
void outbox_unlink(struct inbox *inbox, struct inbox_peer *peer,
                   struct bytes pid, struct buf *out);

/* Sends exit(Pid, Reason); the reason is a raw term. */
void outbox_exit2(struct inbox *inbox, const struct inbox_peer *peer,
                  struct bytes pid, struct bytes reason, struct buf *out);

#endif
