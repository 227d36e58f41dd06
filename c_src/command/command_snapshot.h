/* SPDX-License-Identifier: Apache-2.0
 * Takes a snapshot of a command machine: encodes its state at one index, piece
 * by piece, while further commands are applied.
 *
 *   begin ──> make, take, make, take, ... ──> whole
 *
 * An item that is about to change is encoded first (registry/iterator.h), so
 * applying commands adds to the bytes as well. The caller must take them: once
 * more than `size_max` bytes wait, the snapshot fails, and the machine
 * continues without it.
 *
 * The format is in snapshot_record.h; snapshot_load.h reads it. */
#ifndef QUORATE_COMMAND_COMMAND_SNAPSHOT_H
#define QUORATE_COMMAND_COMMAND_SNAPSHOT_H

#include "base/buf.h"
#include "command/command.h"

struct command_snapshot {
    struct command_machine *machine; /* NULL: there is no snapshot */
    struct buf bytes; /* encoded; the caller takes and clears them */
    uint64_t record_count;
    /* Of the format, SNAPSHOT_STATE_...: all members of the cluster can read
     * it, since it is that of the cluster's version at the start. */
    uint32_t version;
    bool is_whole; /* `bytes` has the end of the snapshot */
};

/* Initializes it without a snapshot. */
void command_snapshot_init(struct command_snapshot *snapshot);

/* Begins a snapshot of the machine's current state; there is only one at a
 * time. Members, sessions and workers are encoded at once, at most 5 MiB.
 * ERR_NOMEM, ERR_LIMIT. */
[[nodiscard]] int command_snapshot_begin(struct command_snapshot *snapshot,
                                         struct command_machine *machine,
                                         size_t size_max);

/* Continues until `bytes` has `size` bytes or the end of the snapshot.
 * ERR_NOMEM, ERR_LIMIT, also if the error occurred while a command was applied.
 * After an error, and after the end, there is no snapshot any more. */
[[nodiscard]] int command_snapshot_make(struct command_snapshot *snapshot,
                                        size_t size);

/* Drops the snapshot, and frees the bytes. */
void command_snapshot_close(struct command_snapshot *snapshot);

#endif
