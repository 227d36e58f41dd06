/* SPDX-License-Identifier: Apache-2.0
 * Writes that bypass the page cache: one call writes records and makes them
 * durable (O_DIRECT with O_DSYNC), instead of two. Private to the log.
 *
 *   file     |  block  |  block  |  block  |       such calls write whole
 *   records   ----------------++++++++                 blocks
 *   written            |  block  |  block  |
 *                       -------++++++++000
 *
 * The block with the end of the last record is written again together with the
 * following records. Its old bytes (-) are kept in memory and don't change.
 *
 * The result on disk, even after a power cut, is the same as with the page
 * cache, which writes whole pages too. Headers, zeros, names, and everything
 * that was read at the start are flushed through the cache before the first
 * such write. If the file system refuses O_DIRECT, the log is written through
 * the cache. */
#ifndef QUORATE_STORE_WAL_WAL_DIRECT_H
#define QUORATE_STORE_WAL_WAL_DIRECT_H

#include "base/bytes.h"
#include "store/wal/wal_segment.h"

#include <stddef.h>
#include <stdint.h>

enum {
    WAL_DIRECT_SIZE_MAX = 1024 * 1024 /* bytes of one write */
};

struct wal_direct {
    int fd;          /* owned; -1: none */
    size_t offset;   /* of the next record */
    uint8_t *memory; /* owned; NULL: not needed yet */
    uint8_t *blocks; /* aligned part of `memory`; begins with the block of
                        `offset` */
};

void wal_direct_init(struct wal_direct *direct);

/* Closes it, opened or not. */
void wal_direct_close(struct wal_direct *direct);

/* Continues at the end of a segment, whose contents are prepared and on disk.
 * Closes the previous segment. ERR_UNSUPPORTED: not possible on this file
 * system; ERR_NOMEM; ERR_IO, ERR_NO_SPACE. After an error nothing is open. */
[[nodiscard]] int wal_direct_open(struct wal_direct *direct, int dir_fd,
                                  const struct wal_segment *segment);

/* Tests direct writing: writes the last block again, unchanged.
 * ERR_UNSUPPORTED: not possible with this block size; ERR_IO, ERR_NO_SPACE. */
[[nodiscard]] int wal_direct_probe(struct wal_direct *direct);

/* Writes the bytes after the first `*done`, and increases `*done` to the number
 * of bytes on disk. After ERR_NO_SPACE the same call continues. ERR_IO is
 * final. */
[[nodiscard]] int wal_direct_write(struct wal_direct *direct,
                                   struct bytes bytes, size_t *done);

#endif
