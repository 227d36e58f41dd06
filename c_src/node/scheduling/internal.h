/* SPDX-License-Identifier: Apache-2.0
 * Private to node/scheduling/. */
#ifndef QUORATE_NODE_SCHEDULING_INTERNAL_H
#define QUORATE_NODE_SCHEDULING_INTERNAL_H

#include "base/list.h"
#include "metrics/histogram.h"
#include "node/calls/handlers.h"
#include "node/consensus/consensus.h"
#include "node/scheduling/cordons.h"
#include "node/scheduling/hot_workers.h"
#include "node/scheduling/scheduling.h"
#include "node/scheduling/worker_table.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"
#include "placement/calendar.h"
#include "placement/planner.h"
#include "placement/restart_window.h"
#include "placement/workers.h"

/* Starts in progress (restart_limit.c). Lists of struct sandbox_local, the
 * oldest first. */
struct restart_limit {
    struct list fresh;  /* recent starts of new sandboxes */
    struct list moved;  /* recent starts of sandboxes that ran before */
    struct list waited; /* unplaced, and a caller waits */
    uint32_t fresh_count;
    uint32_t moved_count;
    uint64_t created_ms; /* time of the last creation */
    uint64_t moved_ms;   /* time of the last restart */
    uint64_t batch_ms;   /* of the next batch, if they are paced */
    struct restart_window window;
};

/* The last choices of workers (decisions.c). */
struct decisions {
    struct list all; /* struct decision, the oldest first */
    size_t size;     /* of these, bytes */
    uint64_t second_ms;
    uint64_t rows; /* workers in the records since then */
};

/* The run that a user has asked for. rebalancer.c has a diagram. */
enum rebalancer_run {
    RUN_NONE,
    RUN_DUE,          /* it begins when the cluster is calm */
    RUN_PLANNING,     /* the planner moves sandboxes */
    RUN_PLANNING_HOT, /* the same, and hot workers get a round afterwards */
    RUN_SHEDDING,     /* it ends with the shedder's current round */
    RUN_QUEUED,       /* its own round follows the shedder's current round */
    RUN_OWED,         /* its round waits for measurements */
};

/* Rebalancing moves (rebalancer.c). Leader only. */
struct rebalancer {
    struct planner planner;
    struct placement_workers workers;
    struct worker **rows; /* owned array; of the registry; NULL: removed */
    size_t row_count;
    struct list moves; /* struct balancing, under way */
    uint64_t moved;    /* since the load was even */
    uint64_t due_ms;
    uint64_t calm_ms; /* when a change of workers is long enough ago */
    bool has_changed; /* the set of workers, since they got their rows */
    bool is_planning;
    enum rebalancer_run run;
    uint64_t owed_until_ms; /* RUN_OWED ends then */
    uint64_t round_due_ms;
    /* Which servers have tasks: */
    bool needs_tasks;
    bool awaits_tasks;
    uint64_t tasks_asked_ms; /* began the last question */
    uint64_t tasks_until_ms; /* the answers count as current */
};

/* Moves away from hot workers (shedder.c). Leader only. */
struct shedder {
    struct list moves; /* struct shed_move: the rest of the current round */
    uint64_t began_ms; /* of that round */
    uint64_t moved_ms; /* when a move was last under way; 0: never */
    uint64_t choices;  /* how often moves were chosen */
};

/* Moves that are only planned (dry_run.c). Leader only. */
struct dry_run {
    struct list requests; /* struct request; the first one has the rest */
    uint64_t request;     /* its number; 0: not begun */
    struct planner planner;
    struct placement_workers workers; /* as they would be */
    struct worker **rows;             /* owned array; of the registry */
    uint64_t *loads;                  /* owned; of each one before */
    uint64_t mean;                    /* of these */
    uint64_t most;                    /* that a worker keeps */
    size_t row_count;
    struct buf moves; /* terms */
    uint32_t move_count;
};

/* probation.c. Leader only. */
struct probation {
    uint64_t due_ms;
    uint32_t workers;
    /* The most suspects that have waited: after one quick loss, after more. */
    uint32_t peaks[2];
};

/* trials.c. Leader only. */
struct trials {
    uint64_t due_ms;
    uint64_t calm_ms; /* since when a trial is due, and would be safe */
};

