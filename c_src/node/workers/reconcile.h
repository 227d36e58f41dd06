/* SPDX-License-Identifier: Apache-2.0
 * Compares the sandboxes that an agent runs with those that the log gives to
 * it. */
#ifndef QUORATE_NODE_WORKERS_RECONCILE_H
#define QUORATE_NODE_WORKERS_RECONCILE_H

#include "base/bytes.h"
#include "base/list.h"
#include "etf/term.h"

#include <stdint.h>

struct node;
struct agent;
struct command_event;

/* A comparison after an attach, kept in the agent. */
struct reconciliation {
    struct list link;          /* in node->workers->reconciling */
    struct term_iterator list; /* of agent->running */
    bool is_list_done;
    uint64_t number;     /* marks the notes of sandboxes in the list */
    uint64_t order_last; /* list_order of the last sandbox to compare */
    struct list *next;   /* next sandbox to compare; NULL: the first */
};

/* Begins when the agent has its lease: first with agent->running, then with the
 * worker's sandboxes. reconcile_turn() continues once a turn. */
void reconcile_begin(struct node *node, struct agent *agent);
void reconcile_turn(struct node *node);

/* Stops before the list changes or the agent is freed. */
void reconcile_stop(struct agent *agent);

void reconcile_event(struct node *node, const struct command_event *event);

/* Compares a list of some sandboxes, in the form of attach. False:
 * malformed. */
bool reconcile_some(struct node *node, const struct agent *agent,
                    struct bytes running);

#endif
