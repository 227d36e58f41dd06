/* SPDX-License-Identifier: Apache-2.0
 * Capacity planning: when resources will be full, and whether the sandboxes
 * would fit without a worker or a zone. Every member computes both itself.
 *
 *   capacity.c         measures, keeps the file `capacity`, runs the analysis
 *   capacity_eviction.c  counts the sandboxes that can't be evicted
 *   capacity_report.c  quorate:capacity(), the findings, the metrics
 *
 * Private to node/monitoring/. */
#ifndef QUORATE_NODE_MONITORING_CAPACITY_H
#define QUORATE_NODE_MONITORING_CAPACITY_H

#include "capacity/failover.h"
#include "capacity/trends.h"
#include "metrics/metrics.h"
#include "node/calls/handlers.h"
#include "registry/evicted.h"

struct term_map;

struct obstacle_pass {
    uint32_t sandboxes[OBSTACLES];
    uint32_t evictable_locks;
};

struct obstacle_counts {
    size_t position; /* in the table of sandboxes */
    uint64_t due_ms;
    struct obstacle_pass counting;
    struct obstacle_pass counted; /* the last complete pass */
};

struct capacity {
    struct trends trends;
    struct obstacle_counts obstacles;
    uint64_t measure_due_ms;
    uint64_t save_due_ms;
    struct capacity_save *save; /* NULL: none is under way */
    bool has_save_failed;
    struct failover *analysis;     /* NULL: none is under way */
    uint32_t step_count;           /* of that analysis, or the last one */
    bool is_current;               /* nothing has changed since it began */
    uint64_t analysis_due_ms;      /* no other one before */
    struct failover_report report; /* of the last complete one */
    uint64_t report_ms;            /* when that was last known to be right */
};

/* --- capacity.c ----------------------------------------------------------- */

/* Reads the file. Without a valid one the trends begin without data. */
void capacity_start(struct node *node);
void capacity_close(struct node *node);
void capacity_tick(struct node *node);
void capacity_event(struct node *node, const struct command_event *event);
/* Drops the analysis under way, since the registry is replaced. */
void capacity_restart(struct node *node);

/* Brings the report up to date, if that takes a single step. */
void capacity_refresh(struct node *node);

/* Returns the present use of a resource, with its forecast. */
struct health_forecast capacity_forecast(const struct node *node,
                                         enum capacity_resource resource);

/* --- capacity_eviction.c -------------------------------------------------- */

void capacity_count_obstacles(struct node *node);
/* Returns how many sandboxes of the registry could be evicted. */
uint64_t capacity_evictable(const struct node *node);
void capacity_put_obstacles(struct node *node, struct term_map *map);

/* --- capacity_report.c ---------------------------------------------------- */

extern const struct handler capacity_handlers[];

void capacity_read_used(const void *source, struct metric_values *values);
void capacity_read_full_in(const void *source, struct metric_values *values);
void capacity_read_missing(const void *source, struct metric_values *values);

#endif
