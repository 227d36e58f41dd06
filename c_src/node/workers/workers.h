/* SPDX-License-Identifier: Apache-2.0
 * The workers and their sandboxes.
 *
 *   attach.c          grants leases
 *   agents.c          attached agents: keep-alives and renewals
 *   agent_input.c     messages of agents
 *   watchdog.c        finds hung workers
 *   renewals.c        renews leases while the log is busy
 *   name_updates.c    names that nodes must not remember any more
 *   config_updates.c  sends the cluster's configuration
 *   zone_labels.c     labels a worker with the zone in its settings
 *   orders.c          start and stop orders
 *   release_updates.c releases of agents, and what they know of deployments
 *   seals.c           the states for start orders
 *   early_seals.c     the same for a wake, while its grant is being committed
 *   reconcile.c       compares an agent's sandboxes with the log
 *   readoption.c      available sandboxes that outlived a lease
 *   provisional.c     sandboxes started without a majority
 *   conflicts.c       duplicates, and the copies of their states
 *   evicted_reports.c duplicates of sandboxes that may be evicted
 *   reverts.c         restarts a sandbox with an earlier state
 *   surveys.c         questions to workers, through their members
 *   checkpoints.c     checkpoints on request, and their problems
 *   servers.c         problems of servers, and the resources of idle ones
 *   usage.c           which sandboxes cause the load of a hot worker
 *   tasks.c           which servers have tasks, for the rebalancer
 *   codes.c           whether saved states start under a worker's code
 *   differences.c     resolve_registry_conflicts
 *   workers.c         the part `workers` */
#ifndef QUORATE_NODE_WORKERS_WORKERS_H
#define QUORATE_NODE_WORKERS_WORKERS_H

#include "registry/registry.h"

#include <stdint.h>

struct node;

/* Sandboxes that have the same problem. */
struct worker_problem {
    uint64_t count;
    char example[64]; /* the beginning of an id, printable */
};

extern const struct part workers_part;

/* The steps of each turn: at its beginning; before commands are proposed; and
 * at its end. */
void workers_begin_turn(struct node *node);
void workers_turn(struct node *node);
void workers_end_turn(struct node *node);

/* Returns whether another node of this name was refused recently. */
bool workers_is_refused(const struct node *node, const struct worker *worker);

/* Returns the number of provisional sandboxes that agents last reported. */
uint64_t workers_count_provisional(const struct node *node);

/* Returns the sandboxes that stopped without a final checkpoint in the last
 * hour; NULL: none. */
const struct worker_problem *
workers_missing_checkpoints(const struct node *node);

/* For a member whose exit ends the majority. The first call asks all workers
 * for final checkpoints. Returns true once they have answered, or at the
 * deadline. */
bool workers_have_saved(struct node *node, uint64_t deadline_ms);

/* Asks the attached workers to hand over their sandboxes, and to give their
 * leases back. */
void workers_ask_to_hand_back(struct node *node);

#endif
