/* SPDX-License-Identifier: Apache-2.0
 * Snapshots of the state machine. They are taken when the log has grown, sent
 * to members that lack removed entries, and installed there.
 *
 * - snapshot.c: takes a snapshot, a piece per turn. The thread of
 *   store/snapshot/snapshots.h writes it; then the log is shortened.
 * - snapshot_move.c: sends and receives chunks.
 * - snapshot_install.c: builds a machine from bytes, at the start or to replace
 *   the current one, which is then freed piece by piece.
 *
 * Private to node/consensus/. */
#ifndef QUORATE_NODE_CONSENSUS_SNAPSHOT_H
#define QUORATE_NODE_CONSENSUS_SNAPSHOT_H

#include "base/buf.h"
#include "base/list.h"
#include "command/command.h"
#include "command/command_snapshot.h"
#include "node/consensus/consensus.h"
#include "raft/raft.h"
#include "store/snapshot/snapshots.h"

#include <stdint.h>

enum {
    SNAPSHOT_SLICE = 512 * 1024,            /* bytes encoded per turn */
    SNAPSHOT_QUEUE_MAX = 4 * 1024 * 1024,   /* bytes that wait for the disk */
    SNAPSHOT_BUFFER_MAX = 64 * 1024 * 1024, /* bytes that are not queued yet */
    SNAPSHOT_TAKE_APART = 4096,             /* records freed per turn */
    SNAPSHOT_RETRY_MS = 10000,              /* after a failure */
    SNAPSHOT_RETRY_MAX_MS = 320000,         /* after many failures */
    SNAPSHOT_SENDS_MAX = 64,                /* chunks being read */
};

struct node;
struct snapshot_job;

struct consensus_snapshot {
    struct snapshots *disk;

    /* The own snapshot in progress. */
    struct command_snapshot making;
    struct raft_snapshot about; /* index 0: none in progress */
    bool is_begun;              /* has a file */
    bool is_finishing;          /* everything is queued */
    bool is_wanted;             /* needed even if the log is short */
    uint64_t log_bytes;         /* applied since the last one began */
    size_t records_peak;        /* sandboxes and names, since then */
    uint64_t began_ms;
    uint64_t retry_ms;    /* not before */
    uint64_t needed_told; /* to the disk */
    uint64_t released;    /* by consensus_replace_segments() */

    /* Snapshots to other members, and from one. */
    struct list sends; /* chunks being read */
    uint32_t send_count;
    uint64_t send_number;
    uint64_t failed_transfer;    /* to report to the engine; 0: none */
    struct snapshot_job *load;   /* the machine being built; NULL: none */
    uint64_t load_transfer;      /* the transfer of `load` and `fresh` */
    struct raft_snapshot coming; /* the snapshot of `load` and `fresh` */
    struct command_machine fresh;
    bool is_fresh; /* `fresh` is complete and can be installed */
    struct command_machine old;
    bool is_old; /* `old` is being freed */

    struct consensus_snapshots told; /* for status */
};

/* Restores the newest intact snapshot, and logs damaged ones. `ret_snapshot`
 * has index 0 if there is none; `ret_error` then describes the damage of the
 * newest one, if any. ERR_IO, ERR_NOMEM: the member can't start. */
[[nodiscard]] int consensus_snapshot_restore(struct node *node,
                                             struct raft_snapshot *ret_snapshot,
                                             struct buf *ret_error);

/* Starts the disk thread. */
[[nodiscard]] int consensus_snapshot_open(struct node *node, struct buf *error);
void consensus_snapshot_close(struct node *node); /* also if it isn't open */

/* Handles the results of the disk thread, and continues what is in progress. */
void consensus_snapshot_tick(struct node *node);

/* Carries out the engine's effects on snapshots, after all other effects. */
void consensus_snapshot_carry_out(struct node *node,
                                  const struct raft_effects *effects);

/* --- Between the files ---------------------------------------------------- */

/* Replaces the state with the received one: the effect `restore`. */
void consensus_snapshot_install(struct node *node);

void consensus_snapshot_meta(const struct raft_snapshot *snapshot,
                             struct snapshot_meta *ret_meta);

/* Handles a result of the disk thread on a sent or received snapshot. */
void consensus_snapshot_moved(struct node *node,
                              struct snapshots_result *result);
void consensus_snapshot_move_tick(struct node *node);
void consensus_snapshot_move_close(struct node *node);

/* Begins to build a machine from the received snapshot on disk. */
[[nodiscard]] int consensus_snapshot_load(struct node *node);
void consensus_snapshot_take_apart(
    struct node *node); /* frees a piece of `old` */
void consensus_snapshot_install_close(struct node *node);

/* Cancels the own snapshot in progress, if any. */
void consensus_snapshot_give_up(struct node *node);

#endif
