/* SPDX-License-Identifier: Apache-2.0
 * Which losses of voters, zones and hosts the cluster survives, by where the
 * votes and the replicas are now. Private to node/monitoring/. */
#ifndef QUORATE_NODE_MONITORING_TOLERANCE_H
#define QUORATE_NODE_MONITORING_TOLERANCE_H

#include "cluster/members.h"

struct node;
struct term_map;

/* A zone or a host whose loss leaves no majority of the voters, or of a state
 * with at least three replicas. */
struct fatal_loss {
    enum spread_level level;
    uint64_t domain;
    const char *name; /* borrowed from a member */
    uint32_t voters;  /* in it */
    bool stops_cluster;
    uint64_t states; /* that lose their majority */
};

struct fatal_losses {
    struct fatal_loss list[SPREAD_LEVELS * MEMBERS_MAX];
    size_t count;
};

/* The host of a cluster on one machine is left out. */
struct fatal_losses tolerance_find_fatal(const struct node *node);

/* Returns the name of a level's atom: "zone" or "host". */
const char *tolerance_level_name(enum spread_level level);

/* How many lost voters the log and all states survive. */
struct tolerance {
    uint32_t voters;
    uint32_t by_cluster;
    uint32_t by_states;
    bool needs_higher_rf;
};

struct tolerance tolerance_of(const struct node *node);

/* Adds the key `tolerance` to the answer of a health check or of capacity. */
void tolerance_put(struct term_map *answer, const struct tolerance *tolerance);

/* Returns whether this member, or a worker that is attached to it, has the
 * setting `zone`. */
bool tolerance_sets_zone(const struct node *node);

#endif
