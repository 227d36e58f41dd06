/* SPDX-License-Identifier: Apache-2.0
 * A renewal only stores its time. The heap has a time at or before each
 * deadline, and is corrected when that time comes. */
#include "registry/lock_deadlines.h"

#include "base/ensure.h"
#include "base/numbers.h"

enum { LONG_AGO_MS = 1 }; /* 0 would say that the lock is new */

uint64_t lock_deadlines_duration_ms(uint32_t ttl_ms)
{
    return ((uint64_t)ttl_ms * 103 + 99) / 100;
}

uint64_t lock_deadlines_at_least_ms(uint64_t measured_ms)
{
    return measured_ms * 100 / 103;
}

void lock_deadlines_lead(struct lock_deadlines *deadlines, uint64_t term,
                         uint64_t now_ms)
{
    if (term != deadlines->term) {
        *deadlines = (struct lock_deadlines){.term = term, .since_ms = now_ms};
    }
}

/* The time of a new lock begins when the leader first looks at it. */
static uint64_t deadline_of(const struct lock_deadlines *deadlines,
                            struct lock *lock, uint64_t now_ms)
{
    if (lock->renewed_ms == 0) {
        lock->renewed_ms = now_ms;
    }
    return u64_max(lock->renewed_ms, deadlines->since_ms) +
           lock_deadlines_duration_ms(lock->ttl_ms);
}

bool lock_deadlines_renew(const struct lock_deadlines *deadlines,
                          struct lock *lock, uint64_t now_ms)
{
    if (now_ms >= deadline_of(deadlines, lock, now_ms)) {
        return false;
    }
    lock->renewed_ms = u64_max(lock->renewed_ms, now_ms);
    return true;
}

void lock_deadlines_keep(struct lock *lock, uint64_t until_ms)
{
    lock->renewed_ms = until_ms;
}

void lock_deadlines_give_up(struct registry *registry, struct lock *lock)
{
    lock->renewed_ms = LONG_AGO_MS;
    lock_deadlines_check_at(registry, lock, 0);
}

void lock_deadlines_check_at(struct registry *registry, struct lock *lock,
                             uint64_t at_ms)
{
    int rv;

    heap_remove(&registry->lock_checks, &lock->check);
    lock->check.key = at_ms;
    rv = heap_put(&registry->lock_checks, &lock->check);
    ensure(rv == 0); /* its place has just become free */
}

bool lock_deadlines_check(const struct lock_deadlines *deadlines,
                          struct registry *registry, uint64_t now_ms,
                          uint64_t again_ms, struct lock **ret_expired)
{
    struct heap_node *first = heap_first(&registry->lock_checks);
    struct lock *lock;
    uint64_t deadline_ms;

    ensure(again_ms > now_ms);
    if (first == NULL || first->key > now_ms) {
        return false;
    }
    lock = LIST_ENTRY(first, struct lock, check);
    deadline_ms = deadline_of(deadlines, lock, now_ms);
    if (now_ms < deadline_ms) {
        lock_deadlines_check_at(registry, lock, deadline_ms);
        *ret_expired = NULL;
    } else {
        lock_deadlines_check_at(registry, lock, again_ms);
        *ret_expired = lock;
    }
    return true;
}
