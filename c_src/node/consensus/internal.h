/* SPDX-License-Identifier: Apache-2.0
 * Private to node/consensus/. */
#ifndef QUORATE_NODE_CONSENSUS_INTERNAL_H
#define QUORATE_NODE_CONSENSUS_INTERNAL_H

#include "metrics/histogram.h"
#include "node/consensus/consensus.h"
#include "node/consensus/snapshot.h"
#include "node/links/links.h"
#include "node/shared/parts.h"
#include "raft/raft.h"
#include "store/wal/wal.h"

#include <stdatomic.h>

enum {
    CONSENSUS_BATCH_SIZE_MAX = 512 * 1024, /* bytes of one proposed entry */
    CONSENSUS_ENTRIES_IN_FLIGHT = 2,       /* proposed, not committed */
    CONSENSUS_WAIT_MS = 10,                /* see consensus_let_wait() */
    CONSENSUS_FREQUENT_MS = 25,   /* between such commands, or none waits */
    CONSENSUS_TIMED_ENTRIES = 4,  /* more than can be in flight */
    CONSENSUS_LATE_TURNS_MAX = 8, /* see log.c, must_read_first() */
};

/* A caller that waits for a proposed command to be applied. */
struct proposal {
    struct list link;
    uint64_t index;
    uint64_t term;
    uint32_t ordinal; /* position of the command in its entry */
    proposal_done_fn *done;
    void *arg;
};

/* An entry that is partly applied (apply.c). */
struct applying {
    uint64_t index;    /* 0: none */
    size_t done_size;  /* bytes of the applied commands */
    uint32_t ordinal;  /* of the next command */
    uint32_t work;     /* units left until the clock is read */
    uint64_t until_us; /* end of the time for this turn */
    uint64_t term;     /* of the last entry that was begun */
    uint64_t epoch_before_term;
    struct command command;
};

struct consensus {
    struct wal *wal;
    struct raft *raft;
    _Atomic uint64_t wal_done_seq; /* written by the writer thread */
    _Atomic int wal_done_status;   /* written by the writer thread */
    _Atomic bool wal_is_full; /* written by the writer thread: no disk space */
    bool is_full;             /* the last reported `wal_is_full` */
    uint64_t make_way_ms;     /* earliest time to offer the leadership again */
    uint64_t wal_seen_seq;    /* reported to the engine */

    struct buf batch; /* commands to propose */
    uint32_t batch_count;
    uint32_t waiting_count; /* of these, the commands that may wait */
    uint64_t batch_due_ms;  /* when they stop waiting */
    uint64_t frequent_until_ms;
    bool is_hurried;     /* until the next entry, or the leader is told */
    bool is_refused;     /* a batch is lost; the parts don't know yet */
    struct buf outgoing; /* commands for the leader, another member */
    struct list batch_proposals; /* struct proposal */
    struct list proposals;       /* struct proposal, by index and ordinal */
    uint64_t proposed_index;     /* the last entry proposed here */

    bool was_leader;
    uint64_t known_leader;   /* last known */
    uint64_t leader_changes; /* since the start */
    uint64_t leader_since_ms;
    uint32_t late_turns; /* turns since a timer of the engine was due */

    /* Lists of struct consensus_read. */
    struct list reads;           /* begun in this turn */
    struct list reads_pending;   /* not confirmed yet; by number */
    struct list reads_confirmed; /* waiting for their index to be applied */
    uint64_t read_number;

    struct applying applying;
    struct consensus_snapshot snapshot;
    struct consensus_updates updates;

    /* Time from the proposal of an entry to its application. */
    struct histogram commits;
    struct {
        uint64_t index;
        uint64_t us;
    } proposed[CONSENSUS_TIMED_ENTRIES];
};

/* Returns the last write that is on disk (disk.c). False: the disk has failed,
 * and the member ends. */
bool consensus_disk(struct node *node, uint64_t *ret_seq);

/* Passes an event to the engine that only fails without memory; the member then
 * ends. */
void consensus_tell(struct node *node, struct raft_event *event);

/* Gives an event to the engine and carries out the effects; errors as in
 * raft_step(). Without memory the member ends. */
int consensus_step(struct node *node, struct raft_event *event,
                   struct raft_effects *effects);

/* --- propose.c ------------------------------------------------------------ */

void consensus_propose_batch(struct node *node);
/* Returns whether the batch has only commands that may still wait. */
bool consensus_batch_waits(const struct node *node);
/* Sends the leader what another member has gathered for it. */
void consensus_send_outgoing(struct node *node);
/* Tells the parts if Raft has refused a batch. No part may be on the stack. */
void consensus_report_refusal(struct node *node);
/* Proposes a batch from another member: 0 or ERR_MALFORMED. */
[[nodiscard]] int consensus_submit_batch(struct node *node, struct bytes batch);
/* Tells the proposers in a list that their commands were lost. */
void consensus_drop_proposals(struct node *node, struct list *proposals);

extern const struct metric consensus_metrics[];

#endif
