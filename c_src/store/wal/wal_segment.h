/* SPDX-License-Identifier: Apache-2.0
 * One file of the write-ahead log, `%016x.wal` by its number (1, 2, ...).
 *
 *   header of 64 bytes   magic:64 version:32 size:32 number:64
 *                        first_sequence:64 term:64 voted_for:64 last_index:64
 *                        crc:32 (of the fields before it), zeros
 *   records              one after the other (store/wal/wal_record.h)
 *   zeros                up to the end
 *
 * A file is first prepared: allocated, filled with zeros and flushed, with its
 * name. So later flushes write no metadata, and unwritten parts read as zeros.
 * The file begins when its header is written and flushed. The last three fields
 * of the header repeat the end of the previous file, so that the log can be
 * read without it. Version 1 had the checksum in their place. Later versions
 * keep magic, version and checksum where they are. */
#ifndef QUORATE_STORE_WAL_WAL_SEGMENT_H
#define QUORATE_STORE_WAL_WAL_SEGMENT_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    WAL_SEGMENT_HEADER_SIZE = 64,
    WAL_SEGMENT_SIZE_MIN = 4096,
    WAL_SEGMENT_BLOCK_SIZE = 4096, /* files have whole blocks */
    WAL_SEGMENT_NAME_SIZE = 21,    /* with the terminating zero */
    WAL_VERSION = 2,
    WAL_VERSION_MIN = 1 /* oldest version that is read */
};

struct wal_segment {
    int fd;          /* -1: none */
    uint64_t number; /* part of the name */
    size_t size;     /* bytes of the file, once it is prepared */
    size_t prepared; /* bytes filled with zeros so far */
    size_t offset;   /* of the next record */
};

struct wal_segment_header {
    uint32_t version; /* set by decoding */
    /* Bytes of the file when it began; set by encoding; 0: unknown. */
    uint32_t size;
    uint64_t number; /* set by encoding: the file's */
    uint64_t first_sequence;
    uint64_t term; /* term, vote and end of the log; 0 in version 1 */
    uint64_t voted_for;
    uint64_t last_index;
};

/* Returns ERR_NO_SPACE or ERR_IO for an errno. */
int wal_segment_status(int number_of_error);

void wal_segment_name(uint64_t number, char ret_name[WAL_SEGMENT_NAME_SIZE]);

/* Rounds a size up to whole blocks. */
size_t wal_segment_round(size_t size);

/* Returns the number of a file by its name, or 0. */
uint64_t wal_segment_number(const char *name);

/* Initializes a segment without a file. */
void wal_segment_init(struct wal_segment *segment);

/* Closes the file. */
void wal_segment_close(struct wal_segment *segment);

/* Closes and removes a file that was never used. */
void wal_segment_discard(struct wal_segment *segment, int dir_fd);

/* Creates the file of `size` bytes, to be prepared. ERR_NO_SPACE, ERR_IO. */
[[nodiscard]] int wal_segment_create(struct wal_segment *segment, int dir_fd,
                                     uint64_t number, size_t size);

/* The same in memory, for a log whose directory was deleted. */
[[nodiscard]] int wal_segment_create_unlinked(struct wal_segment *segment,
                                              uint64_t number, size_t size);

/* Returns whether the open file has no name any more. */
bool wal_segment_is_unlinked(const struct wal_segment *segment);

/* Fills the next part with zeros, and flushes file and directory after the last
 * one. After an error the file can only be discarded. */
[[nodiscard]] int wal_segment_prepare(struct wal_segment *segment, int dir_fd);

bool wal_segment_is_prepared(const struct wal_segment *segment);

/* Makes a prepared segment longer, to be prepared again. */
void wal_segment_extend(struct wal_segment *segment, size_t size);

/* Writes and flushes the header. */
[[nodiscard]] int wal_segment_begin(struct wal_segment *segment,
                                    const struct wal_segment_header *header);

/* Decodes a header. 0; ERR_MALFORMED: not a header; ERR_UNSUPPORTED: another
 * format version. */
[[nodiscard]] int
wal_segment_header_decode(struct bytes bytes,
                          struct wal_segment_header *ret_header);

/* Writes all bytes at `offset`, without a flush. */
[[nodiscard]] int wal_segment_write(const struct wal_segment *segment,
                                    struct bytes bytes, size_t offset);

/* Reads `size` bytes from `offset` on. ERR_IO also if the file ends before. */
[[nodiscard]] int wal_segment_read(int fd, uint8_t *data, size_t size,
                                   size_t offset);

[[nodiscard]] int wal_segment_flush(const struct wal_segment *segment);

#endif
