/* SPDX-License-Identifier: Apache-2.0
 * What node/eviction/ asks of a store of entries (command/entry.h): of a
 * majority of the holders, or of the database. A store keeps the newest item of
 * each id, by entry_is_newer(), and knows nothing about the registry. It may
 * drop a tombstone once no older entry can appear again. */
#ifndef QUORATE_NODE_SHARED_ENTRY_STORE_H
#define QUORATE_NODE_SHARED_ENTRY_STORE_H

#include "command/entry.h"

struct node;

enum {
    ENTRY_JOB_ITEMS_MAX = 2048,
    ENTRY_JOB_SIZE = 1024 * 1024, /* of `items`; the last item may exceed it */
    ENTRY_JOB_MS = 5000,          /* a job ends within about this time */
};

enum entry_job_kind {
    /* Stores `items` durably. It succeeds also where a newer item stays. */
    ENTRY_WRITE,
    /* Finds the newest item of `id`, or none. */
    ENTRY_READ,
    /* Finds the newest items after `id`, with tombstones, ordered by id. */
    ENTRY_SCAN,
    /* Finds the entries after {`alarm_ms`, `id`}, in that order, with an alarm
     * up to `until_ms`. It may include entries that have been replaced. */
    ENTRY_ALARMS,
};

/* It belongs to the caller, and stays with its bytes until done(). */
struct entry_job {
    enum entry_job_kind kind;
    struct bytes id;
    struct bytes prefix; /* SCAN: only ids that begin with it */
    bool has_bucket;     /* SCAN: only ids of `bucket` */
    uint32_t bucket;
    /* SCAN without a bucket: the store may leave out the entries without a mark
     * (registry/job_marks.h), and so include some that have been replaced. */
    bool only_marked;
    uint32_t limit; /* SCAN ALARMS: 1 to ENTRY_JOB_ITEMS_MAX items */
    uint64_t alarm_ms;
    uint64_t until_ms;
    struct buf items; /* blocks; the store appends what it finds */
    /* SCAN ALARMS: the result has at least one item, and is complete only up to
     * its last item. */
    bool has_more;
    /* Called once, on the loop, and never from start(). A store that closes
     * forgets its jobs without a call. ERR_NO_QUORUM, ERR_STORE, ERR_TIMEOUT,
     * ERR_NO_SPACE, ERR_CORRUPT, ERR_BUSY, ERR_NOMEM. */
    void (*done)(struct node *node, struct entry_job *job, int rv);
};

/* `entry_store` of a struct part. */
struct entry_store_ops {
    enum entry_store store;
    /* Any member may call it, with thousands of reads at a time. After an error
     * done() is not called. */
    int (*start)(struct node *node, struct entry_job *job);
    /* Returns whether it is out of use, and may never answer again. Optional.
     */
    bool (*is_given_up)(const struct node *node);
    /* Returns whether a part of it takes no entries, though writes succeed.
     * Optional. */
    bool (*lacks_space)(const struct node *node);
};

#endif
