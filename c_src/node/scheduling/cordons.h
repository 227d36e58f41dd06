/* SPDX-License-Identifier: Apache-2.0
 * Finds a cordon that would leave sandboxes without a worker if one more worker
 * stopped. Every member can tell, from its own copy of the log. */
#ifndef QUORATE_NODE_SCHEDULING_CORDONS_H
#define QUORATE_NODE_SCHEDULING_CORDONS_H

#include "registry/registry.h"

struct node;

enum { CORDONS_NAME_SIZE = 256, CORDONS_KINDS = 256 };

/* If the worker `needed` stops, sandboxes run again only after an uncordon of
 * the worker `cordoned`. Empty names: there is no such pair. */
struct cordon_risk {
    char cordoned[CORDONS_NAME_SIZE];
    char needed[CORDONS_NAME_SIZE];
};

/* A pass over all sandboxes, some at a time, while any worker is cordoned. */
struct cordons {
    struct cordon_risk risk; /* as of the last complete pass */
    bool is_current;         /* no worker has changed since that pass began */
    uint64_t workers_hash;
    size_t position;
    uint64_t due_ms;
    uint64_t safe[CORDONS_KINDS]; /* hashes of sandboxes, in this pass */
};

/* Continues the pass, which a small cluster completes at once. */
const struct cordons *cordons_look(struct node *node);
const struct cordon_risk *cordons_risk(const struct node *node);
void cordons_tick(struct node *node);

#endif
