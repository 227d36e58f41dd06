/* SPDX-License-Identifier: Apache-2.0
 * Delays the writes that this member would begin, so that a backup can catch up
 * (node/backups/README.md). No guarantee depends on a pause, so it ends by this
 * member's own clock, and early if a call would otherwise run out of time. A
 * rest of the same length follows, however many backups ask. */
#include "node/states/replicator/quorum.h"
#include "node/states/shared/data.h"
#include "registry/locks.h"

void states_pause(struct node *node)
{
    struct write_pause *pause = &node->states->pause;

    if (!pause->is_on && node->now_ms >= pause->until_ms) {
        pause->is_on = true;
        pause->began_ms = node->now_ms;
        pause->until_ms = node->now_ms + STATES_PAUSE_MS;
    }
}

static void end_within(struct node *node, uint64_t ms)
{
    struct write_pause *pause = &node->states->pause;

    if (pause->is_on) {
        pause->until_ms = u64_min(pause->until_ms, node->now_ms + ms);
    }
}

void states_resume(struct node *node)
{
    end_within(node, 0);
    loop_wake(node->loop);
}

/* A holder may renew its lock only after its write has returned. */
bool states_pause_delays(struct node *node, const struct request *request)
{
    const struct lock *lock;

    if (!node->states->pause.is_on) {
        return false;
    }
    end_within(node, u64_minus(request->deadline.key, node->now_ms) / 4);
    lock = registry_lock(&node->machine.registry, request->api.id);
    if (lock != NULL && lock_is_held(lock->sandbox)) {
        end_within(node, lock->ttl_ms / 8);
    }
    return true;
}

void pause_turn(struct node *node)
{
    struct write_pause *pause = &node->states->pause;
    struct list *first;

    if (node->now_ms < pause_deadline_ms(node)) {
        return;
    }
    pause->is_on = false;
    pause->until_ms =
        node->now_ms + u64_min(node->now_ms - pause->began_ms, STATES_PAUSE_MS);
    while ((first = list_take_first(&pause->held)) != NULL) {
        request_start(node, LIST_ENTRY(first, struct request, queue));
    }
}

uint64_t pause_deadline_ms(const struct node *node)
{
    const struct write_pause *pause = &node->states->pause;

    return pause->is_on ? pause->until_ms : UINT64_MAX;
}
