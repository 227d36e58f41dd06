/* SPDX-License-Identifier: Apache-2.0
 * Starts the machine, lowers its priority, and kills it. */
#ifndef QUORATE_KEEPER_LAUNCH_H
#define QUORATE_KEEPER_LAUNCH_H

#include "keeper/cgroup.h"
#include "keeper/plan.h"

#include <sys/types.h>

struct launch {
    struct cgroups groups;
    int landlock_abi;
    pid_t child; /* leads the process group of the machine; 0: none */
    int exits;   /* readable once the child has exited */
    int output;  /* what the machine prints */
    int setup;   /* see DESCRIPTOR_SETUP */
};

/* Waits for the worker's two connections, and starts the machine with them.
 * False after a report; launch_end() is needed in any case. */
bool launch_begin(struct launch *launch, const struct plan *plan);

/* Reads `setup`. Returns the listener of the filter, or -1 at its end, and
 * after it has reported a failure. */
int launch_receive(const struct launch *launch);

/* Gives all threads of the machine the lowest priority. False: see errno. */
bool launch_lower_threads(pid_t machine);

/* The same for its session, if the kernel schedules by sessions. False: try
 * again later, since a host accepts ten such changes a second. */
bool launch_lower_session(pid_t machine);

/* Kills all processes of the machine, and waits for them. Returns the status
 * of the child, as a shell does. */
int launch_end(struct launch *launch);

#endif
