/* SPDX-License-Identifier: Apache-2.0
 * Chooses the moves that spread sandboxes evenly over the workers.
 *
 * A plan has two passes. In the first, a worker's load is the declared CPU plus
 * the declared memory of its sandboxes, both in percent. In the second, it is
 * their number, and only sandboxes without resources move. The planner acts
 * after a worker has joined, or when two loads are too far apart. Each move
 * must lower the greater load of its two workers, so large sandboxes can make
 * an even load impossible. Measured load only excludes targets here (heat.h);
 * shedding.h moves sandboxes because of it.
 *
 * The caller may spread a plan over many turns of its loop. The planner names a
 * worker, and the caller offers that worker's sandboxes:
 *
 *   planner_begin()
 *   while (planner_source(&worker))
 *       planner_offer() each sandbox of that worker
 *       planner_choose()          -> moves, which are under way from now on
 *       reserve each one at its target
 *   planner_ended() after each move, even if it failed
 *
 * While a sandbox moves, the table has it at both workers: committed at its
 * source, reserved at its target. */
#ifndef QUORATE_PLACEMENT_PLANNER_H
#define QUORATE_PLACEMENT_PLANNER_H

#include "placement/workers.h"

enum {
    PLANNER_OUT_MAX = 4,      /* moves under way from a worker */
    PLANNER_IN_MAX = 8,       /* and to one */
    PLANNER_THRESHOLD = 40,   /* points of difference that are left alone */
    PLANNER_GAIN = 5,         /* least improvement by a large sandbox, points */
    PLANNER_PAUSE_MS = 60000, /* of a sandbox after a move */
    /* After a worker has joined, the others give until they are at most this
     * much above the mean, in percent. */
    PLANNER_ABOVE_MEAN = 8,
    PLANNER_OFFERS_MAX = 16384, /* of a worker; later ones are not looked at */
};

struct planner_sandbox {
    uint64_t id;       /* the caller's own number */
    uint32_t cpu;      /* thousandths of a core */
    uint32_t memory;   /* MiB */
    uint64_t moved_ms; /* end of its last move; 0: never */
    bool has_tasks;    /* moves only if no other sandbox can */
    bool is_pinned;
    bool is_forbidden; /* somebody refused to let it move */
    bool is_moving;
    bool has_stayed; /* it has recently declined a move */
};

enum planner_reason {
    PLANNER_FOR_RESOURCES,
    PLANNER_FOR_COUNT,
    PLANNER_FOR_CPU, /* this and the following: shedding.h */
    PLANNER_FOR_MEMORY,
    PLANNER_FOR_HOT_WORKER,
};

struct planner_move {
    uint64_t sandbox;
    size_t from; /* rows of the table */
    size_t to;
    uint32_t cpu;
    uint32_t memory;
    enum planner_reason reason;
};

/* Updates the rows of both workers as if a move had ended. */
void planner_apply(const struct planner_move *move,
                   struct placement_candidate *from,
                   struct placement_candidate *to);

bool planner_may_move(const struct planner_sandbox *sandbox, uint64_t now_ms);

/* Returns whether a worker takes part in rebalancing. A cordoned worker keeps
 * its sandboxes, and a draining worker loses them anyway. */
bool planner_is_open(const struct placement_candidate *row);

/* Why sandboxes were not considered, in the current plan. */
struct planner_skipped {
    uint32_t pinned;
    uint32_t forbidden;
    uint32_t resting;
    uint32_t moving;
    uint32_t too_many; /* more than PLANNER_OFFERS_MAX */
};

enum planner_state {
    PLANNER_EVEN,       /* nothing to do */
    PLANNER_MOVING,     /* there are moves */
    PLANNER_IMPOSSIBLE, /* the load is uneven, but no move makes it better */
};

/* Returns whether a sandbox may run on a worker: labels, groups, and so on.
 * The planner checks the capacity itself. */
typedef bool planner_allows_cb(void *arg, uint64_t sandbox, size_t to);

/* Initialize it with zeros. */
struct planner {
    struct planner_worker *workers; /* owned; for each row */
    size_t worker_count;
    struct planner_offered *offers; /* owned; of the current source */
    size_t offer_count;
    size_t offer_capacity;
    bool has_joined;      /* a new worker still lacks its share */
    bool omits_stayed;    /* set by the caller: see `has_stayed` */
    bool is_by_number;    /* loads are counts, not resources */
    bool is_second_pass;  /* by number, after a pass by resources */
    uint32_t number_load; /* of one sandbox then */
    uint32_t mean;        /* load */
    size_t source;
    uint64_t now_ms;
    uint32_t under_way; /* moves */
    uint32_t chosen;    /* moves of the current plan */
    bool was_uneven;    /* the current plan had a source */
    struct planner_skipped skipped;
};

void planner_close(struct planner *planner);

/* Announces a new or returning worker, which then gets sandboxes even if the
 * difference is small. A new leader calls this too, because the last leader may
 * not have finished. */
void planner_joined(struct planner *planner);

/* Begins a plan. The rows of the table must keep their numbers until its end,
 * and as long as moves are under way. ERR_NOMEM. */
[[nodiscard]] int planner_begin(struct planner *planner,
                                const struct placement_workers *workers,
                                uint64_t now_ms);

/* Returns the worker whose sandboxes are to be offered next. False: the plan is
 * complete. */
bool planner_source(struct planner *planner,
                    const struct placement_workers *workers,
                    size_t *ret_worker);

/* Offers a sandbox of the source. It is skipped if memory runs out. */
void planner_offer(struct planner *planner,
                   const struct planner_sandbox *sandbox);

/* Chooses among the offers, and returns how many moves there are, at most
 * PLANNER_OUT_MAX. `allows` may be NULL. */
size_t planner_choose(struct planner *planner,
                      const struct placement_workers *workers,
                      planner_allows_cb *allows, void *arg,
                      struct planner_move *ret_moves);

/* A move has ended, in whatever way. */
void planner_ended(struct planner *planner, const struct planner_move *move);

/* Computes the loads from the table again, as planner_begin() does: by
 * resources, or by number if no sandbox declares any. */
void planner_weigh(struct planner *planner,
                   const struct placement_workers *workers);

/* Returns the load of a worker after all moves, in thousandths of a point. */
uint64_t planner_load(const struct planner *planner, size_t worker);

/* Returns the load above which workers give sandboxes after one has joined. */
uint64_t planner_join_limit(const struct planner *planner);

/* The result of the last complete plan. */
enum planner_state planner_state(const struct planner *planner);

#endif
