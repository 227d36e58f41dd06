/* SPDX-License-Identifier: Apache-2.0
 * The files of the log and the entries in them, to find the files that a
 * snapshot replaces. The last one is written to, and always stays.
 *
 * Replaced entries count too: a file is removed only if the snapshot covers
 * everything that was ever written to it and to earlier files. */
#ifndef QUORATE_STORE_WAL_WAL_FILES_H
#define QUORATE_STORE_WAL_WAL_FILES_H

#include "store/wal/wal_record.h"

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct wal_file {
    uint64_t number;
    uint64_t index_max; /* of its entries; 0: none that counts */
};

struct wal_files {
    struct wal_file *items; /* owned; oldest first */
    size_t count;
    size_t capacity;
    atomic_uint_fast64_t oldest; /* the first number, for other threads */
};

void wal_files_init(struct wal_files *files);
void wal_files_close(struct wal_files *files);

/* Adds a new file. 0 or ERR_NOMEM. */
[[nodiscard]] int wal_files_add(struct wal_files *files, uint64_t number);

/* Notes a record that was written to the last file. A base makes all older
 * entries obsolete. */
void wal_files_note(struct wal_files *files, const struct wal_payload *payload);

/* Removes the first file from the list and, durably, from the directory, if all
 * of its entries are covered up to `index`. 0; ERR_NOT_FOUND if they are not;
 * ERR_IO (it is off the list then, but may still exist). */
[[nodiscard]] int wal_files_cut(struct wal_files *files, int dir_fd,
                                uint64_t index);

#endif
