/* SPDX-License-Identifier: Apache-2.0
 * The format of a snapshot file, `%016x.snap` by the index of the last entry
 * that it covers. All numbers are big-endian.
 *
 *   header, 4096 bytes   magic:64 version:32 0:32 index:64 term:64 size:64
 *                        checksum:32 configuration_size:32 configuration,
 *                        zeros, crc:32 (of all of it)
 *   chunks               crc:32 size:32 number:64 data; all but the last have
 *                        SNAPSHOT_CHUNK_SIZE bytes of data
 *   footer, 32 bytes     magic:64 chunks:64 size:64 checksum:32 crc:32
 *
 * A chunk's crc covers the index of the snapshot and the rest of the chunk; the
 * checksum covers the crcs of all chunks in order. So every byte is covered,
 * and chunks can't be exchanged. */
#ifndef QUORATE_STORE_SNAPSHOT_SNAPSHOT_FILE_H
#define QUORATE_STORE_SNAPSHOT_SNAPSHOT_FILE_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum {
    SNAPSHOT_VERSION = 1,
    SNAPSHOT_HEADER_SIZE = 4096,
    SNAPSHOT_CHUNK_SIZE = 256 * 1024, /* bytes of data */
    SNAPSHOT_CHUNK_HEADER_SIZE = 16,
    SNAPSHOT_FOOTER_SIZE = 32,
    SNAPSHOT_CONFIGURATION_MAX = 1024, /* bytes */
    SNAPSHOT_NAME_SIZE = 27,           /* with the terminating zero */
};

#define SNAPSHOT_SIZE_MAX (UINT64_C(1) << 40) /* bytes of data */

/* The description of a snapshot, from its header. */
struct snapshot_meta {
    uint64_t index; /* of the last entry that it covers */
    uint64_t term;  /* of that entry */
    uint64_t size;  /* bytes of the state */
    uint32_t checksum;
    uint32_t configuration_size;
    uint8_t configuration[SNAPSHOT_CONFIGURATION_MAX]; /* opaque */
};

/* The states of a snapshot file, by its name. */
enum snapshot_kind {
    SNAPSHOT_WHOLE,    /* .snap */
    SNAPSHOT_OWN,      /* .snap.new: being written */
    SNAPSHOT_RECEIVED, /* .snap.part: being received */
};

void snapshot_name(uint64_t index, enum snapshot_kind kind,
                   char ret_name[SNAPSHOT_NAME_SIZE]);

/* Returns the index of a file with this name and kind; 0: the name is another
 * one. */
uint64_t snapshot_name_index(const char *name, enum snapshot_kind kind);

/* Return the number of chunks, and the size of the file, for `size` bytes of
 * data. */
uint64_t snapshot_chunk_count(uint64_t size);
uint64_t snapshot_file_size(uint64_t size);

/* Returns the offset of a chunk in the file. */
uint64_t snapshot_chunk_offset(uint64_t number);

void snapshot_header_encode(const struct snapshot_meta *meta,
                            uint8_t ret_header[SNAPSHOT_HEADER_SIZE]);

/* Decodes a header. 0; ERR_MALFORMED: damaged, or not a header;
 * ERR_UNSUPPORTED: another format version. */
[[nodiscard]] int snapshot_header_decode(struct bytes header,
                                         struct snapshot_meta *ret_meta);

/* Encodes the header of a chunk. The first 4 bytes are its crc. */
void snapshot_chunk_encode(uint64_t index, uint64_t number, struct bytes data,
                           uint8_t ret_header[SNAPSHOT_CHUNK_HEADER_SIZE]);

/* Checks a chunk with its header. 0 with its data and crc, or ERR_CORRUPT. */
[[nodiscard]] int snapshot_chunk_decode(struct bytes chunk, uint64_t index,
                                        uint64_t number, struct bytes *ret_data,
                                        uint32_t *ret_crc);

/* Adds a chunk to the checksum, which begins with 0. */
uint32_t snapshot_checksum(uint32_t checksum, uint32_t chunk_crc);

void snapshot_footer_encode(const struct snapshot_meta *meta,
                            uint8_t ret_footer[SNAPSHOT_FOOTER_SIZE]);

/* Checks a footer: 0, or ERR_CORRUPT if it doesn't match the header. */
[[nodiscard]] int snapshot_footer_check(struct bytes footer,
                                        const struct snapshot_meta *meta);

#endif
