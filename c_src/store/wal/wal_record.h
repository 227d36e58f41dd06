/* SPDX-License-Identifier: Apache-2.0
 * A record of the write-ahead log: one raft_persist.
 *
 *   header_crc:32   of the other header fields
 *   size:32         of the payload
 *   sequence:64     1, 2, 3, ... over all segments
 *   flushed:64      all records below this sequence were on disk before this
 *                   one was written
 *   payload_crc:32  of the payload
 *   flags:32        1: the payload begins with a base
 *   payload         [base_index:64 base_term:64]
 *                   term:64 voted_for:64 truncate_from:64 first_index:64
 *                   count:32, count times { term:64 type:8 size:32 data }
 *
 * A base voids all earlier entries. The next entry follows the one with that
 * index and term, the last one that a snapshot covers.
 *
 * Numbers are big-endian. Records begin at multiples of 8 and are padded with
 * zeros. `flushed` tells a torn tail from damage: a bad record may be removed
 * only if no later record says that it was on disk. */
#ifndef QUORATE_STORE_WAL_WAL_RECORD_H
#define QUORATE_STORE_WAL_WAL_RECORD_H

#include "base/buf.h"
#include "base/bytes.h"
#include "raft/raft.h"

#include <stddef.h>
#include <stdint.h>

enum {
    WAL_RECORD_HEADER_SIZE = 32,
    WAL_RECORD_ALIGNMENT = 8,
    WAL_RECORD_PAYLOAD_MAX = 16 * 1024 * 1024
};

/* The start of a log without its earlier entries. */
struct wal_base {
    uint64_t index; /* of the entry before the first one */
    uint64_t term;
};

struct wal_record {
    uint64_t sequence;
    uint64_t flushed;
    uint32_t flags;
    struct bytes payload; /* borrowed */
    size_t size;          /* of the whole record with its padding */
};

struct wal_payload {
    bool has_base;
    struct wal_base base;
    uint64_t term;
    uint64_t voted_for;
    uint64_t truncate_from;
    uint64_t first_index; /* 0 if there are no entries */
    uint32_t entry_count;
    struct bytes entries; /* borrowed, checked */
};

/* Appends a record. wal_record_seal() sets its checksums. */
void wal_record_put(struct buf *buf, uint64_t sequence,
                    const struct raft_persist *persist);

/* Reads the fields of the unsealed record at `data`, without decoding its
 * entries. */
void wal_record_peek(const uint8_t *data, struct wal_payload *ret_payload);

/* Returns the size of the unsealed record at `data`, with its padding. */
size_t wal_record_size(const uint8_t *data);

/* Sets `flushed` and the checksums of the record at `data`. */
void wal_record_seal(uint8_t *data, uint64_t flushed);

/* Reads the record at the start of `bytes`: 0; ERR_TRUNCATED (its end is
 * missing); ERR_MALFORMED (no valid header); or ERR_CORRUPT (valid header,
 * damaged payload; `ret_record` is set). */
[[nodiscard]] int wal_record_read(struct bytes bytes,
                                  struct wal_record *ret_record);

/* Decodes the payload of a record: 0 or ERR_MALFORMED. */
[[nodiscard]] int wal_payload_decode(const struct wal_record *record,
                                     struct wal_payload *ret_payload);

/* Reads the next entry of a decoded payload. The caller sets `index`. */
void wal_payload_next(struct cursor *cursor, struct raft_entry *ret_entry);

#endif
