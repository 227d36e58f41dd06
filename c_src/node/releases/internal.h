/* SPDX-License-Identifier: Apache-2.0
 * Private to node/releases/. All state here is the leader's. */
#ifndef QUORATE_NODE_RELEASES_INTERNAL_H
#define QUORATE_NODE_RELEASES_INTERNAL_H

#include "node/calls/requests.h"
#include "node/eviction/eviction.h"
#include "node/releases/releases.h"
#include "node/releases/verdict.h"
#include "registry/id_buf.h"
#include "registry/releases.h"

/* --- census.c ------------------------------------------------------------- */

/* The sandboxes of an application, under a share. */
struct census {
    uint64_t total;
    uint64_t chosen;
    uint64_t running;     /* chosen, and running on the new release */
    uint64_t left;        /* chosen, and still on the old release */
    uint64_t waiting;     /* chosen, and slow to start, or failing to */
    uint64_t sleeping;    /* chosen */
    uint64_t unsaved;     /* chosen; a move loses what they have in memory */
    uint64_t in_database; /* chosen, with their state in PostgreSQL */
    uint64_t old;         /* awake on the old release */
    uint64_t old_waiting; /* not chosen, and failing to start */
    bool is_estimated;    /* how many evicted sandboxes are chosen */
};

/* What is counted. A start is slow if it began up to `placed_order`, or has
 * waited for a worker since `unplaced_order`; see sandbox->list_order. */
struct census_subject {
    const struct deployment *deployment;
    uint64_t placed_order;
    uint64_t unplaced_order;
};

bool census_is_of(const struct deployment *deployment,
                  const struct sandbox *sandbox);

void census_count(const struct census_subject *subject,
                  const struct sandbox *sandbox, struct census *census);

/* Adds the evicted sandboxes of the application by their number, except those
 * that were counted already. */
void census_add_evicted(const struct registry *registry,
                        const struct deployment *deployment, uint64_t counted,
                        struct census *census);
void census_event(struct node *node, const struct command_event *event);

/* Counts some more sandboxes for all rollouts, and settles those of ended
 * deployments. */
void census_turn(struct node *node);

/* --- tallies.c ------------------------------------------------------------ */

struct tally;

typedef void tally_cb(struct node *node, struct request *request,
                      const struct tally *tally);

/* The census for a call. */
struct tally {
    struct list link;
    uint64_t request_number;
    struct deployment deployment; /* at the beginning */
    struct census census;
    struct buf ids; /* the first `limit` chosen ids: a list without its end */
    uint32_t limit;
    tally_cb *done;
    bool is_scanning;
    bool has_stopped_scanning;
    uint64_t scanned;    /* evicted sandboxes */
    uint64_t evicted;    /* of these: of the application */
    struct id_buf after; /* the last id that was counted */
};

/* Calls `done`, at once or in a later turn, unless the request has ended. */
void tallies_begin(struct node *node, struct request *request,
                   const struct deployment *deployment, uint32_t limit,
                   tally_cb *done);
/* Returns whether so few sandboxes are evicted that a tally reads them all. */
bool tallies_are_exact(const struct node *node);
void tallies_turn(struct node *node);
void tallies_close(struct node *node);

/* --- evidence.c ----------------------------------------------------------- */

enum failure_kind {
    FAILURE_STARTS,
    FAILURE_CRASHES,
    FAILURE_CALLS,
    FAILURE_CHECKPOINTS,
    FAILURE_EXITS,
    FAILURE_RESTARTS, /* of children, by a sandbox's own supervisors */
    FAILURE_KINDS
};

enum side { SIDE_NEW, SIDE_OLD, SIDES };

/* The answers of the workers to one survey. */
struct evidence {
    uint64_t failed[FAILURE_KINDS][SIDES]; /* sandboxes */
    uint64_t crash_loops[SIDES];           /* sandboxes with repeated crashes */
    bool raises_vsn; /* the old release can't start the trees of the new one */
    uint64_t writes; /* under the deployment */
    struct rate restarts[SIDES];   /* of children */
    struct rate usual_restarts;    /* since the old workers started */
    uint32_t workers[SIDES];       /* that have answered */
    uint32_t failed_checks[SIDES]; /* of these */
    uint32_t silent;               /* workers of the new release */
    char check[64];                /* why a new worker's has failed */
};

/* A survey outlives its rollout, so it has only the number. */
struct poll {
    uint64_t number; /* of the deployment; 0: none is under way */
    uint32_t overruled;
    struct evidence evidence;
};

