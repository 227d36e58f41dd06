/* SPDX-License-Identifier: Apache-2.0
 * Health checks of the cluster, as seen by this member.
 *
 *   check_table.h      the checks
 *   check_members.c    ... of members: quorum, links, clocks, releases
 *   check_sandboxes.c  ... of workers and sandboxes
 *   check_reported.c   ... of what workers report
 *   check_itself.c     ... of the member itself: disks, certificate
 *   limits.c           ... of tables that fill
 *   tolerance.c        ... of zones and hosts
 *   findings.c         findings with their start times
 *   neighbours.c       findings of other members
 *   replicas.c         sandboxes without a reachable majority of replicas
 *   slow_starts.c      sandboxes that stay `starting`, or wake late
 *   checks.c           runs all checks every second, and answers calls
 *
 * Calls are answered from memory. Private to node/monitoring/. */
#ifndef QUORATE_NODE_MONITORING_CHECKS_H
#define QUORATE_NODE_MONITORING_CHECKS_H

#include "api/health_report.h"
#include "base/buf.h"
#include "cluster/members.h"
#include "node/calls/handlers.h"
#include "node/monitoring/check_table.h"
#include "node/monitoring/findings.h"
#include "node/sandboxes/sandboxes.h"
#include "node/shared/parts.h"

#include <stdint.h>

enum {
    CHECKS_LOOK_MS = 1000,
    CHECKS_SILENCE_MS = 1000, /* the interval of four probes */
    CHECKS_LATE_MS =
        200, /* a tick later than this means that the process was suspended */
    CHECKS_LEADERS_MAX = 5,             /* more changes of the leader */
    CHECKS_LEADERS_MS = 15 * 60 * 1000, /* within this time are a finding */
    NEIGHBOURS_CLOCKS = 3,              /* stored clock differences */
    NEIGHBOURS_CLOCK_MS = 1000,         /* reported clock difference */
    NEIGHBOURS_REASON_SIZE_MAX = 128,   /* bytes, including the 0 */
};

/* --- neighbours.c --------------------------------------------------------- */

/* Health of another member. */
struct neighbour {
    uint64_t id; /* 0: unused */
    /* The last error of a connection attempt. */
    char reason[NEIGHBOURS_REASON_SIZE_MAX];
    bool is_host_there; /* the host answers, but the port is closed */
    /* Its last report, while there is a link. */
    struct buf message;
    struct health_message said; /* borrows from `message` */
    bool has_said;
    int64_t clocks_ms[NEIGHBOURS_CLOCKS]; /* its clock minus ours, minus the
                                             delay of the message */
    uint32_t clock_count;                 /* total number */
};

/* Returns NULL if nothing is known. */
const struct neighbour *neighbour_of(const struct node *node,
                                     const struct member *member);
/* Returns how far its clock is ahead of ours; false: too few reports yet. */
bool neighbour_clock(const struct neighbour *neighbour, int64_t *ret_ahead_ms);

void neighbours_close(struct node *node);
/* Sends the findings that only this member can have to the others. */
void neighbours_tell(struct node *node, const struct findings *findings);
void neighbours_dial_failed(struct node *node, struct bytes name,
                            const char *reason);
void neighbours_member_up(struct node *node, struct member *member);
[[nodiscard]] int neighbours_receive(struct node *node, struct link *link,
                                     struct bytes content, struct blob *shared);

/* --- replicas.c ----------------------------------------------------------- */

/* Position of an iteration over all sandboxes, some in each tick. */
struct replicas {
    size_t position;
    uint64_t due_ms;  /* time of the next iteration */
    uint64_t counted; /* found in the current iteration */
    uint64_t count;   /* found in the last complete one */
};

void replicas_tick(struct node *node);
void replicas_restart(
    struct node *node); /* after a replacement of all sandboxes */
void replicas_hurry(
    struct node *node); /* after a change of the reachable members */

/* --- slow_starts.c -------------------------------------------------------- */

struct slow_starts_found {
    uint32_t count;
    uint32_t longest_ms;
    struct sandbox_label longest;
    uint32_t late_count; /* with timers that wait */
    struct sandbox_label late;
};

/* An iteration like that of `struct replicas`. */
struct slow_starts {
    size_t position;
    uint64_t due_ms;
    struct slow_starts_found so_far;
    struct slow_starts_found found; /* in the last complete iteration */
};

void slow_starts_tick(struct node *node);
void slow_starts_restart(struct node *node);

/* --- checks.c ------------------------------------------------------------- */

struct checks {
    struct findings looks[2];
    uint32_t newest; /* index in `looks` */
    bool was_ready;  /* the member, at that time */
    uint64_t leader_changes;
    uint64_t leader_ms[CHECKS_LEADERS_MAX]; /* ring of the last changes */
    uint64_t due_ms;                        /* time of the next periodic run */
    uint64_t ticked_ms;
    uint64_t awake_ms; /* running without suspension since then */
    struct neighbour neighbours[MEMBERS_MAX];
    struct replicas replicas;
    struct slow_starts slow_starts;
};

extern const struct handler checks_handlers[];

/* Runs all checks. */
const struct findings *checks_look(struct node *node);
void checks_tick(struct node *node);

/* Passes the number of this member's findings for each check that has some. */
void checks_read_findings(const void *source, struct metric_values *values);

/* Returns whether a check has this name, as people type it. */
bool checks_have(struct bytes name);

/* Visits the findings of a run, and those that the other members report.
 * `origin` is the id of such a member, or 0. Notes are left out. */
typedef void checks_finding_cb(struct node *node,
                               const struct health_finding *finding,
                               uint64_t origin);
void checks_each_finding(struct node *node, const struct findings *findings,
                         checks_finding_cb *visit);

/* The same for the last run. */
void checks_each_latest(const struct node *node,
                        void (*visit)(const struct health_finding *finding,
                                      void *arg),
                        void *arg);

/* Returns whether trouble with the database may keep workers from their leases.
 */
bool checks_blame_database(const struct node *node);

/* The functions of all rows. */
#define CHECK_FUNCTION(name, ...) \
    void check_##name(const struct node *node, struct findings *findings);
#define SHARED_FUNCTION(name, function, ...)
CHECK_TABLE(CHECK_FUNCTION, SHARED_FUNCTION)
CHECK_FUNCTION(limits, )
CHECK_FUNCTION(reported_servers, )
CHECK_FUNCTION(reported_sandboxes, )
CHECK_FUNCTION(reported_timers, )
CHECK_FUNCTION(reported_trees, )
CHECK_FUNCTION(reported_hints, )
CHECK_FUNCTION(reported_count, )
CHECK_FUNCTION(reported_wait, )
CHECK_FUNCTION(reported_need, )
#undef CHECK_FUNCTION
#undef SHARED_FUNCTION

#endif
