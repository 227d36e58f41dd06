/* SPDX-License-Identifier: Apache-2.0
 * The format of a snapshot: the state of a command machine as a list of
 * records. Each is a block (32-bit length, bytes) of at most
 * SNAPSHOT_RECORD_SIZE_MAX bytes; numbers are big-endian, bytes are blocks.
 *
 *   kind (8 bits) | fields
 *
 * HEADER is the first and END the last. MEMBERs, WORKERs and COPYs come before
 * all SANDBOXes and NAMEs, which come in any order and refer to their worker by
 * number: 1 is the worker of the first WORKER record, 0 is none. */
#ifndef QUORATE_COMMAND_SNAPSHOT_RECORD_H
#define QUORATE_COMMAND_SNAPSHOT_RECORD_H

#include "base/fields.h"

enum {
    SNAPSHOT_STATE_VERSION = 1,   /* of a cluster of version 1 */
    SNAPSHOT_STATE_VERSION_2 = 2, /* of version 2: fields after a `|` */
    SNAPSHOT_STATE_VERSION_3 = 3, /* of version 3: fields after a `||` */
    SNAPSHOT_STATE_VERSION_4 = 4, /* of version 4: snapshot_extras.h */
    SNAPSHOT_RECORD_SIZE_MAX = 128 * 1024,
};

enum snapshot_record {
    /* version:32; applied_index, burnt_index, list_order_last, copy_number_last
     * and the directory's index, 64 bits each; the numbers of members, workers,
     * sandboxes, names and copies, 32 bits each. */
    SNAPSHOT_HEADER = 1,
    /* id:64 instance:64 name address */
    SNAPSHOT_MEMBER = 2,
    /* name incarnation lease:64 renewed_index:64 renewed_clock:64 member:64
     * term_ms:32 capacity.cpu:32 capacity.memory:32 sandboxes_max:32
     * | process serves:8 || standing:8 standing_since:64 drain_until:64
     * labels */
    SNAPSHOT_WORKER = 3,
    /* id spec options pid reason worker:32 created_epoch:64 epoch:64
     * list_order:64 need.cpu:32 need.memory:32 status:8 failures:8 priority:8
     * replica_count:8, then as many ids of 64 bits; is_restoring:8
     * | enum snapshot_past:8
     * || replica set:64 next_count:8, and if that isn't 0 next:64 and as many
     * ids of 64 bits; is_moving:8 target:32, a worker */
    SNAPSHOT_SANDBOX = 4,
    /* name pid meta worker:32 epoch:64 list_order:64 */
    SNAPSHOT_NAME = 5,
    /* number of records before it: 64 bits */
    SNAPSHOT_END = 6,
    /* member index nonce used_index newest, 64 bits each. A session; in
     * ascending order of the index, after the MEMBERs. */
    SNAPSHOT_SESSION = 7,
    /* Outcomes of the last session, one after another: the distance of the
     * number to the newest one:16, index:64 epoch:64, result:8, as in
     * sessions_record.c. */
    SNAPSHOT_OUTCOMES = 8,
    /* epoch_base:64 held_epoch:64; after the header, if there has been a
     * recovery. */
    SNAPSHOT_RECOVERY = 9,
    /* number epoch time_s size restore_epoch, 64 bits each; how:8 id about
     * outcome replica_count:8, then as many ids of 64 bits || kind:8, replica
     * set and next ones as above. After the WORKERs, the oldest first. */
    SNAPSHOT_COPY = 10,
    /* | version:32 raised_epoch:64; after the header. */
    SNAPSHOT_VERSION = 11,
    /* || cluster attempt, 64 bits each; answer:8; the number of its sandboxes,
     * 32 bits. The oldest first, after the COPYs. */
    SNAPSHOT_SOURCE = 12,
    /* || One of the last SOURCE: number epoch time_s size, 64 bits each; id
     * about spec options need.cpu:32 need.memory:32 priority:8 has_run:8
     * replica_count:8, then as many ids of 64 bits. */
    SNAPSHOT_SOURCE_SANDBOX = 13,
    /* || phase:8 cluster:64 attempt:64 has_grown:8 agreed:64
     * awaited_members:32 is_bootstrapped:8; after the header. */
    SNAPSHOT_MERGE = 14,
    /* || until:64, Unix time in seconds: no sandbox moves for rebalancing.
     * After the header, if there has been a pause. */
    SNAPSHOT_PAUSE = 15,
    /* Optional fields of the cluster (snapshot_extras.h); after the WORKERs. */
    SNAPSHOT_EXTRAS = 16,
    /* A piece of the table of evicted sandboxes: evicted_record.c. */
    SNAPSHOT_EVICTED = 17,
    /* A block with a piece of a list (registry/config_items.h): of the last
     * CONFIG_CHANGE, or before the first one of the present configuration. */
    SNAPSHOT_CONFIG_ITEMS = 50,
    /* revision previous time_ms, 64 bits each; action:8. The oldest first. */
    SNAPSHOT_CONFIG_CHANGE = 51,
    /* The records of cluster_tables.c, from 70 on, have a block with a piece of
     * their table. */
};

/* The history of a sandbox, and what is wanted of it, as bits. */
enum snapshot_past {
    SNAPSHOT_HAS_RUN = 1,
    SNAPSHOT_NEVER_RAN = 2,
    SNAPSHOT_PINNED = 4,       /* || */
    SNAPSHOT_CHANGED = 8,      /* || */
    SNAPSHOT_FALLS_ASLEEP = 16 /* || */
};

/* The fields of records. A WORKER has its name before them, and a WORKER and a
 * COPY have the fields of later versions after them. */
extern const struct field snapshot_version_fields[];
extern const struct field snapshot_recovery_fields[];
extern const struct field snapshot_pause_fields[];
extern const struct field snapshot_merge_fields[];
extern const struct field snapshot_worker_fields[];
extern const struct field snapshot_copy_fields[];
extern const struct field snapshot_source_sandbox_fields[];
extern const struct field snapshot_config_change_fields[];

#endif
