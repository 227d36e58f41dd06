/* SPDX-License-Identifier: Apache-2.0
 * For the files that carry out faults. */
#ifndef QUORATE_TEST_SIM_CLUSTER_FAULTS_H
#define QUORATE_TEST_SIM_CLUSTER_FAULTS_H

#include "sim/cluster/world.h"

typedef void fault_fn(struct host *member, uint32_t ms);

#define DECLARE(name, weight) fault_fn name;
DATABASE_FAULT_TABLE(DECLARE)
#undef DECLARE

/* These draw from the seed of the current fault. */
uint32_t faults_choose(uint32_t bound);
/* Lets some faults outlast the timeout of a statement, or `adopt_after`. */
uint32_t faults_prolong(uint32_t ms);

bool moments_is_now(enum moment moment);
/* Returns NULL if there is no such member now. */
struct host *moments_find_target(enum target target, struct rng *rng);
void moments_count(void); /* those that a fault hits now */

void database_stall(const struct host *member, uint32_t to_ms,
                    uint32_t from_ms);

#endif
