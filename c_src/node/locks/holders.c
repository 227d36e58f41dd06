/* SPDX-License-Identifier: Apache-2.0
 * The calls of holders, on the leader (test/sim/models/locks.py).
 *
 *   acquire_lock   LOCK, then the seal, then the answer with the sealed state
 *                  (no seal for an ephemeral lock on the members)
 *   renew_lock     extends the deadline, then a read, then the answer
 *   release_lock   UNLOCK
 *
 * An acquisition that fails after its LOCK leaves the lock to expire. Another
 * attempt of the same call may have given it to the caller. */
#include "api/results.h"
#include "base/err.h"
#include "etf/build.h"
#include "node/locks/internal.h"
#include "node/postgres/postgres.h"
#include "state/chain.h"

static struct lock *lock_of(const struct node *node,
                            const struct request *request)
{
    return registry_lock_at(&node->machine.registry, request->api.id,
                            request->api.epoch);
}

/* --- acquire_lock --------------------------------------------------------- */

/* Returns whether the lock has outlasted its seal, and gives the holder time
 * for a first renewal. That promises nothing, since no read confirms it. */
static bool still_lasts(struct node *node, const struct request *request,
                        struct lock *lock)
{
    uint64_t now_ms;

    if (expiry_leads(node, &now_ms)) {
        return lock_deadlines_renew(&node->locks->deadlines, lock, now_ms);
    }
    return loop_clock_ms() < request->granted_ms + lock->ttl_ms;
}

static void answer_acquired(struct node *node, struct request *request,
                            struct lock *lock,
                            const struct state_completion *done)
{
    struct term_map map;

    if (!still_lasts(node, request, lock)) {
        request_fail(node, request, ERR_TIMEOUT);
        return;
    }
    map = term_map_begin(term_tagged(result_begin(node), "ok"));
    pair_u64(&map, "epoch", lock->sandbox->epoch);
    pair_u64(&map, "ttl", lock->ttl_ms);
    if (request->api.has_wait) {
        pair_u64(&map, "waited", request->waited_ms);
    }
    if (request->api.has_ephemeral) {
        pair_bool(&map, "ephemeral", lock_is_ephemeral(lock->sandbox));
    }
    if (done->value.size > 0) {
        (void)pair_key(&map, "state");
        states_put_bytes(node, done->value, done->blob);
    }
    request_finish(node, request);
}

static void sealed(struct node *node, uint64_t number, struct lock *lock,
                   const struct state_completion *done)
{
    struct request *request = requests_find(node, number);

    if (request == NULL) {
        return;
    }
    if (done->rv != 0) {
        sealing_fail(node, request, done->rv);
    } else if (chain_is(done->value)) {
        /* taking.c refuses the adopted states that it finds to be chains. */
        request_fail(node, request, ERR_EXISTS);
    } else {
        answer_acquired(node, request, lock, done);
    }
}

/* An ephemeral lock has no state to fence. But in a database its seal writes
 * the row that tells a successor of the lock. */
static void acquired(struct node *node, struct request *request,
                     const struct command_result *result)
{
    struct lock *lock = taking_result(node, request, result);

    if (lock == NULL) {
        return;
    }
    request->granted_ms = node->now_ms;
    if (lock_is_ephemeral(lock->sandbox) && !postgres_stores(lock->sandbox)) {
        answer_acquired(node, request, lock, &(struct state_completion){0});
    } else {
        sealing_start_for(node, request, lock, sealed);
    }
}

/* --- renew_lock ----------------------------------------------------------- */

static void renew(struct node *node, struct request *request)
{
    struct lock *lock = lock_of(node, request);
    uint64_t now_ms;

    if (!expiry_leads(node, &now_ms)) {
        request_again(node, request);
        return;
    }
    request->renewal_term = consensus_term(node);
    request->has_renewed =
        lock != NULL &&
        lock_deadlines_renew(&node->locks->deadlines, lock, now_ms);
    request_read(node, request);
}

/* The cluster that has adopted the lock grants it after one `ttl`. */
static bool was_adopted(const struct node *node, const struct lock *lock)
{
    return postgres_was_adopted(node) && postgres_stores(lock->sandbox);
}

/* The read shows that no later leader was elected before the renewal, and such
 * a leader begins the deadline again. A deposed leader's read succeeds too,
 * through its successor, so this member must still lead in the same term. */
static void renew_at_read(struct node *node, struct request *request)
{
    struct lock *lock = lock_of(node, request);

    if (!consensus_is_leader(node) ||
        consensus_term(node) != request->renewal_term) {
        request_again(node, request);
    } else if (node_is_unjoined(node)) {
        request_fail(node, request, ERR_NO_QUORUM);
    } else if (lock == NULL || !request->has_renewed ||
               was_adopted(node, lock)) {
        request_refuse(node, request, "expired");
    } else if (!mode_may_place(&node->machine)) {
        /* Another cluster may get this lock, and can't learn of renewals. */
        request_fail(node, request, ERR_BUSY);
    } else {
        lock->is_sealed = true; /* its holder has had the answer */
        request_ok(node, request);
    }
}

/* --- release_lock --------------------------------------------------------- */

static void unlock(struct node *node, struct request *request,
                   struct lock *lock)
{
    const struct command command = {.type = COMMAND_UNLOCK,
                                    .id = request->api.id,
                                    .epoch = request->api.epoch};

    if (!command_may_unlock(&node->machine, lock->sandbox)) {
        request_fail(node, request, ERR_BUSY);
        return;
    }
    request_propose(node, request, &command, request_acknowledge);
    taking_follow(node, lock);
}

static void release(struct node *node, struct request *request)
{
    struct lock *lock = lock_of(node, request);

    if (lock != NULL) {
        unlock(node, request, lock);
    } else {
        request_read(node, request);
    }
}

static void release_at_read(struct node *node, struct request *request)
{
    struct lock *lock = lock_of(node, request);

    if (lock != NULL) {
        unlock(node, request, lock);
    } else if (node_is_unjoined(node)) {
        request_fail(node, request, ERR_NO_QUORUM);
    } else {
        request_ok(node, request);
    }
}

const struct handler holders_handlers[] = {
    {.type = API_ACQUIRE_LOCK,
     .repeat = HANDLER_BY_COMMAND,
     .command = COMMAND_LOCK,
     .lead = taking_lead,
     .at_read = taking_at_read,
     .applied = acquired,
     .stored = taking_stored},
    {.type = API_RENEW_LOCK,
     .repeat = HANDLER_AGAIN,
     .lead = renew,
     .at_read = renew_at_read},
    {.type = API_RELEASE_LOCK,
     .repeat = HANDLER_AGAIN,
     .lead = release,
     .at_read = release_at_read},
    {0},
};
