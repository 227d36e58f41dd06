/* SPDX-License-Identifier: Apache-2.0
 * Connects the files of this folder to the member. */
#include "node/locks/internal.h"

size_t locks_list_of(const struct node *node, struct bytes id)
{
    return map_hash(node->locks->seed, id) % LOCK_LISTS;
}

static void open_locks(struct node *node)
{
    struct locks *locks = node->locks;

    for (size_t i = 0; i < LOCK_LISTS; i++) {
        list_init(&locks->proposals[i]);
        list_init(&locks->waiting[i]);
    }
    list_init(&locks->behind);
    list_init(&locks->woken);
    list_init(&locks->sealed);
    list_init(&locks->seals);
    list_init(&locks->restores);
    locks->seed[0] = rng_next(&node->rng);
    queues_open(node);
    contention_open(node);
}

static void close_locks(struct node *node)
{
    queues_close(node);
    contention_close(node);
    sealing_close(node);
    restoring_close(node);
}

void locks_turn(struct node *node)
{
    waiting_continue(node);
    unowned_turn(node);
    restoring_turn(node);
}

static void tick(struct node *node)
{
    expiry_tick(node);
    queues_tick(node);
    waiting_tick(node);
    contention_tick(node);
}

/* A leader whose proposals were refused keeps its queues, and so their order.
 */
static void role_changed(struct node *node)
{
    if (!consensus_is_leader(node)) {
        queues_dissolve(node);
    }
    waiting_wake_all(node);
}

static void on_event(struct node *node, const struct command_event *event)
{
    if (event->type == EVENT_UNLOCKED ||
        (event->type == EVENT_REMOVED && event->sandbox->is_lock)) {
        waiting_wake(node, event->sandbox->id);
    } else if (event->type == EVENT_LOCKED) {
        contention_locked(node, event->sandbox);
    }
}

static void state_restored(struct node *node)
{
    contention_restored(node);
    waiting_wake_all(node);
}

static const struct member_message messages[] = {
    {.kind = "lock_queues", .receive = contention_receive},
    {.kind = NULL},
};

const struct part locks_part = {
    .name = "locks",
    .size = sizeof(struct locks),
    .place = offsetof(struct node, locks),
    .handlers =
        PART_HANDLERS(holders_handlers, unowned_handlers, waiting_handlers),
    .messages = messages,
    .open = open_locks,
    .close = close_locks,
    .tick = tick,
    .event = on_event,
    .applied = waiting_applied,
    .role_changed = role_changed,
    .state_restored = state_restored,
    .describes_lock = contention_describe};
