/* SPDX-License-Identifier: Apache-2.0
 * A member's own local records on sandboxes and workers, which are not
 * replicated. The `user_data` of the registry's records points to them. */
#ifndef QUORATE_NODE_SHARED_LOCALS_H
#define QUORATE_NODE_SHARED_LOCALS_H

#include "base/bytes.h"
#include "base/list.h"
#include "node/shared/missing_code.h"
#include "placement/closeness.h"
#include "placement/cpu_history.h"
#include "placement/heat.h"
#include "placement/load.h"
#include "placement/reachability.h"
#include "registry/registry.h"

#include <stdint.h>

struct node;
struct readoption;

/* The list of the restart limit that a sandbox is in. */
enum restart_ring { RESTART_FRESH, RESTART_MOVED, RESTART_WAITED };

struct sandbox_local {
    struct sandbox *sandbox; /* the sandbox of this local record */
    struct list waiters;     /* struct request, by queue */
    struct list order_link;  /* in the list of unanswered orders */
    uint64_t order_due_ms;   /* time to repeat the order */
    uint64_t start_again_ms; /* a start with a big state: not repeated before */
    uint64_t sealing_epoch;  /* its state is being recovered; 0: no */
    uint64_t seen_in;        /* last reconciliation that had it; 0: none */
    uint64_t confirm_epoch;  /* epoch that the agent is asked about; 0: none */
    uint64_t prior_epoch; /* available sandboxes: epoch before the last claim;
                             0: none or unknown */
    struct readoption *readoption; /* NULL: none in progress */
    uint64_t placing_epoch;        /* leader: epoch of a proposed PLACE */
    uint64_t placing_term;         /* term of that proposal */
    uint64_t place_after_ms;       /* leader: delay after a failed start */
    uint64_t move_after_ms; /* leader: no move from a drained worker before */
    uint64_t balanced_ms;   /* leader: end of its last move for rebalancing */
    uint64_t shed_ms;       /* leader: when it left a hot worker; 0: never */
    uint64_t stayed_ms;     /* when it last declined an automatic move; or 0 */
    uint64_t offered_in;    /* leader: the shedder's last choice that saw it */
    uint64_t tasks_ms;      /* leader: when it last had tasks; 0: never */
    uint64_t failed_lease;  /* lease of the failed start; 0: none */
    uint32_t return_count;  /* leader: times it was given back */
    uint32_t refusal_count; /* leader: workers in a row that were full */
    struct missing_code_leases refused; /* leader: workers without its code */
    struct missing_code_leases tried;   /* see node/scheduling/backoffs.c */
    uint64_t hopeful_lease; /* of the worker that ended its backoff; or 0 */
    struct list pace_link;  /* in a list of the restart limit */
    uint64_t paced_ms;      /* time when it entered that list */
    enum restart_ring restart_ring; /* that list */
    bool is_waking;                 /* from its wake-up until it runs */
    bool is_start_outdated; /* it was changed after its start was ordered */
    bool has_bounced;       /* it failed to start where it was rebalanced to */
    bool is_sent_away;      /* its latest move was automatic */
    bool is_shed;           /* that move counts in its worker's `shed_count` */
    uint32_t seal_timeouts; /* recoveries in a row that took too long */
    /* The load of the hot worker that it is leaving; otherwise zeros. */
    struct heat_percents hot_load;
};

/* Returns the local record, and creates it if needed. NULL: no memory. */
struct sandbox_local *sandbox_local(struct sandbox *sandbox);

/* Frees it, if there is one. It must be in no list that is still used. */
void sandbox_local_free(struct sandbox *sandbox);

/* Frees the local records of all sandboxes, and ignores requests that wait for
 * them. */
void sandbox_locals_free(struct node *node);

struct worker_local {
    struct bytes name;         /* owned */
    uint64_t renewed_ms;       /* time when a renewal was last applied */
    uint64_t lost_ms;          /* when its last lease was lost; 0: it was not */
    uint64_t lost_lease;       /* that lease */
    uint64_t exited_lease;     /* the last whose process was seen to exit */
    uint64_t expire_index;     /* a proposed EXPIRE for this renewal */
    struct resources reserved; /* by proposed claims, not yet applied */
    uint32_t reserved_count;
    struct cpu_history cpu_history;
    uint64_t cpu_lease; /* whose readings that has */
    struct load load;
    uint64_t load_ms;    /* time of its report, or since when one is expected */
    uint64_t refused_ms; /* last warning that another node of this name was
                            refused; 0: none */
    uint64_t refused_last_ms; /* last refusal */
    struct missing_code missing;
    /* Leader: modules whose saved states fail under this worker's code. */
    struct missing_code failing;
    uint64_t failing_lease;
    uint64_t code; /* leader: identifies its code under `code_lease` */
    uint64_t code_lease;
    uint64_t code_asked_lease;
    uint64_t code_asked_ms;
    uint64_t code_offer_ms; /* the latest time to end backoffs; 0: done */
    uint32_t suspects;      /* leader: sandboxes on probation there */
    uint32_t suspects_max;  /* leader: the smallest batch size of these */
    uint32_t row;           /* of the worker in the table of node/scheduling/ */
    uint64_t full_until_ms; /* leader: it has refused a start, and gets no other
                               one before */
    uint64_t no_memory_ms;  /* of its last refusal for lack of memory; or 0 */
    bool lacks_resources;   /* leader: for a sandbox that would fit otherwise */
    struct reachability_report unreached;
    uint64_t unreached_ms;    /* time of that report */
    uint32_t unreachable_for; /* so many workers; 0: it counts as reachable */
    size_t round_trip_count;
    struct round_trip round_trips[CLOSENESS_NODES_MAX]; /* sorted */
};

void worker_locals_init(struct node *node);
void worker_locals_close(struct node *node);

/* Returns the local record, and creates it if needed. NULL: no memory. */
struct worker_local *worker_local(struct node *node, struct worker *worker);

/* Returns whether most other workers can't connect to a worker. */
static inline bool worker_is_unreachable(const struct worker *worker)
{
    const struct worker_local *local = worker->user_data;

    return local != NULL && local->unreachable_for > 0;
}

/* Returns the age of a worker's measured load. */
uint64_t worker_load_age(const struct node *node, const struct worker *worker);

/* Returns the time since this member applied the worker's last renewal;
 * RESULTS_NEVER_HEARD: `worker` is NULL or has no lease. */
uint64_t worker_silence(const struct node *node, const struct worker *worker);

#endif
