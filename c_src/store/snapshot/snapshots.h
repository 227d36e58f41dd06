/* SPDX-License-Identifier: Apache-2.0
 * Reads and writes the snapshots of a data directory in one thread, so that the
 * member never waits for the disk.
 *
 *   own:       begin, append..., finish        ──> SNAPSHOTS_TAKEN
 *   leader's:  store...                        ──> SNAPSHOTS_STORED, each
 *              finish_received                 ──> SNAPSHOTS_RECEIVED
 *   to send:   read                            ──> SNAPSHOTS_READ
 *
 * Requests are carried out in order. Once a snapshot is complete and on disk,
 * older ones and unfinished files are removed. A failed snapshot changes no
 * other one, and the member continues without it.
 *
 * At the start, snapshot_reader.h reads the newest one. */
#ifndef QUORATE_STORE_SNAPSHOT_SNAPSHOTS_H
#define QUORATE_STORE_SNAPSHOT_SNAPSHOTS_H

#include "base/buf.h"
#include "base/bytes.h"
#include "store/snapshot/snapshot_file.h"

#include <stdint.h>

enum {
    SNAPSHOTS_QUEUE_SIZE_MAX = 64 * 1024 * 1024, /* bytes; then ERR_BUSY */
    SNAPSHOTS_QUEUE_COUNT_MAX = 65536,           /* idem */
};

struct snapshots;

/* Called on the thread when there may be a result, or room after ERR_BUSY. */
typedef void snapshots_ready_cb(void *arg);

struct snapshots_config {
    const char *dir; /* exists; locked by the caller */
    snapshots_ready_cb *ready;
    void *arg;
};

enum snapshots_result_type {
    SNAPSHOTS_TAKEN,    /* the own snapshot is on disk; `meta` has size and
                           checksum */
    SNAPSHOTS_STORED,   /* a leader's snapshot is stored up to `end` */
    SNAPSHOTS_RECEIVED, /* the leader's snapshot is on disk */
    SNAPSHOTS_READ,     /* `data` has the requested piece */
};

struct snapshots_result {
    enum snapshots_result_type type;
    int status; /* 0, ERR_NO_SPACE, ERR_CORRUPT, ERR_NOT_FOUND, ERR_NOMEM,
                   ERR_IO */
    struct snapshot_meta meta; /* the index, and what else is known */
    uint64_t end;              /* STORED: the offset after the chunk */
    uint64_t offset;           /* READ */
    uint64_t tag;              /* as in the request; not of TAKEN */
    struct buf data;           /* READ; the caller closes it */
};

/* Starts the thread. 0, ERR_NOMEM, ERR_IO. */
[[nodiscard]] int snapshots_open(const struct snapshots_config *config,
                                 struct snapshots **ret_snapshots);

/* Carries out the waiting requests, and ends the thread. An unfinished snapshot
 * is kept if it is a leader's, and removed if it is the own one. NULL is
 * allowed. */
void snapshots_close(struct snapshots *snapshots);

/* The following functions copy and queue their arguments: 0, ERR_BUSY (the
 * queue is full: try again after the callback), ERR_NOMEM. */

/* Begins the own snapshot, and drops an unfinished one. */
[[nodiscard]] int snapshots_begin(struct snapshots *snapshots, uint64_t index);
[[nodiscard]] int snapshots_append(struct snapshots *snapshots,
                                   struct bytes data);
/* Size and checksum of `meta` are filled in. */
[[nodiscard]] int snapshots_finish(struct snapshots *snapshots,
                                   const struct snapshot_meta *meta);

/* Stores a chunk of a leader's snapshot. `meta` has its index and size, and the
 * checksum if known (else 0). The chunk must begin at 0, or where the previous
 * one ended. With a checksum an unfinished snapshot can also be resumed: for a
 * chunk that doesn't fit, STORED has another `end` than the chunk's, and the
 * next chunk must begin there. */
[[nodiscard]] int snapshots_store(struct snapshots *snapshots,
                                  const struct snapshot_meta *meta,
                                  uint64_t offset, struct bytes data,
                                  uint64_t tag);
[[nodiscard]] int snapshots_finish_received(struct snapshots *snapshots,
                                            const struct snapshot_meta *meta,
                                            uint64_t tag);

/* Reads a piece to be sent, of at most SNAPSHOT_CHUNK_SIZE bytes. */
[[nodiscard]] int snapshots_read(struct snapshots *snapshots, uint64_t index,
                                 uint64_t offset, uint32_t size, uint64_t tag);

/* Keeps complete snapshots from this index on, even if there is a newer one. */
void snapshots_need(struct snapshots *snapshots, uint64_t index);

/* Returns the queued bytes, in both directions. */
uint64_t snapshots_waiting(struct snapshots *snapshots);

/* Takes the next result: 0 or ERR_NOT_FOUND. */
[[nodiscard]] int snapshots_take(struct snapshots *snapshots,
                                 struct snapshots_result *ret_result);

#endif