struct scheduling {
    uint64_t resumed_epoch; /* recovery whose end is proposed */
    struct worker_table table;
    struct selection selection; /* the last one */
    uint32_t places_in_flight;  /* proposed, not applied */
    struct list proposed_moves; /* struct place: those of them that move */
    uint64_t due_ms;            /* time of the next search */
    uint64_t backoffs_end_ms;   /* of the longest one */
    uint64_t admitted_ms;       /* time of the last merge into this cluster */
    uint64_t returned_ms;       /* when a lost worker last got a new lease */
    uint64_t returned_lease;    /* that lease */
    uint64_t returned_lost_ms;  /* when that worker had been lost */
    bool is_placing; /* the last search placed sandboxes, or is unfinished */
    /* By priority: the sandbox at which the next search begins, by its
     * worker_link; NULL: the first one. */
    struct list *from[REGISTRY_PRIORITY_MAX + 1];
    struct restart_limit restarts;
    struct probation probation;
    struct trials trials;
    struct cordons cordons;
    uint64_t node_lost_ms;  /* when a node with sandboxes last died */
    struct list drains;     /* struct request: calls that wait for the end */
    struct map drained;     /* struct drained, by id (drained.c) */
    uint64_t drains_due_ms; /* time of the next scan of draining workers */
    uint64_t hand_over_ms;  /* earliest time to offer the leadership again */
    struct rebalancer rebalancer;
    struct hot_workers hot_workers;
    struct shedder shedder;
    struct dry_run dry_run;
    struct list plans; /* struct plan, being carried out (plans.c) */
    uint64_t plans_due_ms;
    struct decisions decisions;
    struct calendar calendar;
    uint64_t clock_jumps;

    /* Counted while this member leads. */
    struct histogram starts[2]; /* new sandboxes; others */
    uint64_t start_failures;
    uint64_t refusals;
    uint64_t no_capacity;
    uint64_t moves;
    uint64_t moves_failed;
    uint64_t leases_ended;
    uint64_t wakeups;
};

/* A lease is the index of a log entry, so workers that attach together have the
 * same one. Whatever names a worker to avoid or to prefer uses this id instead.
 * It has 63 bits, and is 0 without a lease. */
uint64_t selector_lease_id(const struct worker *worker);

/* Restricts the choice of a worker. */
struct selector_choice {
    uint64_t excluded_lease; /* the id of a lease to avoid; 0: none */
    const struct missing_code_leases *refused; /* leases to avoid; NULL: none */
    uint64_t module;               /* avoid workers that lacked it; 0: none */
    struct bytes options;          /* of the sandbox; empty: unknown */
    struct bytes resources;        /* a raw map; empty: those of the options */
    const struct sandbox *sandbox; /* if it exists: it doesn't count for its own
                                      group */
    struct bytes id;               /* if it doesn't exist yet */
    uint64_t origin; /* members_id_of() the calling node; 0: none */
    bool may_start;  /* also workers that are still starting */
    bool is_move;    /* not those that get many already */
};

/* Chooses a worker. ERR_NO_CAPACITY: there is none. The view is valid until the
 * next call. */
[[nodiscard]] int selector_choose(struct node *node,
                                  const struct placement_request *request,
                                  const struct selector_choice *choice,
                                  struct placement_view *ret_view);

/* Chooses the next worker of a sandbox that moves. `excluded_lease`: the worker
 * that it leaves; 0: none. */
[[nodiscard]] int selector_choose_move(struct node *node,
                                       const struct sandbox *sandbox,
                                       uint64_t excluded_lease,
                                       struct placement_view *ret_view);

/* Overrides the last selection with this worker. Returns false, and changes
 * nothing, if the worker is not eligible. */
[[nodiscard]] bool selector_prefer(struct node *node,
                                   const struct worker *worker);

/* Returns whether a worker may get a sandbox that moves, and makes it the
 * choice of the last selection. */
[[nodiscard]] bool selector_takes_move(struct node *node,
                                       const struct sandbox *sandbox,
                                       const struct worker *worker);

