/* SPDX-License-Identifier: Apache-2.0
 * Reads and writes whole ranges of a file, also after short transfers, and
 * recognizes its file system. */
#ifndef QUORATE_STORE_FILE_H
#define QUORATE_STORE_FILE_H

#include "base/bytes.h"

/* 0, ERR_IO, or ERR_TRUNCATED: the file ends before. */
[[nodiscard]] int file_read_at(int fd, uint8_t *data, size_t size,
                               uint64_t offset);

/* False: see errno. */
[[nodiscard]] bool file_write_at(int fd, struct bytes bytes, uint64_t offset);

/* Returns whether `path` is on a file system of one of these types of statfs(),
 * which end with 0. */
bool file_system_is_one_of(const char *path, const uint32_t *types);

#endif
