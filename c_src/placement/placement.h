/* SPDX-License-Identifier: Apache-2.0
 * Chooses a worker for a sandbox: filters the workers, scores those that are
 * left, and takes the best one, with a seeded random choice among near ties.
 * Scores are integers, so that every member and every replay get the same
 * result.
 *
 *   workers.h      the table of workers that is searched
 *   load.h         what workers measure
 *   cpu_history.h  how much of a CPU reading counts
 *   constraints.h  labels, affinity, groups and failure domains
 *   places.h       which workers have a label, or sandboxes of a group
 *   explain.h      the verdict and the terms of the score for each worker
 *   balance.h      whether another worker may take the place of the best
 *   record.h       a decision as bytes, from which it can be computed again
 *   planner.h      which sandboxes to move for an even spread
 *   heat.h         which workers are hot
 *   shedding.h     which sandboxes leave a hot worker
 *
 * The default profile is `spread`. Its score is what is free, in percent:
 * 0.4 CPUs + 0.4 memory + 0.2 (100 - sandboxes), none of them below 0.
 * For a sandbox without resources, those beyond 100 count as well, among the
 * workers within 20 points of the best. */
#ifndef QUORATE_PLACEMENT_PLACEMENT_H
#define QUORATE_PLACEMENT_PLACEMENT_H

#include "base/bytes.h"
#include "base/rng.h"

#include <stddef.h>
#include <stdint.h>

enum { PLACEMENT_CUSTOM_MAX = 4 }; /* custom resources */

/* A sandbox that declares so many thousandths of a core needs them now, so it
 * is placed by the latest CPU reading. A few of them outweigh any reading. */
enum { PLACEMENT_HEAVY_CPU = 500 };

/* The first reason counts: the state of the worker, then the rules of the
 * request in their order, its group, and at last resources. */
enum placement_verdict {
    PLACEMENT_CHOSEN,
    PLACEMENT_FITS,      /* fits, but another one is better */
    PLACEMENT_NOT_READY, /* no valid lease, or not attached */
    PLACEMENT_NO_CPU,
    PLACEMENT_NO_MEMORY,
    PLACEMENT_NO_SLOT,
    PLACEMENT_EXCLUDED,    /* excluded by the caller */
    PLACEMENT_NO_RESOURCE, /* not enough of a custom resource, or unknown */
    PLACEMENT_DOWN,
    PLACEMENT_CORDONED,
    PLACEMENT_DRAINING,
    PLACEMENT_NO_CODE,
    PLACEMENT_LABEL,    /* lacks a required label, or has a forbidden one */
    PLACEMENT_AFFINITY, /* not beside those that it must be with */
    PLACEMENT_ANTI_AFFINITY, /* beside those that it must not be with */
    PLACEMENT_GROUP_FULL,    /* has as many of the group as it may have */
    PLACEMENT_NO_DOMAIN,     /* its failure domain is not known */
    PLACEMENT_SKEW,          /* its failure domain has too many of the group */
    PLACEMENT_UNAVAILABLE,   /* too many would be lost with its domain */
    PLACEMENT_BUSY, /* fits, but its measured load leaves no capacity: only if
                       no other one fits. With `spread` the score says so. */
    PLACEMENT_REFUSED, /* has just refused to start a sandbox */
    PLACEMENT_RELEASE, /* lacks the release that the sandbox needs */
    PLACEMENT_VERDICTS /* count */
};

/* Returns the name of a verdict's atom, e.g. "no_memory". */
const char *placement_verdict_name(enum placement_verdict verdict);

enum placement_profile {
    PLACEMENT_SPREAD,
    PLACEMENT_PACK,
    PLACEMENT_RANDOM,
    PLACEMENT_BALANCED,
    PLACEMENT_PROFILES /* count */
};

/* What a worker that is ready may have against it. */
enum placement_condition {
    PLACEMENT_NORMAL,
    PLACEMENT_IS_SUSPECT, /* stale or unreachable: a last resort */
    PLACEMENT_IS_CORDONED,
    PLACEMENT_IS_DRAINING,
    PLACEMENT_IS_DOWN,
};

struct placement_candidate {
    uint32_t cpu_capacity;    /* thousandths of a core; 0: unlimited */
    uint32_t memory_capacity; /* MiB; 0: unlimited */
    uint32_t cpu_committed;   /* including reservations for unfinished claims */
    uint32_t memory_committed;
    uint32_t sandboxes;           /* including unfinished claims */
    uint32_t sandboxes_max;       /* 0: unlimited */
    uint16_t cpu_load_permille;   /* measured */
    int16_t cpu_passing_permille; /* the latest reading, less that load */
    uint16_t memory_load_permille;
    uint16_t domain; /* number of its failure domain; 0: unknown */
    bool is_ready;
    bool is_excluded;
    bool has_shed; /* it gave sandboxes away while it was hot (heat.h) */
    enum placement_condition condition;
    uint32_t age_ms;                            /* of its last report */
    uint32_t custom_free[PLACEMENT_CUSTOM_MAX]; /* 0: none, or unknown */
    /* results */
    enum placement_verdict verdict;
    uint32_t score_milli; /* score x 1000, 0..100000 without preferences */
};

struct placement_request {
    uint32_t cpu;    /* thousandths of a core */
    uint32_t memory; /* MiB */
    enum placement_profile profile;
    uint32_t custom[PLACEMENT_CUSTOM_MAX];
    const struct placement_rule *rules; /* borrowed */
    size_t rule_count;
    const struct placement_group *group; /* borrowed; NULL: none */
};

struct placement_workers;

/* Returns in `ret_index` the worker for a request: 0, ERR_NO_CAPACITY, or
 * ERR_NOMEM. Uses `rng` only if there is one. */
[[nodiscard]] int placement_choose(struct placement_workers *workers,
                                   const struct placement_request *request,
                                   struct rng *rng, size_t *ret_index);

/* Chooses `count` of the members as replicas for a sandbox, by rendezvous
 * hashing (Thaler and Ravishankar 1998) of (id, member). Fills `ret_chosen`. */
void placement_replicas(const uint8_t *id, size_t id_size,
                        const uint64_t *members, size_t member_count,
                        size_t count, uint64_t *ret_chosen);

/* Returns the weight of a name for this id, by the same hashing. All who see
 * the same names choose the one with the greatest weight. */
uint64_t placement_weight(struct bytes id, struct bytes name);

#endif
