/* SPDX-License-Identifier: Apache-2.0
 * The ids that this cluster had before its recoveries. Only the member whose
 * directory was recovered knows them. */
#ifndef QUORATE_NODE_MEMBERSHIP_LINEAGE_H
#define QUORATE_NODE_MEMBERSHIP_LINEAGE_H

#include <stddef.h>
#include <stdint.h>

struct node;

/* Returns one of these ids, the newest at index 0; 0: there are no more. */
uint64_t lineage_recovered_from(const struct node *node, size_t index);

#endif
