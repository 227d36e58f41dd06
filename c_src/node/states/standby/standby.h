/* SPDX-License-Identifier: Apache-2.0
 * Copies of all states on a member that is not their replica yet, so that it
 * can replace a leaver at once. */
#ifndef QUORATE_NODE_STATES_STANDBY_STANDBY_H
#define QUORATE_NODE_STATES_STANDBY_STANDBY_H

#include "node/states/shared/standby_data.h"

/* --- transfer.c ----------------------------------------------------------- */

void transfer_open(struct node *node);
void transfer_close(struct node *node);
/* Both abandon a transfer that is under way, without calling its done(). */
void transfer_begin(struct node *node, struct transfer_job job);
void transfer_stop(struct node *node);
void transfer_turn(struct node *node);
/* Takes an answer of this member's store. */
void transfer_stored(struct node *node, struct bytes message);
/* Takes a message of state/inventory.h from another member. ERR_MALFORMED. */
[[nodiscard]] int transfer_receive(struct node *node, uint64_t from,
                                   struct bytes message);

/* --- standby.c ------------------------------------------------------------ */

void standby_tick(struct node *node);
/* Appends why this member, the chosen standby, could not take over yet. */
void standby_explain(const struct node *node, struct buf *why);

/* --- takeover.c ----------------------------------------------------------- */

void takeover_tick(struct node *node);
[[nodiscard]] int takeover_receive(struct node *node, struct link *link,
                                   struct bytes message, struct blob *shared);

#endif
