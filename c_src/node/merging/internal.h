/* SPDX-License-Identifier: Apache-2.0
 * Private to node/merging/. */
#ifndef QUORATE_NODE_MERGING_INTERNAL_H
#define QUORATE_NODE_MERGING_INTERNAL_H

#include "node/calls/requests.h"
#include "node/merging/merging.h"
#include "node/sandboxes/sandboxes.h"

/* A guest that this member, as the leader, waits for. */
struct awaited {
    uint64_t cluster;
    uint64_t attempt;
    size_t brought;
    uint64_t since_ms; /* of the last change */
};

struct merging {
    struct awaited awaited[GUESTS_OPEN_MAX];
    bool is_growing;       /* GROW is proposed */
    bool has_begun;        /* BEGIN is proposed */
    uint64_t suspended_ms; /* since when this cluster stops; 0: it doesn't */
    uint64_t found_ms;     /* earliest time for the next AWAIT or FOUND */
    uint64_t told_ms;      /* last line about missing members */
    uint64_t stuck_ms; /* since when a new cluster lacks its voters; 0: no */
    /* Clusters that stay apart, as the node has told ... */
    uint64_t apart[GUESTS_OPEN_MAX];
    size_t apart_count;
    uint64_t apart_ms; /* ... then */
    bool is_gone;      /* the process ends, to start as a new member */
};

extern const struct handler host_handlers[];
extern const struct handler guest_handlers[];
extern const struct handler showing_handlers[];
extern const struct handler look_handlers[];
extern const struct metric merging_metrics[];

/* Appends the answer to a command of this module: `ok`, or {error, refused} for
 * the no of a host, or another error. */
void merging_answer(struct node *node, struct request *request, int rv);

/* Returns whether this cluster has, or once had, several voters. A new one that
 * waits for members has nothing yet that could be in two of them. */
bool merging_has_grown(const struct node *node);

/* Returns whether this member is of no cluster, and none is about to take it
 * in: those it knows may have gone over into another one, and know it no more.
 */
bool merging_is_stray(const struct node *node);

/* destination.c: keeps the identity of the cluster that this one is to wait
 * for. ERR_MALFORMED; errors of the disk. */
int destination_save(const struct node *node, struct bytes identity) MUST_USE;

/* Appends [{Member, Address}], its members; [] unless this cluster waits. */
void destination_put(const struct node *node, struct buf *result);

/* founders.c: founds a new cluster, or says why not. */
void founders_tick(struct node *node);

/* Appends #{there, silent, needed}, lists of its members; `none` unless the
 * cluster waits for its first ones. */
void founders_put(const struct node *node, struct buf *result);

/* look.c: says when no other cluster is there any more. */
void look_tick(struct node *node);

/* host.c: drops what a guest has brought that doesn't go on. */
void host_tick(struct node *node);

/* guest.c: works on if the nodes have given up. */
void guest_tick(struct node *node);

#endif
