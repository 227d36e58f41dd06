/* SPDX-License-Identifier: Apache-2.0
 * Locks with a state, for nodes that are no workers (registry/locks.h).
 *
 *   taking.c     proposes LOCK, or refuses without a write
 *   sealing.c    has the replicas refuse earlier holders, and reads the state
 *   holders.c    acquire_lock, renew_lock and release_lock
 *   unowned.c    replicate_state/2, under a short lock of the leader
 *   expiry.c     ends the locks that weren't renewed
 *   restoring.c  gives a lock the state of a conflict copy
 *   queues.c     the order of the calls with `wait`
 *   contention.c the age and the waiters of locks, for operators
 *   waiting.c    await_unlock, and other calls that wait for a lock to change
 *
 * Holders write their states like owners, at any member
 * (node/states/replicator/states.c). */
#ifndef QUORATE_NODE_LOCKS_LOCKS_H
#define QUORATE_NODE_LOCKS_LOCKS_H

#include "node/shared/parts.h"

extern const struct part locks_part;

/* In each turn, after the results of the disk: continues the calls that were
 * woken, and the writes and restores whose steps are complete. */
void locks_turn(struct node *node);

/* Returns the record of a lock whose holder has made callers give up for two
 * minutes, or NULL. `*ret_count` is the number of such locks. */
const struct sandbox *locks_stalled(const struct node *node,
                                    uint32_t *ret_count);

#endif