/* As above, but a sandbox without constraints may use any worker. */
[[nodiscard]] bool selector_allows_move(struct node *node,
                                        const struct sandbox *sandbox,
                                        const struct worker *worker);

/* Copies the metrics of a worker, for a sandbox that any worker may run. */
void selector_describe(struct node *node, struct worker *worker,
                       struct placement_candidate *ret_candidate);

extern const struct handler selector_handlers[];

/* Sets the verdicts of the last selection, and returns its rows. */
const struct placement_candidate *selector_explain(struct node *node);

/* Returns whether this is the sandbox's first failure on that worker. */
bool backoffs_note_failure(struct sandbox_local *local,
                           const struct worker *worker);
void backoffs_begin(const struct node *node, struct sandbox_local *local,
                    uint64_t ms);
/* Returns a worker on which it hasn't failed yet, or NULL. `lease`: only that
 * worker; 0: any. */
struct worker *backoffs_untried(const struct node *node,
                                const struct sandbox_local *local,
                                uint64_t lease);

void wakeups_turn(struct node *node); /* leader only */

void probation_turn(struct node *node);
/* Returns whether a sandbox is left to probation_turn() or trials_turn(). */
bool probation_holds(const struct node *node, const struct sandbox *sandbox);
/* Returns the worker for a sandbox, usually `chosen`, the result of the last
 * selection. NULL: the sandbox has to wait. */
struct worker *probation_choose(struct node *node,
                                const struct sandbox *sandbox,
                                struct worker *chosen);

void trials_turn(struct node *node); /* leader only */
/* Ranks what the cluster would lose with a worker's node; 0: no vote. */
uint32_t trials_risk_of(const struct node *node, const struct worker *worker);

void scheduler_tick(struct node *node);
/* Proposes a worker for a sandbox. ERR_NO_CAPACITY, ERR_NOT_LEADER. */
[[nodiscard]] int scheduler_place(struct node *node,
                                  struct sandbox_local *local);
/* Proposes to PLACE or RELOCATE a sandbox, and reserves room until that is
 * applied. */
[[nodiscard]] int scheduler_propose(struct node *node, struct sandbox *sandbox,
                                    struct worker *worker,
                                    enum command_type type);
/* Returns whether such a proposal is pending. */
bool scheduler_is_proposed(const struct node *node,
                           const struct sandbox_local *local);
/* Returns how many sandboxes are about to leave a worker, or proposed to. */
uint32_t scheduler_leaving(const struct node *node,
                           const struct worker *worker);
/* Chooses the next worker of a sandbox that has none. */
[[nodiscard]] int scheduler_choose(struct node *node,
                                   const struct sandbox *sandbox,
                                   const struct sandbox_local *local,
                                   struct placement_view *ret_view);
/* Called when a sandbox may have been placed or removed. */
void scheduler_left(struct node *node, const struct sandbox *sandbox);
void scheduler_start_failed(const struct node *node,
                            const struct command_event *event);
/* Called when the owner gave a sandbox back, or a user asks to try it again. */
void scheduler_returned(struct node *node, const struct command_event *event);
/* Called after a change: a new specification may need other code. */
void scheduler_changed(struct sandbox *sandbox);

/* Returns a sandbox's worker in the source cluster, or NULL if that worker
 * doesn't accept sandboxes. `*ret_is_awaited`: it has not attached yet, and is
 * worth waiting for. */
struct worker *arrivals_worker(const struct node *node,
                               const struct sandbox *sandbox,
                               bool *ret_is_awaited);

void arrivals_event(struct node *node, const struct command_event *event);
/* Returns whether restarts should wait for further workers, after an outage. */
bool arrivals_are_awaited(const struct node *node);

/* Notes that the last owner refused to start a sandbox. False: it gave it back
 * for another reason. */
bool full_workers_note(struct node *node, struct sandbox_local *local,
                       struct worker *worker);

/* Returns the Unix time by which drains and pauses end. */
uint64_t controller_wall_s(const struct node *node);

/* Returns whether any worker is being drained. */
bool drains_are_under_way(const struct node *node);
void drains_turn(struct node *node); /* leader only */
/* Called when a move failed because the worker could not save the state. */
void drains_stayed(const struct node *node, struct sandbox *sandbox);

