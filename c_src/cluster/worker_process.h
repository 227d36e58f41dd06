/* SPDX-License-Identifier: Apache-2.0
 * The operating-system process that has a worker's lease, as stored in the log,
 * so that any member on its host can tell whether it is gone. Proof: the kernel
 * with this boot id has no process with this number and start time in this
 * process namespace. A node's name or address proves nothing, because both can
 * appear on another host while the first one is cut off.
 *
 *   boot_id, space: blocks | pid:64 start_time:64 creation:32 | host: block
 *   [features:8, if there are any; since cluster version 4] */
#ifndef QUORATE_CLUSTER_WORKER_PROCESS_H
#define QUORATE_CLUSTER_WORKER_PROCESS_H

#include "base/buf.h"
#include "base/bytes.h"

#include <stdint.h>

enum { WORKER_PROCESS_TEXT_MAX = 255 }; /* bytes of each text */

/* What an agent has said that it can do, as bits. */
enum {
    WORKER_READS_CHAINS = 1,       /* state/chain.h */
    WORKER_REPEATS_TIMERS = 2,     /* has periodic timers */
    WORKER_HAS_JOB_OPTIONS = 4,    /* registry/outbox.h */
    WORKER_HAS_JOB_STATES = 8,     /* idem; since cluster version 7 */
    WORKER_HAS_DURABLE_TREES = 16, /* no rule of the log reads this */
    /* Every worker has these. The log and members of 0.13 still read them. */
    WORKER_CAPABILITIES = 31,
    /* It has `dist_auto_connect`, so members of 0.13 don't have it pinged. */
    WORKER_CONNECTS_MANUALLY = 32,
};

struct worker_process {
    struct bytes boot_id; /* of the running kernel; empty: unknown */
    struct bytes space;   /* process namespace; idem */
    uint64_t pid;         /* 0: unknown */
    uint64_t start_time;  /* field 22 of /proc/PID/stat */
    uint32_t creation;    /* of the Erlang node; 0: unknown */
    struct bytes host;    /* name and address, for people */
    uint8_t features;
};

/* Encodes a process, without texts that are too long. Errors are the
 * buffer's. */
void worker_process_encode(struct buf *buf,
                           const struct worker_process *process);

/* Decodes a process, which borrows from the bytes. Everything is unknown if
 * they are empty or of another form. */
struct worker_process worker_process_decode(struct bytes bytes);

/* Returns whether an encoded process may get chained sandboxes. */
bool worker_process_reads_chains(struct bytes bytes);

/* Returns whether it may get sandboxes with the option `periodic_timers`. */
bool worker_process_repeats_timers(struct bytes bytes);

/* Returns whether it may get sandboxes with the option `job_options`. */
bool worker_process_has_job_options(struct bytes bytes);

/* Returns whether it may get sandboxes with the option `job_states`. */
bool worker_process_has_job_states(struct bytes bytes);

/* Returns whether `pid` is a process number in the system with these texts. */
bool worker_process_is_on(const struct worker_process *process,
                          struct bytes boot_id, struct bytes space);

/* Returns whether both are known and the same process. */
bool worker_process_is_same(const struct worker_process *a,
                            const struct worker_process *b);

#endif
