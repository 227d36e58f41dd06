/* SPDX-License-Identifier: Apache-2.0
 * The states as a part of a member. */
#include "node/states/internal.h"

static void open_states(struct node *node)
{
    list_init(&node->states->waiting_applied);
    list_init(&node->states->rehoming.moves);
    (void)pthread_mutex_init(&node->states->damaged.lock, NULL);
}

static void close_states(struct node *node)
{
    states_close(node);
    rehoming_close(node);
}

static void tick(struct node *node)
{
    damaged_tick(node); /* makes room for what the next step finds */
    sizes_tick(node);
    full_tick(node);
    store_tick(node);
    rehoming_tick(node);
}

static const struct member_message messages[] = {
    {.kind = "replica", .is_binary = true, .receive = states_receive},
    {.kind = "damaged", .is_binary = true, .receive = damaged_receive},
    {.kind = "full", .is_binary = true, .receive = full_receive},
    {.kind = NULL},
};

const struct part states_part = {
    .name = "states",
    .size = sizeof(struct states),
    .metrics = states_metrics,
    .place = offsetof(struct node, states),
    .handlers = PART_HANDLERS(states_handlers, homes_handlers),
    .messages = messages,
    .open = open_states,
    .close = close_states,
    .tick = tick,
    .event = rehoming_event,
    .applied = states_applied,
    .sandbox_replaced = states_sandbox_replaced};