enum drained_status { DRAINED_RUNNING, DRAINED_STARTING, DRAINED_FAILING };

void drained_open(struct node *node);
void drained_close(struct node *node);
void drained_event(struct node *node, const struct command_event *event);
/* Returns what has become of the sandboxes that have left a worker. A start
 * counts as failing after `wait_ms`, or after several attempts. */
enum drained_status drained_status(const struct node *node, struct bytes worker,
                                   uint64_t wait_ms);
/* Appends [{Id, Reason | undefined}] for those of them that don't run. */
void drained_put(const struct node *node, struct bytes worker, uint32_t max,
                 struct buf *result);

void rebalancer_turn(struct node *node); /* leader only */
void rebalancer_event(struct node *node, const struct command_event *event);
/* Resets everything after losing the leadership or installing a snapshot. */
void rebalancer_reset(struct node *node);
extern const struct handler rebalancer_handlers[];
/* Returns whether only measured load calls for a run now. */
bool rebalancer_leaves_run_to_shedder(struct node *node);

/* Remembers which sandboxes decline automatic moves. */
void rebalancer_note_veto(const struct node *node,
                          const struct command_event *event);
struct planner_sandbox rebalancer_describe(const struct node *node,
                                           struct sandbox *sandbox,
                                           bool is_asked);
/* Offers at most `max` sandboxes of a worker to a planner, and returns their
 * number. `is_asked`: including those that are not rebalanced automatically. */
uint32_t rebalancer_offer(const struct node *node, struct planner *planner,
                          const struct worker *worker, bool is_asked,
                          uint32_t max);

/* Returns whether it is known which servers have tasks now. If not, the workers
 * are asked. */
bool rebalancer_knows_tasks(struct node *node);

/* As selector_allows_move(), but keeps a sandbox away from code under which the
 * states of its module fail. Workers report these together with their tasks. */
[[nodiscard]] bool rebalancer_allows_move(struct node *node,
                                          const struct sandbox *sandbox,
                                          const struct worker *to);

/* The rows of a move are in the order of the registry's workers. */
typedef void shedder_move_cb(struct node *node, const struct planner_move *move,
                             const struct worker *to);
/* Chooses at most `max` moves, and returns their number. `chosen` may be NULL.
 */
size_t shedder_choose(struct node *node, bool is_requested, size_t max,
                      shedder_move_cb *chosen);
/* Returns whether a requested round has a move that wasn't recently vetoed. */
bool shedder_can_help(struct node *node);
/* Begins a round, and returns whether it has moves. */
bool shedder_begin(struct node *node, bool is_requested);
/* Returns whether moves are under way. Unless `may_begin`, drops the others. */
bool shedder_turn(struct node *node, bool may_begin);
/* Returns whether the loads have yet to show the effect of the last round. */
bool shedder_is_settling(const struct node *node);
void shedder_reset(struct node *node);

void dry_run_turn(struct node *node); /* leader only */
void dry_run_reset(struct node *node);
extern const struct handler dry_run_handlers[];

void plans_turn(struct node *node); /* leader only */
/* Forwards the waiting calls to the new leader. */
void plans_leave(struct node *node);
/* Returns for how long rebalancing is paused; 0: no pause. */
uint64_t plans_paused_s(const struct node *node);
extern const struct handler plans_handlers[];

/* Keeps the last selection, by which this sandbox got its worker. */
void decisions_add(struct node *node, struct bytes id);
void decisions_close(struct node *node);
extern const struct handler decisions_handlers[];

extern const struct handler standing_handlers[];
void standing_tick(struct node *node);

void restart_limit_init(struct node *node);
void restart_limit_event(struct node *node, const struct command_event *event);
void restart_limit_leave_all(struct node *node); /* frees no local record */
/* Returns how many sandboxes that ran before may be placed now. */
[[nodiscard]] uint32_t restart_limit_budget(struct node *node);

extern const struct metric scheduling_metrics[];

/* Returns whether a sandbox that stops now would wait for the database. */
static inline bool scheduler_lacks_store(const struct node *node,
                                         const struct sandbox *sandbox)
{
    return !node->has_database &&
           database_is_among(sandbox->replicas, sandbox->replica_count);
}

#endif
