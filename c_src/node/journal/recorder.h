/* SPDX-License-Identifier: Apache-2.0
 * The ownership journal of this member: what is recorded, and when
 * (verify/README.md). No function can fail or block. A
 * journal that is too slow or has no space records the loss itself. */
#ifndef QUORATE_NODE_JOURNAL_RECORDER_H
#define QUORATE_NODE_JOURNAL_RECORDER_H

#include "base/buf.h"
#include "command/command.h"
#include "io/sys.h"
#include "journal/record.h"
#include "placement/placement.h"
#include "state/coordinator.h"
#include "store/state/state_db.h"

#include <stdint.h>

struct journal;
struct node;

extern const struct part recorder_part;

/* One run of a worker: from the attach of its agent to its end. */
struct recorder_run {
    struct bytes worker;
    struct bytes incarnation;
    uint64_t lease;
};

/* A worker that the leader proposes for a sandbox. `prior`: the epoch of its
 * last ownership; 0: none. */
struct recorder_choice {
    struct bytes id;
    uint64_t prior;
    const struct worker *worker;
    uint32_t score_milli;
    size_t candidate_count;
};

/* Locks the directory of the journal, if it has one of its own. Errors and
 * texts are those of sys_lock_dir(). */
[[nodiscard]] int recorder_lock(struct node *node, struct buf *error);

/* Opens the journal after the state was restored. On error the member continues
 * without a journal, and logs it. `cluster`: its number; 0: not known yet. */
void recorder_begin(struct node *node, uint64_t cluster);

/* Says which cluster this member belongs to, as soon as that is known. */
void recorder_set_cluster(struct node *node, uint64_t cluster);

/* Records an order before it is sent. */
void recorder_ordered(struct node *node, enum journal_type type,
                      const struct recorder_run *run, struct bytes id,
                      uint64_t epoch);

/* Records that everything of a worker's run has ended. FENCED: except its
 * available sandboxes. */
void recorder_death(struct node *node, const struct recorder_run *run,
                    enum journal_cause cause);
/* Records the same for the run that has the worker's lease. NONE: already
 * recorded. */
void recorder_gone(struct node *node, const struct worker *worker,
                   enum journal_cause cause);
void recorder_killed(struct node *node, const struct recorder_run *run, int rv);

/* Records what this replica stored. Called on the writer thread of the
 * states. */
void recorder_stored(struct node *node, enum state_db_change change,
                     struct bytes id, uint64_t epoch, uint64_t seq);

/* Records what a majority stored for this coordinator. */
void recorder_acknowledged(struct node *node, struct bytes id,
                           struct state_version version);
void recorder_sealed(struct node *node, struct bytes id, uint64_t epoch,
                     struct state_version found);

/* Records a takeover by `postgres_failover`, in the entry of this epoch. */
void recorder_succeeded(struct node *node, uint64_t epoch, uint64_t predecessor,
                        const char *cause);

void recorder_placed(struct node *node, const struct recorder_choice *choice);

#endif
