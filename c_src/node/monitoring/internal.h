/* SPDX-License-Identifier: Apache-2.0
 * Private to node/monitoring/. */
#ifndef QUORATE_NODE_MONITORING_INTERNAL_H
#define QUORATE_NODE_MONITORING_INTERNAL_H

#include "http/health.h"
#include "metrics/history.h"
#include "node/calls/handlers.h"
#include "node/monitoring/alerting.h"
#include "node/monitoring/capacity.h"
#include "node/monitoring/checks.h"
#include "node/monitoring/dir_probe.h"
#include "node/monitoring/error_rates.h"
#include "node/monitoring/monitoring.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"
#include "store/disk_calls.h"

enum { MONITORING_PARTS_MAX = 32 };

/* The last list of heaviest sandboxes from another member. */
struct told {
    uint64_t member; /* its id; 0: unused */
    uint64_t heard_ms;
    struct bytes term; /* owned */
};

struct disk_space {
    uint64_t free_bytes;
    uint64_t size_bytes;
};

/* The current series of failed writes. */
struct store_failures {
    uint64_t first_ms; /* 0: there is none */
    uint64_t last_ms;
    uint64_t refused; /* that of states_file() at the last tick */
};

struct disk_watch {
    struct disk_calls_view calls;
    uint64_t waited_ms; /* by the oldest of them */
    struct dir_probe *probe;
    struct dir_probe_result found;
    char deleted[DIR_PROBE_NAME_SIZE]; /* a snapshot or segment; "": none */
    uint64_t round_due_ms;
    uint32_t flushed;    /* disk_calls_flushed() at the last round */
    uint64_t flushed_ms; /* when it was seen to change */
};

struct monitoring {
    const struct metric *rows[MONITORING_PARTS_MAX]; /* NULL-terminated */
    struct history history;
    struct http_server *http;   /* NULL: disabled */
    struct http_server *probes; /* `probe_listen`; the same */
    struct checks checks;
    struct disk_space disk;        /* zeros: not known yet */
    struct disk_query *disk_query; /* NULL: none is under way */
    uint64_t disk_due_ms;
    struct store_failures failures;
    struct disk_watch watch;
    struct told told[MEMBERS_MAX];
    uint64_t tell_due_ms;
    struct alerting *alerting; /* NULL: no receiver is set */
    struct capacity capacity;
    struct error_rates error_rates;
    bool is_expelled; /* this member was removed, or is outdated */
};

extern const struct metric monitoring_metrics[];

/* health.c: checks whether to restart the process; whether to send it work;
 * whether the cluster accepts changes. */
extern const struct handler probes_handlers[];
extern const struct health_check monitoring_startup[];
extern const struct health_check monitoring_live[];
extern const struct health_check monitoring_ready[];
extern const struct health_check monitoring_quorum[];

/* disk.c: reads the free space of the data directory every 10 s. */
void disk_tick(struct node *node);
void disk_close(struct node *node);
bool disk_is_filling(const struct disk_space *space);

/* check_sandboxes.c: searches only those that have waited longest. */
typedef bool checks_sandbox_cb(const struct sandbox *sandbox);
const struct sandbox *checks_find_unplaced(const struct registry *registry,
                                           checks_sandbox_cb *matches);

/* check_security.c: those that have not expired. */
uint32_t checks_count_revocations(const struct node *node);

/* disk_watch.c: sets and clears `is_dir_missing`. */
[[nodiscard]] int disk_watch_start(struct node *node, struct buf *error);
void disk_watch_tick(struct node *node);
void disk_watch_close(struct node *node);
bool disk_watch_is_hung(const struct node *node);
bool disk_watch_has_failed(const struct node *node);

/* failing_store.c: updates MEMBER_STORE_FAILS and MEMBER_DISK_FAILED. */
void failing_store_tick(struct node *node);

/* heaviest.c, history.c, log_level.c */
extern const struct handler heaviest_handlers[];
extern const struct handler history_handlers[];
extern const struct handler log_level_handlers[];

/* Periodically sends the heaviest sandboxes of this member to the others. */
void heaviest_tick(struct node *node);
[[nodiscard]] int heaviest_receive(struct node *node, struct link *link,
                                   struct bytes term, struct blob *shared);
void heaviest_close(struct node *node);

#endif
