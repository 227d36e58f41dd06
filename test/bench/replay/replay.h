/* SPDX-License-Identifier: Apache-2.0
 * Replays a trace in virtual time: the production selector and its reservations
 * on a leader, and around them a log, links and workers of this simulation. A
 * seed determines all of it. */
#ifndef QUORATE_TEST_REPLAY_REPLAY_H
#define QUORATE_TEST_REPLAY_REPLAY_H

#include "bench/replay/trace.h"
#include "placement/placement.h"

/* How others place: on the last reports, and the worker takes all it gets. */
enum rival {
    RIVAL_NONE,   /* the production selector */
    RIVAL_BEST,   /* the best one by the last reports */
    RIVAL_RANDOM, /* any that has capacity by the last reports */
    RIVAL_HASH,   /* by the id alone */
    RIVAL_COUNT,  /* the one with the fewest sandboxes */
    RIVAL_TWO,    /* the better one of two */
};

struct replay_setup {
    enum rival rival;
    enum placement_profile profile; /* without a rival */
    uint32_t leader_kill_ms;        /* mean time between them; 0: never */
    uint32_t worker_kill_ms;        /* idem */
    uint32_t rebalance_ms;          /* time between plans; 0: none */
    uint32_t loss_permille;         /* of all messages; they are repeated */
    uint32_t slow_permille;         /* of all messages take up to two seconds */
    uint32_t other_permille; /* of a worker: what other programs use at most */
};

struct replay_result {
    uint64_t arrivals; /* counted ones */
    uint64_t placed;
    uint64_t overloads;    /* placements that no longer fit on their worker */
    uint64_t refusals;     /* by workers, and then another one was tried */
    uint64_t unplaced_big; /* had no worker, and need more than half of the
                              largest one */
    uint64_t leaders;      /* killed */
    uint64_t workers;      /* idem */
    uint64_t moves;
    uint64_t moved_again;  /* within the pause after a move */
    uint64_t fewest_moves; /* after a worker has joined, until no other one has
                              more than 110 % of the mean */
    uint64_t even_ms;      /* how long that took; 0: it did not happen */
    /* Between the workers with the most and the least load, in percent of the
     * CPUs + percent of the memory. */
    double difference_mean;
    double difference_p95;
    double calm_mean; /* without the ten seconds after each loss of a leader */
    double *differences; /* owned; one a second */
    size_t difference_count;
};

void replay_run(const struct trace *trace, const struct replay_setup *setup,
                uint64_t seed, struct replay_result *ret_result);
void replay_result_close(struct replay_result *result);

#endif
