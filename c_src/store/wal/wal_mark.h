/* SPDX-License-Identifier: Apache-2.0
 * The file `log` has the number of the newest file of the write-ahead log.
 * Without it, missing files at the end would go unnoticed.
 *
 *   newest 0000000000000003\n      written over in place, when a file begins
 *
 * It is written after the new file's header. After a crash between the two it
 * has the number of the previous file. */
#ifndef QUORATE_STORE_WAL_WAL_MARK_H
#define QUORATE_STORE_WAL_WAL_MARK_H

#include <stdint.h>

#define WAL_MARK_NAME "log"

/* Writes and flushes. ERR_NO_SPACE, ERR_IO. */
[[nodiscard]] int wal_mark_put(int dir_fd, uint64_t newest);

/* Reads the number. ERR_NOT_FOUND: there is no such file; ERR_MALFORMED;
 * ERR_IO. */
[[nodiscard]] int wal_mark_get(int dir_fd, uint64_t *ret_newest);

#endif
