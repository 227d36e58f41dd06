/* SPDX-License-Identifier: Apache-2.0
 * Decides which workers are unreachable: those to which more than half of the
 * other workers can't connect. If that holds for half of all workers or more,
 * no side is the better one, and nobody counts as unreachable. Pure. */
#ifndef QUORATE_PLACEMENT_REACHABILITY_H
#define QUORATE_PLACEMENT_REACHABILITY_H

#include <stddef.h>
#include <stdint.h>

enum { REACHABILITY_PEERS_MAX = 64 }; /* in one report */

/* The peers to which a worker can't connect, each once. */
struct reachability_report {
    uint64_t peers[REACHABILITY_PEERS_MAX];
    uint32_t count;
};

struct reachability_worker {
    uint64_t id;
    const struct reachability_report *report; /* borrowed */
    void *user_data;
    /* results */
    uint32_t reported_by;
    bool is_unreachable;
};

/* Sorts the workers that have a lease, and sets their results. */
void reachability_judge(struct reachability_worker *workers, size_t count);

#endif
