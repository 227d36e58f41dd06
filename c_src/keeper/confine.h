/* SPDX-License-Identifier: Apache-2.0
 * The steps from the keeper's fork to the program of the machine. A step that
 * fails sends its name to the keeper, and ends the process. */
#ifndef QUORATE_KEEPER_CONFINE_H
#define QUORATE_KEEPER_CONFINE_H

#include "keeper/cgroup.h"
#include "keeper/plan.h"

#include <sys/types.h>

/* The descriptors of the new process, by their numbers there. */
enum descriptor {
    DESCRIPTOR_INPUT,
    DESCRIPTOR_OUTPUT,
    DESCRIPTOR_ERRORS,
    DESCRIPTOR_CHANNEL,     /* frames to and from the worker */
    DESCRIPTOR_CONNECTIONS, /* sockets from the worker */
    DESCRIPTOR_SETUP,       /* to the keeper: a failure, or the listener */
    DESCRIPTOR_RULESET,     /* of Landlock */
    DESCRIPTOR_COUNT,
};

/* The first argument with which bubblewrap runs the keeper's program. */
#define CONFINE_ARGUMENT "--confine"

/* Runs in the child of `keeper`. Continues with confine_run(), inside
 * bubblewrap if the plan has it. */
_Noreturn void confine_begin(const struct plan *plan,
                             const struct cgroups *groups,
                             const int descriptors[DESCRIPTOR_COUNT],
                             pid_t keeper);

/* Drops all rights, and runs the command. */
_Noreturn void confine_run(const struct plan *plan);

#endif
