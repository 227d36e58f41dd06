/* SPDX-License-Identifier: Apache-2.0
 * A control group for the machine, below each delegated directory: one in
 * version 2, or one for each controller in version 1. */
#ifndef QUORATE_KEEPER_CGROUP_H
#define QUORATE_KEEPER_CGROUP_H

#include "keeper/plan.h"

#include <limits.h>

enum { CGROUP_MEMORY = 1, CGROUP_CPU = 2 };

struct cgroups {
    char paths[PLAN_CGROUPS_MAX][PATH_MAX];
    size_t count;
    unsigned limits; /* CGROUP_..., the controllers that were found */
};

/* False after a report; cgroups_remove() is needed in any case. */
bool cgroups_create(struct cgroups *groups, const struct plan *plan);

/* Moves this process into the groups. False: see errno. */
bool cgroups_enter(const struct cgroups *groups);

void cgroups_remove(struct cgroups *groups);

#endif
