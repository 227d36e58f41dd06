/* SPDX-License-Identifier: Apache-2.0
 * Erlang nodes with embedded members (`has_nodes`), which form their cluster as
 * erl/cluster does. The n-th node is the n-th worker with the n-th member.
 *
 *   process.c     Erlang processes as coroutines, and their calls
 *   decision.c    quorate_merge, which sim_nodes_SUITE compares with this
 *   transfer.c    quorate_merge_transfer
 *   steps.c       quorate_merge_steps
 *   neighbours.c  quorate_neighbours and quorate_bootstrap
 *   supervisor.c  quorate_member: the lines to and from the member
 *   platform.c    starts, connects, stops and discards nodes
 *   tasks.c       what the operator does with whole nodes */
#ifndef QUORATE_TEST_SIM_CLUSTER_NODES_NODES_H
#define QUORATE_TEST_SIM_CLUSTER_NODES_NODES_H

#include "sim/cluster/world.h"

/* These do nothing unless the shape has nodes. */
void nodes_begin(void);
void nodes_step(void);
void nodes_end(void);

/* Starts a node on an empty disk. It connects only to those of its group, and
 * to none at first. Returns its member, or NULL if all names are in use. */
struct host *nodes_add(unsigned group, uint32_t hidden_ms);
void nodes_connect_all(void);
/* These end a node with its disk: at once, or after SIGTERM and its exit. */
void nodes_discard(struct host *member);
void nodes_retire(struct host *member);

/* A node starts its member, and a new node waits for the old member's exit. */
bool nodes_may_start(const struct host *host);
/* Follows the start of a member. */
void nodes_supervise(struct host *member);
/* Its node repeats the call that has joined the member to its cluster, as if it
 * had been held up since it chose that cluster. */
void nodes_join_late(struct host *member);
/* The current member asks the worker of its node to attach. */
void nodes_hear_serves(void);

static inline struct host *nodes_worker_of(const struct host *member)
{
    return &world.hosts[FIRST_WORKER + host_index(member)];
}

static inline struct host *nodes_member_of(const struct host *worker)
{
    return &world.hosts[host_index(worker) - FIRST_WORKER];
}

/* --- tasks.c -------------------------------------------------------------- */

void nodes_agree_to_merge(void);
void nodes_absorb(void);
void nodes_outgrow(const struct fault *task);

#define DECLARE(name, weight) \
    void nodes_##name(const struct fault *task, struct host *member);
PLATFORM_TASK_TABLE(DECLARE)
#undef DECLARE

#endif
