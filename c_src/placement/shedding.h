/* SPDX-License-Identifier: Apache-2.0
 * Chooses the sandboxes that leave a hot worker (heat.h), and their targets.
 *
 * Shedding works in rounds. A round starts from the measured loads, and
 * estimates the effect of each move from the sandbox's sampled usage. The next
 * round waits for new measurements. These rules bring it to rest:
 *
 * - A worker sheds only after its heat has lasted, and by a recent sample that
 *   shows that heat. After a move, both workers wait for new measurements.
 * - It begins at HEAT_THRESHOLD but continues to HEAT_MARGIN, so that noise
 *   doesn't start it again.
 * - A move must leave the target clearly cooler than the source was, and below
 *   HEAT_CEILING. A sandbox that is too hot for any worker therefore stays.
 * - The sandboxes that could move must use a noticeable part of the worker, so
 *   the load of another program moves no idle sandbox.
 * - Workers that measure the same host gain and lose load together. */
#ifndef QUORATE_PLACEMENT_SHEDDING_H
#define QUORATE_PLACEMENT_SHEDDING_H

#include "placement/heat.h"
#include "placement/planner.h"

struct shedding_worker {
    struct placement_candidate row; /* for its capacity */
    uint32_t load[HEAT_RESOURCES];  /* thousandths of a point */
    uint64_t total[HEAT_RESOURCES]; /* the usage that makes 100 %; 0: unknown */
    uint64_t host[HEAT_RESOURCES];  /* 0: the worker has a limit of its own */
    bool is_target;
};

struct shedding_offer {
    uint64_t id;                    /* chosen by the caller */
    uint64_t usage[HEAT_RESOURCES]; /* millionths of a core, and KiB */
    uint32_t cpu;                   /* its declared resources */
    uint32_t memory;
    bool may_move;
    uint32_t weight; /* internal: its load at the source */
    size_t position; /* internal: breaks ties, since an id may be an address */
};

/* One round. The workers are updated with each chosen move. */
struct shedding {
    struct shedding_worker *workers; /* borrowed */
    size_t worker_count;
    /* By a user. A worker that is hot for another reason than its sandboxes
     * then gives up some of them too, because they suffer there. */
    bool is_requested;
    size_t moves_left;
    planner_allows_cb *allows; /* NULL allows all moves */
    void (*chosen)(void *arg, const struct planner_move *move);
    void *arg;
};

/* What is known about a worker, and since when. A time of 0 means never. */
struct shedding_evidence {
    const struct heat *heat;
    uint64_t moved_ms;       /* of the last move from or to it */
    uint64_t sample_ms;      /* when its sandboxes' usage was asked for */
    uint64_t sample_from_ms; /* start of the time that this sample covers */
};

/* Returns whether the measurements reflect a change at this time. */
bool shedding_has_settled(uint64_t changed_ms, uint64_t now_ms);

/* Returns whether a worker's load and size are known well enough for it to be
 * a source or a target. */
bool shedding_takes_part(const struct shedding_evidence *evidence,
                         uint64_t now_ms);

/* Returns whether a worker sheds load in a round that begins now. `coolest_cpu`
 * is the CPU load of the coolest worker. */
bool shedding_is_source(const struct shedding_evidence *evidence,
                        uint32_t coolest_cpu, bool is_requested,
                        uint64_t now_ms);

/* Returns the load that this usage causes on a worker. */
uint32_t shedding_load_of(uint64_t usage, uint64_t total);

/* Chooses the moves away from one worker. Changes the offers. */
void shedding_choose(struct shedding *round, size_t source,
                     struct shedding_offer *offers, size_t count);

#endif
