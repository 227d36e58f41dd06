/* SPDX-License-Identifier: Apache-2.0
 * Encodes a placement decision: the request, the workers as the leader saw
 * them, the state of the random generator, and the choice. Any member can later
 * repeat and explain the decision from that record.
 *
 *   version, random state, request, choice, workers
 *
 * Numbers take 7 bits per byte, lowest first. Each worker is stored as its
 * difference from the previous worker. */
#ifndef QUORATE_PLACEMENT_RECORD_H
#define QUORATE_PLACEMENT_RECORD_H

#include "base/buf.h"
#include "placement/constraints.h"

enum {
    PLACEMENT_RECORD_VERSION = 1,
    PLACEMENT_RECORD_WORKERS_MAX = 65536,
};

/* Appends the record of a decision. `rng`: as it was before placement_choose();
 * `chosen`: SIZE_MAX: none. */
void placement_record_put(struct buf *buf,
                          const struct placement_workers *workers,
                          const struct placement_request *request,
                          const struct rng *rng, size_t chosen);

struct placement_decision {
    struct placement_workers workers;
    struct placement_request request; /* points into this structure */
    struct rng rng;
    size_t chosen; /* then; SIZE_MAX: none */
    struct placement_rule rules[PLACEMENT_RULES_MAX + 1];
    struct placement_group group;
    uint64_t *sets;                   /* owned; those of the rules */
    struct placement_member *members; /* owned */
};

/* Reads a record. ERR_MALFORMED, ERR_TRUNCATED, ERR_UNSUPPORTED: of a newer
 * version; ERR_NOMEM. After an error there is nothing to close. The structure
 * must not be moved. */
[[nodiscard]] int placement_decision_open(struct placement_decision *decision,
                                          struct bytes record);
void placement_decision_close(struct placement_decision *decision);

/* Computes the choice again: SIZE_MAX: none. The rows of `workers` then have
 * verdicts and scores, and explain.h has the terms. ERR_NOMEM. */
[[nodiscard]] int placement_decision_repeat(struct placement_decision *decision,
                                            size_t *ret_chosen);

#endif
