/* SPDX-License-Identifier: Apache-2.0
 * The states of evicted sandboxes: moves to other replicas, states that are
 * left over, and what follows a loss (node/eviction/README.md). */
#ifndef QUORATE_NODE_STATES_EVICTED_EVICTED_H
#define QUORATE_NODE_STATES_EVICTED_EVICTED_H

#include "node/states/shared/entries_data.h"

/* --- evicted_moves.c ------------------------------------------------------ */

/* Returns whether a set without a majority can move as a whole. */
bool evicted_moves_take_survivors(const struct node *node,
                                  const struct evicted_set *set);
void evicted_moves_tick(struct node *node);
/* Makes the connected holders the only holders; entries may get lost. */
void evicted_moves_force(struct node *node);
/* Counts the evicted sandboxes while the holders are not the voters. */
uint64_t evicted_moves_awaiting_holders(const struct node *node);

/* --- evicted_cleanup.c ---------------------------------------------------- */

void evicted_cleanup_tick(struct node *node);

/* --- suspects.c ----------------------------------------------------------- */

/* `entry` is NULL if a majority has none. ERR_NOMEM. */
[[nodiscard]] int suspects_add(struct node *node, struct bytes id,
                               const struct entry *entry);
/* Deals with the suspects once there are enough, or no more will come. Returns
 * whether that is under way; none may be added then. */
bool suspects_tick(struct node *node, bool is_last);
void suspects_close(struct node *node);

/* Returns whether the evicted states of a set belong on this member. */
bool suspects_set_is_wanted(const struct node *node, uint64_t set);
bool suspects_may_delete(const struct node *node);

/* --- kept_calls.c --------------------------------------------------------- */

extern const struct handler kept_handlers[];

/* --- evicted_sweep.c ------------------------------------------------------ */

/* Once a tick; and the `keeps_loaded` of this part. */
void evicted_sweep_tick(struct node *node);
bool evicted_sweep_keeps(const struct node *node,
                         const struct sandbox *sandbox);

/* --- recovered_sweep.c ---------------------------------------------------- */

void recovered_sweep_init(struct node *node);
void recovered_sweep_tick(struct node *node);
void recovered_sweep_close(struct node *node);

#endif
