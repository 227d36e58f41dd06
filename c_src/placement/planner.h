/* SPDX-License-Identifier: Apache-2.0
 * Finds the next sandboxes to move, so that the workers have rebalancing.
 *
 * Load is what is committed, in percent of the CPUs plus percent of the
 * memory of a worker; or the number of sandboxes, if none of them says what it
 * needs. The planner acts if the workers with the most and the least load are
 * too far apart, and after a worker has joined. Each move makes the greater
 * load of its two workers smaller. Otherwise nothing is moved, since large
 * sandboxes can make rebalancing impossible.
 *
 * A plan is made in pieces. The planner says whose sandboxes it wants to see,
 * and the caller offers them, over as many turns of its loop as it likes:
 *
 *   planner_begin()
 *   while (planner_source(&worker))
 *       planner_offer() each sandbox of that worker
 *       planner_choose()          -> moves, which are under way from now on
 *       reserve each one at its target
 *   planner_ended() after each move, also if it failed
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
};

struct planner_move {
    uint64_t sandbox;
    size_t from; /* rows of the table */
    size_t to;
    uint32_t cpu;
    uint32_t memory;
};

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
 * Room is not its business. */
typedef bool planner_allows_cb(void *arg, uint64_t sandbox, size_t to);

/* Zeros: nothing is under way. */
struct planner {
    struct planner_worker *workers; /* owned; for each row */
    size_t worker_count;
    struct planner_offered *offers; /* owned; of the current source */
    size_t offer_count;
    size_t offer_capacity;
    bool has_joined;      /* a worker, and the load is not even yet */
    bool is_by_number;    /* no sandbox has needs */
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

/* A worker is new or back: the others give it sandboxes, also if the difference
 * is small. A new leader calls it, too, if that was in the last minutes: the
 * former one may not have been done. */
void planner_joined(struct planner *planner);

/* Begins a plan. The rows of the table must keep their numbers until its end,
 * and as long as moves are under way. ERR_NOMEM. */
int planner_begin(struct planner *planner,
                  const struct placement_workers *workers,
                  uint64_t now_ms) MUST_USE;

/* Returns the worker whose sandboxes are to be offered next. False: the plan is
 * complete. */
bool planner_source(struct planner *planner,
                    const struct placement_workers *workers,
                    size_t *ret_worker);

/* Offers a sandbox of the source. Without memory it isn't considered. */
void planner_offer(struct planner *planner,
                   const struct planner_sandbox *sandbox);

/* Chooses among the offers, and returns how many moves there are, at most
 * PLANNER_OUT_MAX. `allows`: NULL: all are allowed. */
size_t planner_choose(struct planner *planner,
                      const struct placement_workers *workers,
                      planner_allows_cb *allows, void *arg,
                      struct planner_move *ret_moves);

/* A move has ended, in whatever way. */
void planner_ended(struct planner *planner, const struct planner_move *move);

/* Returns the load of a worker after all moves, in thousandths of a point. */
uint64_t planner_load(const struct planner *planner, size_t worker);

/* Returns the load above which workers give sandboxes after one has joined. */
uint64_t planner_join_limit(const struct planner *planner);

/* The result of the last complete plan. */
enum planner_state planner_state(const struct planner *planner);

#endif
