/* SPDX-License-Identifier: Apache-2.0
 * Writes one snapshot file, in pieces of any size. The file has a temporary
 * name until it is complete and on disk. For one thread, which it blocks. */
#ifndef QUORATE_STORE_SNAPSHOT_SNAPSHOT_WRITER_H
#define QUORATE_STORE_SNAPSHOT_SNAPSHOT_WRITER_H

#include "base/buf.h"
#include "store/snapshot/snapshot_file.h"

#include <stdint.h>

struct snapshot_writer {
    int dir_fd; /* borrowed */
    int fd;     /* owned; -1: no file is open */
    enum snapshot_kind kind;
    struct snapshot_meta meta; /* as far as known */
    uint64_t size;             /* bytes appended so far */
    uint64_t chunk_count;      /* chunks written */
    uint32_t checksum;         /* of them */
    struct buf chunk;          /* the incomplete next chunk */
};

void snapshot_writer_init(struct snapshot_writer *writer);

/* Closes the file, and keeps it to be resumed. */
void snapshot_writer_close(struct snapshot_writer *writer);

/* Closes the file and removes it. */
void snapshot_writer_abort(struct snapshot_writer *writer);

/* Begins a new file. For a received snapshot, `meta` has the expected size and
 * checksum (0: unknown). Errors here and below: ERR_NO_SPACE, ERR_IO,
 * ERR_NOMEM; after them only an abort is possible. */
[[nodiscard]] int snapshot_writer_begin(struct snapshot_writer *writer,
                                        int dir_fd, enum snapshot_kind kind,
                                        const struct snapshot_meta *meta);

/* Continues a partly received snapshot with the same index, size and checksum,
 * which must not be 0. Its complete chunks are kept; the rest is wanted from
 * writer->size on. ERR_NOT_FOUND: there is no such file. */
[[nodiscard]] int snapshot_writer_resume(struct snapshot_writer *writer,
                                         int dir_fd,
                                         const struct snapshot_meta *meta);

[[nodiscard]] int snapshot_writer_append(struct snapshot_writer *writer,
                                         struct bytes data);

/* Completes the file, makes it durable and gives it its final name. The caller
 * sets index, term and configuration of `meta`; size and checksum are filled
 * in. ERR_CORRUPT: the received bytes differ from the expected ones. After
 * success no file is open. */
[[nodiscard]] int snapshot_writer_finish(struct snapshot_writer *writer,
                                         struct snapshot_meta *meta);

#endif
