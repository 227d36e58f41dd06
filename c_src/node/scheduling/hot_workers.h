/* SPDX-License-Identifier: Apache-2.0
 * Tracks which workers are hot (placement/heat.h). Every member does that, so
 * that a new leader doesn't undo the moves of the last leader. While a worker
 * is hot, the leader also keeps a sample of its heaviest sandboxes. */
#ifndef QUORATE_NODE_SCHEDULING_HOT_WORKERS_H
#define QUORATE_NODE_SCHEDULING_HOT_WORKERS_H

#include "base/map.h"
#include "placement/heat.h"
#include "registry/registry.h"

struct command_event;
struct node;
struct term_iterator;

enum { SAMPLE_SANDBOXES_MAX = 1000 };

/* A worker's answer to the question `usage`, in the units of
 * placement/shedding.h. It is empty for a worker that doesn't answer. */
struct usage_sample {
    uint64_t total[HEAT_RESOURCES];
    uint64_t host[HEAT_RESOURCES];
    uint64_t freed;         /* memory that the virtual machine only keeps */
    struct bytes sandboxes; /* a raw list, heaviest first; owned */
    uint64_t from_ms;       /* start of the time in which they were measured */
    uint64_t asked_ms;      /* 0: there is no sample */
};

/* Lasts as long as the worker's lease. */
struct worker_heat {
    struct bytes name; /* after this structure */
    uint64_t lease;
    struct heat heat;
    uint32_t shed_count; /* moves away from it that counts must not undo */
    uint64_t moved_ms;   /* last automatic move from or to it; 0: none */
    uint64_t asked_ms;   /* 0: never */
    bool is_awaited;     /* its answer */
    struct usage_sample sample;
};

struct hot_workers {
    struct map all; /* struct worker_heat, by name */
    uint32_t hot_count;
    uint32_t coolest[HEAT_RESOURCES]; /* the load of the coolest open worker */
    uint64_t due_ms;
};

void hot_workers_open(struct node *node);
void hot_workers_close(struct node *node);
void hot_workers_tick(struct node *node);
void hot_workers_event(struct node *node, const struct command_event *event);

bool hot_workers_exist(const struct node *node);

/* Returns NULL for a worker without a lease, or with a very new lease. */
struct worker_heat *hot_workers_find(const struct node *node,
                                     const struct worker *worker);

/* Like selector_describe(), but with the averaged load. */
void hot_workers_describe(struct node *node, struct worker *worker,
                          struct placement_candidate *ret_row);

/* Returns whether the leader should ask a worker now, and for how many
 * sandboxes. The caller must then pass on the answer, which may be empty. */
bool hot_workers_ask(struct node *node, const struct worker *worker,
                     uint32_t *ret_count);
void hot_workers_answered(struct node *node, struct bytes name,
                          struct bytes answer);

/* Returns how many sandboxes of each hot worker are considered. */
uint32_t hot_workers_sample_size(const struct node *node);

/* Returns the next sandbox of a sample that the worker still has, or NULL. */
struct sandbox *hot_workers_next_sandbox(const struct node *node,
                                         const struct worker *worker,
                                         struct term_iterator *rows,
                                         uint64_t ret_usage[HEAT_RESOURCES]);

#endif
