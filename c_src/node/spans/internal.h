/* SPDX-License-Identifier: Apache-2.0
 * Private to node/spans/. */
#ifndef QUORATE_NODE_SPANS_INTERNAL_H
#define QUORATE_NODE_SPANS_INTERNAL_H

#include "base/list.h"
#include "base/map.h"
#include "node/spans/spans.h"

enum { WATCHES_MAX = 128 };

/* What was used in the current second. */
struct spans_budget {
    uint64_t second;
    uint32_t used;
};

struct replica_watch {
    uint64_t user;
    uint64_t began_us;
    size_t count;
    uint64_t members[REGISTRY_REPLICAS_MAX];
    uint64_t answered_us[REGISTRY_REPLICAS_MAX]; /* the last answer of each */
};

struct spans {
    uint64_t cluster;
    uint32_t sample_one_in;
    uint64_t seed[2]; /* for the keys of slots */
    struct buf term;  /* the span being added */
    struct span_ring rings[SPANS_RINGS];
    struct spans_budget budgets[SPANS_RINGS];
    uint64_t recorded;
    uint64_t dropped;

    struct map ownerships;    /* that don't run yet, by sandbox id */
    struct list oldest_first; /* those ownerships */
    struct spans_budget routine_budget;
    struct spans_budget failover_budget;
    uint32_t loss_one_in; /* of the sandboxes of the last lost worker */
    uint64_t ownerships_skipped;

    size_t watch_count;
    struct replica_watch watches[WATCHES_MAX];
};

[[nodiscard]] bool spans_budget_take(const struct node *node,
                                     struct spans_budget *budget,
                                     uint32_t count, uint32_t count_max);
uint64_t spans_key(const struct node *node, struct bytes id);

void ownerships_open(struct node *node);
void ownerships_clear(struct node *node);
void ownerships_event(struct node *node, const struct command_event *event);
/* Returns whether a span is a child of the `start` of a failover or a move. */
bool ownerships_is_of_failover(const struct span *span);

/* Returns the time since replicas_watch(); false: it isn't watched. */
[[nodiscard]] bool replicas_elapsed(struct node *node, uint64_t user,
                                    uint64_t *ret_us);

#endif
