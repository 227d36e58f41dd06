/* SPDX-License-Identifier: Apache-2.0
 * What each file of node/eviction/ keeps in memory, and the functions by which
 * they call each other. Private to that folder. */
#ifndef QUORATE_NODE_EVICTION_INTERNAL_H
#define QUORATE_NODE_EVICTION_INTERNAL_H

#include "base/fields.h"
#include "node/consensus/consensus.h"
#include "node/eviction/eviction.h"
#include "node/eviction/verify.h"

enum { ITEMS_SIZE_MAX = 16 * ENTRY_JOB_SIZE };

/* A job that is a part of other work. */
struct store_job {
    struct entry_job job;
    void *owner;
};

/* Writes that have failed in a row. */
struct failure {
    int rv; /* of the last write */
    uint64_t first_ms;
    uint64_t last_ms;
};

/* Items on their way to the stores, and the command that follows. */
struct batch {
    enum command_type type; /* EVICT, BURY */
    bool is_busy;
    bool is_full; /* more work waits */
    uint32_t pending;
    uint64_t version;
    uint64_t due_ms;
    struct buf ids; /* the items of its next command */
    struct store_job jobs[ENTRY_STORES];
    struct failure failures[ENTRY_STORES];
};

struct evictor {
    struct batch entries;
    struct batch tombstones;
    uint32_t old_number; /* sleepers up to it have slept for a while */
    uint32_t next_number;
    uint64_t aged_ms;
    uint64_t gather_ms;       /* until when a small batch of entries waits */
    uint64_t evicted_ms;      /* of the last eviction */
    int errors[ENTRY_STORES]; /* of the last write */
    uint64_t retry_ms[ENTRY_STORES];
    uint8_t next_size; /* of the removal with which the next batch begins */
    uint8_t next_id[REGISTRY_ID_SIZE_MAX];
};

/* The leader's position in the alarms of a store. */
struct alarm_scan {
    struct store_job ask;
    uint32_t pending; /* the job, or its loads */
    bool has_more;
    uint64_t due_ms;
    uint64_t page_ms;  /* where the current page began */
    uint64_t again_ms; /* an earlier position to return to; UINT64_MAX: none */
    uint64_t term;
    uint64_t valid_from;
    uint8_t id[REGISTRY_ID_SIZE_MAX];
};

enum { BUCKET_CHECKS_MAX = 16 }; /* at a time, in each store */

struct bucket_check {
    uint64_t epoch;
    uint64_t due_ms;
    struct leftover_search *search; /* under way, or NULL */
    uint32_t expected;              /* entries, once they differ */
    uint32_t found;
    uint32_t pending; /* loads */
    int rv;
    enum entry_store store;
    uint16_t bucket;
    bool is_busy;
    uint8_t after_size;
    uint8_t after[REGISTRY_ID_SIZE_MAX];
};

/* The entries that a lost bucket of the database lacks. */
struct bucket_gap {
    uint64_t counted_ms; /* 0: not since the operator's decision */
    int64_t missing;     /* negative: it has too many */
};

struct bucket_checks {
    struct bucket_gap gaps[EVICTED_BUCKETS];
    struct bucket_check all[ENTRY_STORES][BUCKET_CHECKS_MAX];
    uint64_t accepted_term; /* of an operator's decision; 0: none */
    uint64_t accepted_epoch;
    uint64_t salvage_ms;  /* a pass over the rows has to begin after this */
    uint64_t salvaged_ms; /* when the last whole pass began */
    uint64_t accept_ms;   /* when to put that decision into the log again */
};

struct bucket_audit {
    uint64_t term;
    uint64_t due_ms;
    uint32_t position;
    bool is_busy;
};

struct eviction {
    struct list finds;    /* reads.c */
    struct list scans;    /* idem */
    struct list answered; /* of both: those that no store works on */
    struct list loads;    /* loads.c: those whose command is under way */
    struct evictor evictor;
    struct bucket_checks checks;
    struct bucket_audit audit;
    struct alarm_scan alarms[ENTRY_STORES];
    bool is_closed;
    uint64_t evictions; /* since the start */
    uint64_t loaded;
    size_t peak; /* sandboxes in the registry, since memory was returned */
    uint32_t trims_left;
    uint64_t trim_ms; /* not before */
};

/* common.c */
bool eviction_leads(const struct node *node);
/* NULL: this member has no such store. */
const struct entry_store_ops *eviction_store(const struct node *node,
                                             enum entry_store store);
[[nodiscard]] int eviction_start(struct node *node, enum entry_store store,
                                 struct entry_job *job);
/* Returns whether the registry and the workers can take more sandboxes. */
bool eviction_has_room(const struct node *node);
/* Returns whether the rest of the registry is reserved for calls and due
 * timers. */
bool eviction_is_nearly_full(const struct node *node);

void reads_event(struct node *node, const struct command_event *event);
void reads_restart(struct node *node);
void reads_close(struct node *node);

/* As eviction_load(), with an entry that is the newest of its store now. */
[[nodiscard]] int loads_begin(struct node *node, const struct entry *entry,
                              eviction_found_fn *found, void *arg);
void loads_continue(struct node *node);

void evictor_open(struct node *node);
void evictor_tick(struct node *node);
void evictor_close(struct node *node);

void bucket_checks_turn(struct node *node);

/* leftovers.c: for a bucket with more entries than the log counts. `rv` 0: it
 * should match now; ERR_NOT_FOUND: no removals explain the difference. */
typedef void leftovers_done_fn(struct node *node, struct bucket_check *check,
                               int rv);
[[nodiscard]] int leftovers_bury(struct node *node, struct bucket_check *check,
                                 leftovers_done_fn *done);
void leftovers_close(struct node *node);
void bucket_audit_turn(struct node *node);

void alarm_scans_tick(struct node *node);
void alarm_scans_evicted(struct node *node, struct bytes item);

#endif
