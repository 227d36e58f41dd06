/* SPDX-License-Identifier: Apache-2.0
 * The choice of placement_choose() written once more, as a plain search through
 * an array. The tests compare both. */
#ifndef QUORATE_TEST_UNIT_PLACEMENT_SELECT_H
#define QUORATE_TEST_UNIT_PLACEMENT_SELECT_H

#include "placement/placement.h"

/* Without rules and groups. Sets verdict and score of every candidate: 0, or
 * ERR_NO_CAPACITY. */
[[nodiscard]] int placement_select(struct placement_candidate *candidates,
                                   size_t count,
                                   const struct placement_request *request,
                                   struct rng *rng, size_t *ret_index);

#endif
