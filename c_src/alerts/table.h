/* SPDX-License-Identifier: Apache-2.0
 * The alerts of one member. An alert is a health finding that has lasted long
 * enough to wake somebody. Its key is the check and the node that it is about.
 *
 *   pending ──▶ firing ──▶ resolved ──▶ removed, once its receivers know
 *      └──▶ removed
 *
 * Only the time in which a finding is present counts towards its delay, and a
 * short absence doesn't reset that time. So a member that crashes every minute
 * becomes one alert. Pure: the caller reports findings and time in rounds. */
#ifndef QUORATE_ALERTS_TABLE_H
#define QUORATE_ALERTS_TABLE_H

#include "api/health_report.h"
#include "cluster/health_message.h"

enum {
    ALERTS_MAX = 256,
    ALERT_ABOUT_SIZE_MAX = 255,
    ALERT_RECEIVERS_MAX = 32, /* one bit each */
};

enum alert_status { ALERT_PENDING, ALERT_FIRING, ALERT_RESOLVED };

struct alert {
    char name[HEALTH_NAME_SIZE_MAX + 1];     /* of the check */
    char about[ALERT_ABOUT_SIZE_MAX + 1];    /* a node; "": the cluster */
    char detail[HEALTH_DETAIL_SIZE_MAX + 1]; /* of its first finding */
    uint32_t finding_count;                  /* with this key */
    bool is_critical;
    const char *meaning; /* these three are static */
    const char *action;
    const char *advice;
    enum alert_status status;
    uint64_t cluster;    /* when it began to fire */
    uint64_t origin;     /* the member that reports it; 0: this member */
    uint64_t started_ms; /* Unix time */
    uint64_t seen_ms;    /* Unix time of the last round that had it */
    uint64_t present_ms; /* time with the finding, in all */
    uint64_t absent_ms;  /* time without it, in a row */
    uint64_t firing_ms;  /* time since it fired, or was repeated */
    bool is_seen;        /* in this round */
    /* Sets of receivers: */
    uint32_t taken;     /* this member has begun to tell them */
    uint32_t sending;   /* the present status is on its way */
    uint32_t delivered; /* they know the present status */
};

struct alert_round {
    uint64_t cluster;
    uint64_t wall_ms;    /* Unix time */
    uint64_t elapsed_ms; /* since the previous round */
    uint64_t resolve_ms; /* absence that ends an alert */
    uint64_t repeat_ms;  /* firing alerts are due again this often; 0: never */
};

/* Zeros: an empty table. */
struct alert_table {
    struct alert list[ALERTS_MAX]; /* the oldest first */
    size_t count;
    uint64_t dropped; /* findings and undelivered alerts without a place */
    struct alert_round round;
    bool has_updates; /* in this round an alert began to fire, or came back */
};

const char *alert_status_name(enum alert_status status);

/* A round: begin, see each finding, hold each unreachable member, end. */
void alert_table_begin(struct alert_table *table,
                       const struct alert_round *round);
/* The alert fires once its finding was present for `delay_ms`. */
void alert_table_see(struct alert_table *table,
                     const struct health_finding *finding, uint64_t origin,
                     uint64_t delay_ms);
/* Keeps the alerts that a member has reported as they are: a full disk is not
 * repaired by the loss of its member. */
void alert_table_hold(struct alert_table *table, uint64_t origin);
void alert_table_end(struct alert_table *table);

/* Lets the pending alerts of a check wait for their whole delay again. */
void alert_table_postpone(struct alert_table *table, const char *name);

/* Returns up to `count_max` alerts that are due for a receiver, borrowed until
 * the next round. Firing alerts are due only on the member that `is_sender`. A
 * resolved alert is due on each member that has announced it. */
size_t alert_table_take(struct alert_table *table, uint32_t receiver,
                        bool is_sender, const struct alert **ret_alerts,
                        size_t count_max);

/* Records the result for the alerts taken last. */
void alert_table_settle(struct alert_table *table, uint32_t receiver,
                        bool is_delivered);

/* Forgets what a receiver knows, since it was replaced. */
void alert_table_forget(struct alert_table *table, uint32_t receiver);

#endif
