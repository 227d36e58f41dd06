/* SPDX-License-Identifier: Apache-2.0
 * One file of the write-ahead log in memory, and the decision whether a bad
 * record in it is a torn write or damage. */
#ifndef QUORATE_STORE_WAL_WAL_SCAN_H
#define QUORATE_STORE_WAL_WAL_SCAN_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

struct wal_scan {
    uint64_t number; /* of the file */
    /* Mapped, so that closing returns the memory to the system. */
    uint8_t *data;
    size_t size;
    size_t end; /* after the last valid record */
};

/* The records after a bad one. */
struct wal_aftermath {
    bool is_followed; /* a valid record follows */
    bool is_proven;   /* one of them says that the bad one was on disk */
};

/* Reads the file. ERR_IO, ERR_NOMEM, ERR_LIMIT (far too big). */
[[nodiscard]] int wal_scan_open(int dir_fd, uint64_t number,
                                struct wal_scan *scan);
void wal_scan_close(struct wal_scan *scan);

/* Returns the bytes from `offset` (0..size) on. */
struct bytes wal_scan_from(const struct wal_scan *scan, size_t offset);

/* Returns the offset after the last non-zero byte; at least `start`. */
size_t wal_scan_dirty_end(const struct wal_scan *scan, size_t start);

/* Searches from `offset` on for records of `sequence` or later. */
struct wal_aftermath wal_scan_look_behind(const struct wal_scan *scan,
                                          size_t offset, uint64_t sequence);

/* Returns whether a disk sector within these bytes still has its prepared
 * zeros, so it was never written. */
bool wal_scan_has_unwritten_sector(const struct wal_scan *scan, size_t offset,
                                   size_t size);

#endif
