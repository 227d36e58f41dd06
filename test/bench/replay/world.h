/* SPDX-License-Identifier: Apache-2.0
 * Private to the replay: what is true, what the log has, and what the leader
 * knows.
 *
 *   replay.c   time, the log, links, faults, and measurements
 *   hosts.c    the workers
 *   leader.c   chooses workers
 *   rebalance.c   moves sandboxes
 *   rivals.c   how others choose workers */
#ifndef QUORATE_TEST_REPLAY_WORLD_H
#define QUORATE_TEST_REPLAY_WORLD_H

#include "bench/replay/events.h"
#include "bench/replay/replay.h"
#include "placement/constraints.h"
#include "placement/planner.h"

enum {
    TRIES_MAX = 8,        /* workers for a sandbox, if they refuse it */
    WORKERS_MAX = 128,    /* of a trace */
    REPORT_MS = 5000,     /* longest time between reports */
    REPORT_SOON_MS = 200, /* shortest */
    REPORT_STEP = 20,     /* thousandths: a change that is reported soon */
};

struct amounts {
    uint32_t cpu;
    uint32_t memory;
    uint32_t sandboxes;
};

struct host {
    struct amounts running;
    struct amounts others; /* other programs */
    uint32_t reported[2];  /* thousandths that were sent last */
    uint64_t reported_ms;
    bool is_up;
    bool will_report;
    uint64_t joined_ms; /* 0: it was there from the beginning */
    /* What the log has. */
    struct amounts committed;
    bool has_lease;
    /* What others know: the last report. */
    struct amounts seen;
    bool is_seen;
};

struct sandbox {
    uint32_t epoch; /* counts its claims */
    uint32_t worker;
    uint32_t tries;
    uint64_t refused[WORKERS_MAX / PLACEMENT_BLOCK]; /* a set of workers */
    uint64_t left_ms; /* of its life, when it starts */
    uint64_t start_ms;
    uint64_t moved_ms; /* 0: never */
    bool is_claimed;   /* the log has an owner */
    bool is_running;
    bool has_run;
    bool is_moving;
    bool is_over;
};

struct world {
    const struct trace *trace;
    const struct replay_setup *setup;
    struct rng rng;
    struct events events;
    uint64_t now_ms;
    struct host hosts[WORKERS_MAX];
    struct sandbox *sandboxes;        /* owned; for each arrival */
    struct placement_workers workers; /* the leader's table */
    struct planner planner;
    uint32_t next_arrival;
    uint32_t term;
    bool has_leader;
    uint64_t leader_ms; /* beginning of the current or the next one */
    double calm_sum; /* of the differences while there is a leader for long */
    size_t calm_count;
    struct replay_result *result;
};

/* Adds an event after this time. */
void world_after(struct world *world, uint64_t ms, struct event event);

/* Adds an event after the time that a message takes. */
void world_send(struct world *world, struct event event);

bool world_has_leader(const struct world *world);
bool world_counts(const struct world *world, uint32_t sandbox);

void amounts_add(struct amounts *sum, const struct arrival *need);
void amounts_take(struct amounts *sum, const struct arrival *need);

bool host_is_overloaded(const struct world *world, uint32_t worker);
/* Returns whether a worker takes another sandbox. */
bool host_has_room(const struct world *world, uint32_t worker,
                   const struct arrival *need);
/* Reports the load of a worker soon, if it has changed much. */
void host_changed(struct world *world, uint32_t worker);
void host_start(struct world *world, const struct event *event);
void host_end(struct world *world, const struct event *event);
void host_report(struct world *world, const struct event *event);
void host_reported(struct world *world, const struct event *event);
void host_others(struct world *world, const struct event *event);
void host_kill(struct world *world, const struct event *event);
void host_return(struct world *world, const struct event *event);
/* Returns how many sandboxes the workers have above 110 % of the mean. */
uint64_t hosts_excess(const struct world *world);

void leader_place(struct world *world, const struct event *event);
void leader_claimed(struct world *world, const struct event *event);
void leader_refused(struct world *world, const struct event *event);
void leader_ended(struct world *world, const struct event *event);
void leader_expired(struct world *world, const struct event *event);
void leader_rebalance(struct world *world, const struct event *event);
void leader_moved(struct world *world, const struct event *event);
void leader_elected(struct world *world);

/* Sets the row of a worker to what the log and the last report say, without
 * reservations. */
void leader_know(struct world *world, uint32_t worker);

/* Returns the worker for a sandbox; WORKERS_MAX: none. */
uint32_t rival_choose(struct world *world, uint32_t sandbox);

#endif