struct rollout;

/* Returns the key of a kind in answers, such as "failed_starts". */
const char *failure_name(enum failure_kind kind);
void evidence_turn(struct node *node, struct rollout *rollout);

/* --- moves.c -------------------------------------------------------------- */

/* A move counts until the sandbox runs again. */
struct move_slot {
    uint64_t until_ms;
    struct id_buf id;
};

struct moves {
    size_t position; /* in the table of sandboxes */
    uint64_t due_ms;
    bool has_moved;    /* in this pass */
    bool takes_pinned; /* the last pass has found nothing else */
    uint32_t count;
    struct move_slot slots[RELEASE_PARALLEL_MAX];
};

void moves_turn(struct node *node, struct rollout *rollout,
                const struct deployment *deployment);

/* --- controller.c --------------------------------------------------------- */

#define ROLLOUT_NO_WORKER "no_worker: no worker has the new release"

/* A stage begins with the start of a deployment, and with each step. */
struct stage {
    uint64_t changed_ms; /* this and the next two identify it */
    uint32_t share;
    bool is_paused;
    bool has_census;
    bool is_counting; /* the pass under way has begun in this stage */
    bool is_healthy;
    uint64_t placed_order; /* when none was left; 0: not yet */
    uint64_t least;        /* left or waiting */
    uint64_t progress_ms;
    uint64_t good_ms;     /* since when nothing is wrong; 0: something is */
    uint64_t waiting_ms;  /* since when too many wait; 0: they don't */
    uint64_t orphan_ms;   /* since when only old workers are there; or 0 */
    uint64_t restarts_ms; /* since when children restart too often; or 0 */
    uint32_t bad_checks;  /* surveys in a row */
};

/* An active deployment. */
struct rollout {
    uint64_t number;
    uint32_t overruled; /* as in the deployment; the evidence is since then */
    struct stage stage;
    struct census census; /* the last complete one */
    struct census counting;
    uint64_t old_most; /* of all censuses */
    struct evidence evidence;
    uint64_t evidence_ms; /* when that survey began; 0: there is none */
    uint64_t survey_ms;   /* when the last survey began */
    uint64_t step_due_ms; /* no proposal before */
    uint64_t unused_ms;   /* the release had no sandbox until then, at least */
    struct moves moves;
};

struct releases_part {
    struct rollout *rollouts[RELEASE_APPS_MAX]; /* owned, or NULL */
    struct poll polls[RELEASE_APPS_MAX];
    struct list tallies; /* the first is being counted */
    uint32_t tally_count;
    struct eviction_sweep sweep; /* of reverted deployments */
    uint64_t due_ms;
    uint64_t logged_ms; /* the latest change that was logged */
    struct {
        size_t position;
        uint64_t due_ms;
        uint64_t began_ms;
        uint64_t order;        /* the last ring order, at its beginning */
        uint64_t order_before; /* the same of the previous pass */
        uint64_t revision;     /* of the releases, at its beginning */
        uint32_t clean_count;  /* passes in a row that settled nothing */
    } pass;
};

/* Returns NULL if this member doesn't lead, or the deployment isn't active. */
struct rollout *rollout_of(const struct node *node, uint64_t number);
/* Returns the reason for a step forward, which is empty or a warning. */
const char *rollout_caveat(const struct rollout *rollout);
/* The same for a rollback that keeps the states. */
const char *rollout_rollback_caveat(const struct rollout *rollout);
void rollouts_reset(struct node *node);
void rollouts_event(struct node *node, const struct command_event *event);
/* Called with a new census, or new evidence. */
void rollout_counted(struct node *node, struct rollout *rollout);
void rollout_surveyed(struct rollout *rollout, const struct evidence *evidence);

/* --- calls.c, report.c ---------------------------------------------------- */

extern const struct handler releases_handlers[];

/* Returns the census of the present stage, or NULL. */
const struct census *report_census(const struct node *node,
                                   const struct deployment *deployment);
/* Only an open deployment needs `census`. */
void report_status(const struct node *node, const struct deployment *deployment,
                   const struct census *census, struct buf *result);
/* The deployment is not in the registry. */
void report_plan(const struct node *node, const struct tally *tally,
                 struct buf *result);
void report_list(struct node *node, const struct api_request *api,
                 struct buf *result);
/* Appends the releases that workers offer of an application. */
void report_offered(const struct node *node, const char *app,
                    struct buf *result);
const char *report_status_name(const struct node *node,
                               const struct deployment *deployment);

#endif
