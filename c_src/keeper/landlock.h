/* SPDX-License-Identifier: Apache-2.0
 * The files that the machine may read. Nothing is writable. */
#ifndef QUORATE_KEEPER_LANDLOCK_H
#define QUORATE_KEEPER_LANDLOCK_H

#include "keeper/plan.h"

/* Returns a ruleset, or -1 after it has reported why there is none. The rules
 * name inodes, so they also hold in the mounts of bubblewrap. */
int landlock_build(const struct plan *plan, int *ret_abi);

/* Restricts this process. False: see errno. */
bool landlock_enter(int ruleset);

#endif
