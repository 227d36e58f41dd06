/* SPDX-License-Identifier: Apache-2.0
 * Remembers the smallest requests for which no worker had room. A sandbox that
 * needs at least as much of every resource as one of them is skipped without a
 * search. */
#ifndef QUORATE_PLACEMENT_UNSCHEDULABLE_H
#define QUORATE_PLACEMENT_UNSCHEDULABLE_H

#include <stddef.h>
#include <stdint.h>

enum { UNSCHEDULABLE_MAX = 64 };

/* Zeros: none. */
struct unschedulable {
    struct unschedulable_need {
        uint32_t cpu;           /* thousandths of a core */
        uint32_t memory;        /* MiB */
    } needs[UNSCHEDULABLE_MAX]; /* none is at least as large as another one */
    size_t count;
};

/* Returns whether the set has a need that is no larger in any resource. */
bool unschedulable_has(const struct unschedulable *unschedulable, uint32_t cpu,
                       uint32_t memory);

/* Adds a need, unless a smaller one is there, and removes all larger ones.
 * False: there are UNSCHEDULABLE_MAX already, and nothing has changed. */
bool unschedulable_add(struct unschedulable *unschedulable, uint32_t cpu,
                       uint32_t memory);

#endif
