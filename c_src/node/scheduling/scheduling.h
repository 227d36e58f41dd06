/* SPDX-License-Identifier: Apache-2.0
 * The leader's work: ends expired leases, and places sandboxes on workers.
 *
 *   controller.c     compares the registry with the desired state
 *   scheduler.c      places sandboxes without a worker
 *   probation.c      places those that are suspected of taking nodes down
 *   trials.c         starts a quarantined sandbox once more
 *   arrivals.c       keeps sandboxes of a merged cluster on their workers
 *   selector.c       chooses a worker; worker_table.h: what it searches
 *   full_workers.c   workers that refused a start
 *   decisions.c      explains the last choices
 *   wakeups.c        wakes sleeping sandboxes for their timers
 *   drains.c         moves the sandboxes of drained workers away
 *   rebalancer.c     rebalances the load
 *   offers.c         which sandboxes it may move
 *   hot_workers.c    tracks measured load
 *   shedder.c        moves sandboxes away from hot workers
 *   dry_run.c        plans moves without making them
 *   plans.c          carries out such plans, and pauses moves
 *   standing.c       calls about workers: cordon, drain, label
 *   cordons.c        finds cordons that leave no worker for a failover
 *   restart_limit.c  limits simultaneous restarts */
#ifndef QUORATE_NODE_SCHEDULING_SCHEDULING_H
#define QUORATE_NODE_SCHEDULING_SCHEDULING_H

#include "base/buf.h"
#include "base/bytes.h"
#include "node/shared/locals.h"
#include "placement/placement.h"
#include "registry/registry.h"

#include <stddef.h>
#include <stdint.h>

struct node;

extern const struct part scheduling_part;

/* Once a turn. */
void controller_turn(struct node *node);

/* All workers, and the choice among them. */
struct placement_view {
    struct worker **workers; /* borrowed from the registry */
    size_t count;
    size_t chosen;
};

/* A sandbox that doesn't exist yet. */
struct scheduler_sandbox {
    struct bytes id;        /* empty: unknown */
    struct bytes spec;      /* empty: unknown */
    struct bytes options;   /* a raw map; or empty */
    struct bytes resources; /* a raw map; empty: those of the options */
    uint64_t origin;        /* members_id_of() the calling node; 0: any */
};

/* Chooses a worker for a request. ERR_NO_CAPACITY: there is none. The view is
 * valid until the next call. */
[[nodiscard]] int scheduler_select(struct node *node,
                                   const struct placement_request *request,
                                   const struct scheduler_sandbox *sandbox,
                                   struct placement_view *ret_view);

/* Changes the last choice for a server to the node of its caller, `origin`, if
 * that keeps the balance. That node's calls then need no network. */
void scheduler_prefer_caller(struct node *node, const struct sandbox *sandbox,
                             uint64_t origin, struct placement_view *view);

/* Appends {error, {no_capacity, Counts}} for the last choice. */
void scheduler_put_refusals(struct node *node, struct buf *result);

/* After a choice that has ended with ERR_NO_CAPACITY: has the workers that lack
 * only resources put idle servers to sleep. */
void scheduler_note_shortage(struct node *node);

/* Records in the journal that `worker`, the last choice, was proposed for a
 * sandbox. `prior`: the epoch of its last ownership; 0: none. */
void scheduler_placed(struct node *node, struct bytes id, uint64_t prior,
                      const struct worker *worker);
/* Called when that proposal was applied, or is lost. */
void scheduler_settled(struct node *node, struct bytes id);

/* Counts the resources of a proposed sandbox until the command is applied. */
void scheduler_reserve(struct node *node, struct worker *worker,
                       struct resources need);
void scheduler_unreserve(struct node *node, struct bytes name,
                         struct resources need);

/* Proposes to move a sandbox to the best other worker. ERR_NO_CAPACITY,
 * ERR_NOT_LEADER, ERR_NOMEM. */
[[nodiscard]] int scheduler_move(struct node *node, struct sandbox *sandbox);

/* Returns whether a sandbox moves, or is proposed to. */
bool scheduler_is_moving(const struct node *node,
                         const struct sandbox *sandbox);

/* Returns whether the rebalancer needs to know which servers have tasks. The
 * caller then notes each of them, and says when it has finished. */
bool rebalancer_asks_for_tasks(struct node *node);
void rebalancer_note_tasks(struct node *node, struct sandbox *sandbox);
void rebalancer_tasks_known(struct node *node);

/* Returns a hash of the user's module, for a server too; 0: not recognized. */
uint64_t rebalancer_module_of(const struct sandbox *sandbox);

/* Notes that saved states of a module fail to start under a worker's code. That
 * expires unless it is repeated. */
void rebalancer_note_failing(struct node *node, struct worker *worker,
                             uint64_t module);

/* Returns whether a sandbox may move to a worker in order to try its code. */
bool rebalancer_may_sample(struct node *node, struct sandbox *sandbox,
                           const struct worker *to);

/* While backoffs are long, the leader asks each worker for its code. */
bool backoffs_are_long(const struct node *node);
/* Returns whether to ask this worker now. */
bool backoffs_ask_for_code(struct node *node, struct worker *worker);
void backoffs_take_code(struct node *node, struct bytes name, uint64_t code);
/* Ends the backoffs of the sandboxes that haven't tried the codes taken. */
void backoffs_offer_codes(const struct node *node);

/* Returns whether a worker is drained, and none of its sandboxes is leaving. */
bool scheduling_is_stuck(const struct node *node, const struct worker *worker);

/* Proposes a worker for a sleeping sandbox whose WAKE has just been proposed,
 * so that one log entry has both commands. `origin`: the calling node, or 0. */
void scheduler_place_waking(struct node *node, struct sandbox *sandbox,
                            uint64_t origin);

/* Returns why no quarantined sandbox may have its trial now; NULL: the cluster
 * would survive the loss of any node. */
const char *trials_find_obstacle(const struct node *node);

/* Forgets earlier refusals of a sandbox that runs now. */
void scheduler_started(const struct sandbox *sandbox);

/* Called when a caller waits for a sandbox. If it is unplaced, it is placed
 * before sandboxes without callers. */
void restart_limit_await(struct node *node, struct sandbox_local *local);

/* Removes a local record from its list before the local record is freed. */
void restart_limit_leave(struct node *node, struct sandbox_local *local);

/* Returns when the next batch of restarts is due; UINT64_MAX: none waits for a
 * time. */
uint64_t restart_limit_deadline_ms(const struct node *node);

#endif
