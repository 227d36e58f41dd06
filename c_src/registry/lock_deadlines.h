/* SPDX-License-Identifier: Apache-2.0
 * When locks expire (test/sim/models/locks.py). Renewals are not in the log, so
 * only the leader knows them, and each leader gives every lock its whole `ttl`
 * again:
 *
 *   deadline = max(last renewal, start of the leader's term) + 1.03 × ttl
 *
 * The 3 % cover clocks whose rates differ by 1 %. A renewal counts only before
 * the deadline, and an expiry is proposed only after it. So once an expiry is
 * on its way, no renewal of the same term succeeds.
 *
 * Times are those of one clock that never goes back. */
#ifndef QUORATE_REGISTRY_LOCK_DEADLINES_H
#define QUORATE_REGISTRY_LOCK_DEADLINES_H

#include "registry/locks.h"

struct lock_deadlines {
    uint64_t term;     /* in which this member has last led */
    uint64_t since_ms; /* when it began to */
};

/* Returns the time for which a leader keeps a lock of this `ttl`. */
uint64_t lock_deadlines_duration_ms(uint32_t ttl_ms);

/* Returns the time that has surely passed on any clock, while this much has
 * passed on the clocks of members. */
uint64_t lock_deadlines_at_least_ms(uint64_t measured_ms);

/* Notes that this member leads in `term`, and has applied the entries of
 * earlier leaders. Only a new term restarts the deadlines. */
void lock_deadlines_lead(struct lock_deadlines *deadlines, uint64_t term,
                         uint64_t now_ms);

/* Extends a lock from `now_ms`. False: its deadline has passed. */
bool lock_deadlines_renew(const struct lock_deadlines *deadlines,
                          struct lock *lock, uint64_t now_ms);

/* For a lock whose holder is the leader itself: keep it as if it were renewed
 * at `until_ms`, and let it expire as soon as possible. */
void lock_deadlines_keep(struct lock *lock, uint64_t until_ms);
void lock_deadlines_give_up(struct registry *registry, struct lock *lock);

/* Looks at the next lock that is due. False: there is none. If its deadline has
 * passed, it is returned, and is due again at `again_ms`; otherwise
 * `*ret_expired` is NULL. */
bool lock_deadlines_check(const struct lock_deadlines *deadlines,
                          struct registry *registry, uint64_t now_ms,
                          uint64_t again_ms, struct lock **ret_expired);

/* Sets the time at which a lock is due. */
void lock_deadlines_check_at(struct registry *registry, struct lock *lock,
                             uint64_t at_ms);

#endif
