/* SPDX-License-Identifier: Apache-2.0
 * Private to node/server_modules/. */
#ifndef QUORATE_NODE_SERVER_MODULES_INTERNAL_H
#define QUORATE_NODE_SERVER_MODULES_INTERNAL_H

#include "base/list.h"
#include "metrics/call_window.h"
#include "metrics/outcomes.h"
#include "node/calls/handlers.h"
#include "node/server_modules/server_modules.h"
#include "node/shared/node.h"

enum {
    SERVER_MODULES_MAX = 100,   /* further modules share the row "(other)" */
    SERVER_EXCEPTIONS_MAX = 10, /* groups of one module */
    WORK_FUNCTIONS_MAX =
        8192, /* of all modules; the least used are forgotten */
    WORK_FUNCTION_NAME_MAX = 128,
    JOB_LIMITS_MAX = 100,
    JOB_LIMIT_NAME_MAX = 64,
    SERVER_REPORT_SIZE_MAX = 256 * 1024,
};

struct module_gauges {
    uint64_t timers_failing;
    uint64_t waiting_work;
};

/* The newest exception of a group. */
struct module_exception {
    uint64_t number; /* in the order of arrival */
    uint64_t group;
    uint64_t count;
    uint64_t time_ms;
    struct bytes worker; /* in `data` */
    struct bytes term;   /* idem; as reported */
    uint8_t data[];
};

struct module_row {
    struct bytes name; /* in `data` */
    uint64_t used_ms;  /* when it last had servers, or a report */
    struct server_counts servers;
    struct module_gauges gauges;
    struct call_counts own; /* of this member's workers, since the row began */
    uint64_t cut_jobs;      /* idem */
    uint64_t failed_jobs;   /* idem */
    struct call_window window;
    struct module_exception *exceptions[SERVER_EXCEPTIONS_MAX]; /* or NULL */
    uint8_t data[];
};

/* What a worker's last report has added to the gauges. It expires long before
 * its rows can. */
struct worker_gauges {
    struct bytes worker; /* behind `shares`; the tree's key */
    struct tree_node by_worker;
    uint64_t reported_ms;
    size_t count;
    struct gauge_share {
        struct module_row *row;
        struct module_gauges gauges;
    } shares[];
};

/* The last report of a limit for jobs, by the worker that grants its permits.
 */
struct job_limit {
    uint8_t name[JOB_LIMIT_NAME_MAX];
    size_t name_size;
    uint64_t running;
    uint64_t waiting;
    uint64_t longest_wait_ms;
    uint64_t reported_ms;
};

struct server_modules {
    struct module_row *rows[SERVER_MODULES_MAX + 1]; /* in the order of names */
    size_t count;
    struct call_window all;
    struct tree workers;          /* of struct worker_gauges */
    struct tree functions;        /* see given_up.c */
    struct list functions_by_use; /* the least recent first */
    size_t function_count;
    struct job_limit limits[JOB_LIMITS_MAX];
    size_t limit_count;
    uint64_t exception_number;
    uint64_t due_ms;
};

extern const struct handler server_modules_handlers[];
extern const struct member_message server_modules_messages[];
extern const struct metric server_modules_metrics[];

/* Returns the row of a module, or NULL. */
struct module_row *server_modules_find(const struct node *node,
                                       struct bytes name);

/* Returns the row in which a module is counted from now on. NULL: no memory. */
struct module_row *server_modules_use(struct node *node, struct bytes name);

/* Copies the numbers of servers from the registry. */
void server_modules_count(struct node *node);

/* Replaces the gauges of a worker. */
void server_modules_put_gauges(struct node *node, struct bytes worker,
                               const struct gauge_share *shares, size_t count);

/* given_up.c: takes the `outcomes` and `functions` of a row in a report. */
void given_up_take(struct node *node, struct bytes module, struct bytes row);
void given_up_open(struct server_modules *own);
void given_up_close(struct server_modules *own);

/* limits.c: takes one element of `limits` in a report. */
void job_limits_take(struct node *node, struct bytes term);

/* Forgets the limits that no worker reports any more. */
void job_limits_expire(struct server_modules *own, uint64_t now_ms);

/* Appends the list for /api/servers. */
void job_limits_put(const struct server_modules *own, struct buf *out);

#endif
