/* SPDX-License-Identifier: Apache-2.0
 * Finds and reads snapshot files, and checks everything that it returns.
 * Changes no snapshot; blocks the calling thread. */
#ifndef QUORATE_STORE_SNAPSHOT_SNAPSHOT_READER_H
#define QUORATE_STORE_SNAPSHOT_SNAPSHOT_READER_H

#include "base/buf.h"
#include "store/snapshot/snapshot_file.h"

#include <stddef.h>
#include <stdint.h>

struct snapshot_reader {
    int fd; /* owned; -1: closed */
    struct snapshot_meta meta;
    uint64_t position;  /* of snapshot_reader_next() */
    uint32_t checksum;  /* of the chunks read so far */
    uint64_t written_s; /* time of the snapshot: seconds since 1970 */
    struct buf chunk;   /* the last chunk read, with its header */
};

void snapshot_reader_init(struct snapshot_reader *reader);
void snapshot_reader_close(struct snapshot_reader *reader);

/* Opens a complete snapshot, and checks its header, footer and size. Errors
 * here and below: ERR_NOT_FOUND, ERR_CORRUPT, ERR_UNSUPPORTED (another format
 * version), ERR_IO, ERR_NOMEM; `error` (may be NULL) gets a line that says what
 * is wrong and what to do. That line names `dir`. */
[[nodiscard]] int snapshot_reader_open(struct snapshot_reader *reader,
                                       int dir_fd, const char *dir,
                                       uint64_t index, struct buf *error);

/* Reads the next chunk; its data is borrowed until the next call. ERR_NOT_FOUND
 * after the last one: the snapshot is undamaged. */
[[nodiscard]] int snapshot_reader_next(struct snapshot_reader *reader,
                                       struct bytes *ret_data);

/* Appends `size` bytes from `offset` on, which must be inside the snapshot. */
[[nodiscard]] int snapshot_reader_read(struct snapshot_reader *reader,
                                       uint64_t offset, size_t size,
                                       struct buf *data);

/* Writes to `error` (may be NULL) that a chunk of this snapshot is damaged. */
void snapshot_reader_tell(const struct snapshot_reader *reader, const char *dir,
                          struct buf *error);

/* Finds the newest complete snapshot with an index below `below`, by the file
 * names; 0: there is none. ERR_IO. */
[[nodiscard]] int snapshot_newest(const char *dir, uint64_t below,
                                  uint64_t *ret_index);

/* Removes a complete snapshot that can't be used. If that fails, the next start
 * has to check it again. */
void snapshot_remove(int dir_fd, uint64_t index);

/* Removes complete snapshots older than both indexes, and unfinished files up
 * to the index `newest`, whose snapshot is on disk. */
void snapshot_remove_old(const char *dir, int dir_fd, uint64_t newest,
                         uint64_t needed);

#endif
