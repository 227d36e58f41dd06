/* SPDX-License-Identifier: Apache-2.0
 * Ends the locks whose deadlines have passed (registry/lock_deadlines.h).
 *
 * An acquisition may have been interrupted in its seal. The promises that it
 * left could block reads until the next acquisition (state/README.md), so a
 * lock that isn't known to be sealed is sealed again before it expires. The
 * record of an ephemeral lock is removed, so nobody reads it afterwards. */
#include "base/err.h"
#include "base/numbers.h"
#include "node/locks/internal.h"

enum {
    CHECKS_A_TICK = 4096,
    AGAIN_MS = 1000, /* until an expiry that was not applied is repeated */
    SEALS_MIN = 64,  /* at a time, whatever the size of the states */
    SEALS_MAX = 512,
    SEAL_TIMEOUT_MS = 5000,
};

/* The time of the turn may be from before a pause of this process, and so
 * earlier than the request that is being renewed. */
bool expiry_leads(struct node *node, uint64_t *ret_now_ms)
{
    if (!consensus_is_leader(node) || !consensus_is_caught_up(node)) {
        return false;
    }
    *ret_now_ms = loop_clock_ms();
    lock_deadlines_lead(&node->locks->deadlines, consensus_term(node),
                        *ret_now_ms);
    return true;
}

/* Only this leader knows that the deadline has passed, and only in this term.
 * So the command is proposed here, and never submitted to another leader, which
 * may have accepted a renewal. */
static void propose_expiry(struct node *node, struct lock *lock)
{
    const struct sandbox *sandbox = lock->sandbox;
    const struct command command = {
        .type = COMMAND_UNLOCK, .id = sandbox->id, .epoch = sandbox->epoch};

    if (consensus_propose(node, &command, NULL, NULL) != 0) {
        node->counters.dropped_commands++;
    } else {
        taking_follow(node, lock);
    }
}

/* While the replicas are out of reach, nobody could acquire the lock either.
 * Any other failure would repeat itself, and must not keep the lock held. */
static void sealed(struct node *node, uint64_t user, struct lock *lock,
                   const struct state_completion *done)
{
    (void)user;
    node->locks->expiry_seal_count--;
    if (done->rv == 0) {
        seal_window_note(&node->locks->expiry_window, done->value.size,
                         node->now_ms);
    }
    if (lock != NULL && done->rv != ERR_TIMEOUT && done->rv != ERR_STATE_LOST) {
        lock->is_sealed = true;
        lock_deadlines_check_at(&node->machine.registry, lock, 0);
    }
}

/* A new leader has to seal every lock that expires, and their deadlines come
 * together. */
static bool may_seal(const struct node *node)
{
    const struct locks *locks = node->locks;
    uint64_t size = seal_window_size(&locks->expiry_window, node->now_ms);

    return locks->expiry_seal_count <
           u64_min(u64_max(size, SEALS_MIN), SEALS_MAX);
}

static void seal_again(struct node *node, struct lock *lock, uint64_t now_ms)
{
    struct registry *registry = &node->machine.registry;
    uint64_t timeout_ms = (uint64_t)SEAL_TIMEOUT_MS << lock->seal_timeouts;

    if (lock->is_sealing) {
        return; /* a second seal would share the links with it */
    }
    if (!may_seal(node)) {
        lock_deadlines_check_at(registry, lock, now_ms + 1); /* next tick */
        return;
    }
    lock_deadlines_check_at(registry, lock, now_ms + SEAL_TIMEOUT_MS);
    node->locks->expiry_seal_count++;
    if (sealing_start(node, lock, now_ms + timeout_ms, sealed, 0) != 0) {
        node->locks->expiry_seal_count--;
    }
}

/* Ends the pause after a recovery. The lost members have renewed nothing since
 * this leader began. */
static void resume(struct node *node, uint64_t now_ms)
{
    struct locks *locks = node->locks;
    const struct command command = {.type = COMMAND_RESUME_LOCKS,
                                    .epoch = node->machine.locks_paused_epoch};

    if (now_ms >= locks->deadlines.since_ms +
                      lock_deadlines_duration_ms(LOCK_TTL_MS_MAX) &&
        now_ms >= locks->resumed_ms + AGAIN_MS &&
        consensus_propose(node, &command, NULL, NULL) == 0) {
        locks->resumed_ms = now_ms;
        log_line(LOG_INFO, "locks_resume", "epoch=%llu",
                 (unsigned long long)command.epoch);
    }
}

void expiry_tick(struct node *node)
{
    struct registry *registry = &node->machine.registry;
    struct lock *expired = NULL;
    bool is_paused = node->machine.locks_paused_epoch != 0;
    uint64_t now_ms;

    if ((registry->locks.count == 0 && !is_paused) ||
        !expiry_leads(node, &now_ms)) {
        return;
    }
    if (is_paused) {
        resume(node, now_ms);
    }
    for (uint32_t i = 0;
         i < CHECKS_A_TICK &&
         lock_deadlines_check(&node->locks->deadlines, registry, now_ms,
                              now_ms + AGAIN_MS, &expired);
         i++) {
        if (expired == NULL || expired->sandbox->is_restoring ||
            !command_may_unlock(&node->machine, expired->sandbox)) {
            continue;
        }
        if (expired->is_sealed || lock_is_ephemeral(expired->sandbox)) {
            propose_expiry(node, expired);
        } else {
            seal_again(node, expired, now_ms);
        }
    }
}
