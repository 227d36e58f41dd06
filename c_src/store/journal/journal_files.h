/* SPDX-License-Identifier: Apache-2.0
 * The files of an ownership journal: lists them, writes to the newest one, and
 * deletes the oldest. Private to journal.c. */
#ifndef QUORATE_STORE_JOURNAL_JOURNAL_FILES_H
#define QUORATE_STORE_JOURNAL_JOURNAL_FILES_H

#include "base/bytes.h"

#include <stddef.h>
#include <stdint.h>

enum { JOURNAL_FILES_KNOWN_MAX = 1024 };

struct journal_files {
    int dir_fd;        /* -1: closed */
    int fd;            /* of the newest file; -1: none */
    size_t size;       /* of that file; whole records only */
    uint64_t size_max; /* bytes of all files */
    uint64_t last;     /* the greatest file number so far */
};

/* Opens the directory and lists its files. On failure nothing is open. 0,
 * ERR_IO. */
[[nodiscard]] int journal_files_open(struct journal_files *files,
                                     const char *dir, uint64_t size_max);
void journal_files_close(struct journal_files *files);

/* Begins a new file with `head`, and deletes the oldest ones. On failure no
 * file is open for writing. 0, ERR_NO_SPACE, ERR_IO. */
[[nodiscard]] int journal_files_begin(struct journal_files *files,
                                      struct bytes head);

/* Appends whole records: all of them or, on failure, none. 0, ERR_NO_SPACE,
 * ERR_IO. */
[[nodiscard]] int journal_files_write(struct journal_files *files,
                                      struct bytes records);

#endif
