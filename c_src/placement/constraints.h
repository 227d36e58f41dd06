/* SPDX-License-Identifier: Apache-2.0
 * What a request requires of its worker, apart from resources.
 *
 * Each rule has a set of workers: those with a label, those that run certain
 * sandboxes, or those that lack a module. The selector can thus test many
 * workers at once, without knowing what a rule means. An unknown set is empty,
 * so a rule that requires it refuses all workers. */
#ifndef QUORATE_PLACEMENT_CONSTRAINTS_H
#define QUORATE_PLACEMENT_CONSTRAINTS_H

#include "placement/workers.h"

enum {
    PLACEMENT_DOMAINS_MAX = 1024, /* numbers from 1; greater ones: unknown */
    PLACEMENT_RULES_MAX = 32,     /* for a request; later ones refuse all */
    PLACEMENT_PREFERENCE_MAX = 100000 /* milli-points, also negative */
};

enum placement_rule_kind {
    PLACEMENT_REQUIRED, /* only workers of the set */
    PLACEMENT_FORBIDDEN,
    PLACEMENT_PREFERRED, /* workers of the set get more points */
};

struct placement_rule {
    const uint64_t *workers; /* a bit for each row; borrowed; NULL: none */
    enum placement_rule_kind kind;
    enum placement_verdict refusal; /* on the workers that it refuses */
    int32_t preference; /* PREFERRED: thousandths of a point; < 0: avoid */
};

/* Where the sandboxes of a group run, without the one to be placed. */
struct placement_member {
    uint32_t worker; /* row */
    uint32_t count;
};

struct placement_group {
    const struct placement_member *members; /* borrowed; a worker once */
    size_t member_count;
    uint32_t worker_max; /* sandboxes of the group on a worker; 0: any */
    uint32_t skew_max;   /* between the failure domains with the most and the
                            fewest of them; 0: any */
    uint32_t unavailable_max; /* lost with one failure domain; 0: any. A worker
                                 without a domain is one of its own. */
};

/* Sets `eligible` in each block to the workers that meet the constraints,
 * regardless of resources. With `is_explained`, each row also gets its verdict,
 * which is PLACEMENT_FITS for an eligible worker. */
void placement_constrain(struct placement_workers *workers,
                         const struct placement_request *request,
                         bool takes_suspects, bool is_explained);

/* Returns what a rule gives each worker of its set, x PLACEMENT_WEIGHTS. */
int32_t placement_rule_points(const struct placement_rule *rule);

/* Returns the points of all preferences for a worker, x PLACEMENT_WEIGHTS. */
int32_t placement_preference(const struct placement_request *request,
                             size_t index);

#endif
