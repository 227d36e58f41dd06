/* SPDX-License-Identifier: Apache-2.0
 * Reads the write-ahead log back into memory and repairs its tail. All files
 * are read (store/wal/wal_walk.h) before any is changed. */
#ifndef QUORATE_STORE_WAL_WAL_RECOVER_H
#define QUORATE_STORE_WAL_WAL_RECOVER_H

#include "base/buf.h"
#include "store/wal/wal.h"
#include "store/wal/wal_files.h"
#include "store/wal/wal_segment.h"

#include <stddef.h>
#include <stdint.h>

/* The place where writing continues. */
struct wal_tail {
    struct wal_segment segment; /* open; fd is -1 if there is no file yet */
    struct wal_files files;     /* all files with records, including this one */
    uint64_t sequence;          /* of the next record */
};

/* `dir_fd` is open on `config->dir`. Results as in wal_open(). */
[[nodiscard]] int wal_recover(const struct wal_config *config, int dir_fd,
                              struct wal_recovery *ret_recovery,
                              struct buf *ret_error, struct wal_tail *ret_tail);

#endif
