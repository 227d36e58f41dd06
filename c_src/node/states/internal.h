/* SPDX-License-Identifier: Apache-2.0
 * The functions by which the files beside this one call each other. */
#ifndef QUORATE_NODE_STATES_INTERNAL_H
#define QUORATE_NODE_STATES_INTERNAL_H

#include "node/states/shared/data.h"
#include "node/states/states.h"

/* --- open.c --------------------------------------------------------------- */

void states_close(struct node *node);

/* --- messages.c ----------------------------------------------------------- */

[[nodiscard]] int states_receive(struct node *node, struct link *link,
                                 struct bytes message, struct blob *shared);
[[nodiscard]] int states_receive_batch(struct node *node, struct link *link,
                                       struct bytes list, struct blob *shared);

/* --- holder.c ------------------------------------------------------------- */

[[nodiscard]] int holder_open(struct node *node, struct buf *error);
void holder_init(struct node *node);
void holder_close(struct node *node);
void holder_tick(struct node *node);

/* --- readiness.c ---------------------------------------------------------- */

[[nodiscard]] int readiness_open(struct node *node, bool is_begun,
                                 struct buf *error);
void readiness_tick(struct node *node);
/* Returns whether this is a spare, and the members say that any one voter could
 * leave. */
bool readiness_is_covered_spare(const struct node *node);

/* --- set_aside.c ---------------------------------------------------------- */

void set_aside_open(struct node *node);
void set_aside_close(struct node *node);
void set_aside_tick(struct node *node);
/* Updates the mark of the present files. A leaver exits in the turn in which
 * its handover ends, so this can't wait for a tick. */
void set_aside_follow(struct node *node);
/* Send and handle the message `set_aside`. `link` may be NULL for sending. */
void set_aside_tell(struct node *node, struct link *link);
[[nodiscard]] int set_aside_receive(struct node *node, struct link *link,
                                    struct bytes content, struct blob *shared);

/* --- metrics.c ------------------------------------------------------------ */

extern const struct metric states_metrics[];

#endif
