/* SPDX-License-Identifier: Apache-2.0
 * Takes sleeping sandboxes out of the members' memory, and brings them back
 * (node/eviction/README.md).
 *
 *   reads.c    finds and lists them, in both stores
 *   loads.c    brings one back into the registry
 *   sweep.c    brings back all that some work needs
 *   alarms.c   brings back those whose timers are due soon
 *   evictor.c  the leader evicts sandboxes, and writes tombstones
 *   verify.c   compares a bucket with the log
 *   check.c    the leader does that after a possible loss, and clears buckets
 *   audit.c    ... and after its election
 *   leftovers.c  finds removed sandboxes that a database has brought back
 *   walk.c     merges a page of them with the registry, for listings
 *
 * A callback is called once, and never before its function has returned 0; with
 * ERR_CLOSED when the member stops, and then it may only free `arg`. */
#ifndef QUORATE_NODE_EVICTION_EVICTION_H
#define QUORATE_NODE_EVICTION_EVICTION_H

#include "node/shared/entry_store.h"
#include "node/shared/node.h"
#include "node/shared/parts.h"
#include "registry/records.h"

extern const struct part eviction_part;

/* Once a turn: ends the reads that the stores have answered. */
void eviction_turn(struct node *node);

/* Aborts if the state of this part is inconsistent. For simulators, between two
 * events. */
void eviction_check_invariants(const struct node *node);

/* Returns the epoch of the last log entry that is wholly applied; 0 below
 * cluster version 5. */
uint64_t eviction_epoch(const struct node *node);

/* Returns whether imports should wait for the evictor. */
bool eviction_is_behind(const struct node *node);

struct eviction_stall {
    int cause;   /* 0: there is none, or this member doesn't lead */
    uint64_t ms; /* for which all writes of entries, or of tombstones, failed */
};

struct eviction_stall eviction_find_stall(const struct node *node,
                                          enum entry_store store);

/* Returns whether this member has proposed an EVICT for that store, and hasn't
 * applied it yet. */
bool eviction_is_proposed(const struct node *node, enum entry_store store);

/* Returns the Unix time up to which an alarm prevents an eviction. */
uint64_t eviction_soon_ms(const struct node *node);

/* --- Reads, on any member. A result agrees with the registry as it is during
 * the callback. Errors: those of a store; ERR_STATE_LOST; ERR_BUSY while a
 * bucket is unchecked, and for a scan while the registry is incomplete. --- */

/* `entry` NULL and `rv` 0: the id is in the registry, or has no sandbox. */
typedef void eviction_found_fn(struct node *node, void *arg, int rv,
                               const struct entry *entry);
[[nodiscard]] int eviction_find(struct node *node, struct bytes id,
                                eviction_found_fn *found, void *arg);

/* As eviction_find(), but an evicted sandbox is loaded first, so `entry` is
 * always NULL. `found` may be NULL. ERR_LIMIT: the registry is full. */
[[nodiscard]] int eviction_load(struct node *node, struct bytes id,
                                eviction_found_fn *found, void *arg);

/* Returns the LOAD for an entry that a callback has just got. */
struct command eviction_load_command(const struct node *node,
                                     const struct entry *entry);

/* Bytes are copied. */
struct eviction_query {
    struct bytes after;
    struct bytes prefix;
    enum record_kind kind;
    bool has_bucket;
    uint32_t bucket;
    uint32_t limit;           /* for each store; 0: as many as possible */
    bool skips[ENTRY_STORES]; /* stores that are left out */
    bool only_marked;  /* a walk has only those of registry/job_marks.h */
    bool accepts_loss; /* also reads buckets that aren't sound */
};

/* All evicted sandboxes of the query up to the id `last`, in order. There may
 * be none, or more than the limit. */
struct eviction_page {
    const struct entry *entries;
    size_t count;
    struct bytes last; /* the next query's `after`; empty: this is the end */
};

/* `page` is NULL after an error. */
typedef void eviction_page_fn(struct node *node, void *arg, int rv,
                              const struct eviction_page *page);
[[nodiscard]] int eviction_scan(struct node *node,
                                const struct eviction_query *query,
                                eviction_page_fn *done, void *arg);

/* Returns whether a listing needs eviction_scan(). */
bool eviction_has_any(const struct node *node, enum record_kind kind);

/* --- Buckets that aren't sound -------------------------------------------- */

uint32_t eviction_count_buckets(const struct node *node,
                                enum bucket_condition condition);
/* On the leader: gives up the sandboxes that these buckets lack. */
void eviction_accept_loss(struct node *node);
/* The members' buckets wait until this member, or any, has reported its states
 * without an entry. */
bool eviction_awaits_search(const struct node *node,
                            const struct member *member);
bool eviction_awaits_searches(const struct node *node);
/* The database's buckets wait for a pass over its states that has begun after
 * that decision, and has brought back what it could. */
bool eviction_awaits_salvage(const struct node *node);
void eviction_note_salvage(struct node *node, uint64_t began_ms);

/* Returns whether the check of a bucket looks for the entries of removed
 * sandboxes; and whether an entry may be such a leftover, until that check. */
bool leftovers_are_possible(const struct node *node, enum entry_store store);
bool leftovers_may_include(const struct node *node, const struct entry *entry);

/* --- Sweeps, on the leader ------------------------------------------------ */

/* In the state of a part; all but the first three fields begin as zeros. */
struct eviction_sweep {
    bool (*wants)(const struct node *node, const struct entry *entry);
    /* Optional: takes the place of the load, with the same callback. */
    int (*examine)(struct node *node, const struct entry *entry,
                   eviction_found_fn *done, void *arg);
    bool skips[ENTRY_STORES]; /* stores that have nothing for it */
    bool has_failed;
    uint64_t passes; /* over all entries, without an error */
    uint64_t due_ms;
    uint32_t pending;
    uint8_t after_size;
    uint8_t after[REGISTRY_ID_SIZE_MAX];
};

/* Loads the next sandboxes that the sweep wants, in passes without an end. Call
 * it at each tick while there are any. `keeps_loaded` of the part keeps them in
 * the registry until its work is done. */
void eviction_sweep(struct node *node, struct eviction_sweep *sweep);

#endif
