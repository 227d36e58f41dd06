/* SPDX-License-Identifier: Apache-2.0
 * The ownership journal of a member on disk
 * (verify/README.md): files of records. When there are too
 * many, the oldest one is deleted.
 *
 *   loop, writer of states ──add──▶ buffer ──▶ thread ──▶ newest file
 *
 * Adding a record never waits for the disk. Records that can't be written are
 * counted, and a record JOURNAL_GAP takes their place. Nothing is flushed:
 * records survive the process, but not always a power cut. */
#ifndef QUORATE_STORE_JOURNAL_JOURNAL_H
#define QUORATE_STORE_JOURNAL_JOURNAL_H

#include "base/buf.h"
#include "journal/record.h"

#include <stdint.h>

struct journal;

enum {
    JOURNAL_PARTS = 4,       /* full files that are kept */
    JOURNAL_FILES_MAX = 256, /* files that are kept, even small ones */
    JOURNAL_BUFFER_SIZE_MAX = 4 * 1024 * 1024, /* unwritten bytes */
    JOURNAL_WRITE_MS = 20,       /* time for which records are collected */
    JOURNAL_WRITE_AGAIN_MS = 500 /* after a failure */
};

struct journal_config {
    const char *dir;            /* must exist; locked by the caller */
    uint64_t size_max;          /* bytes of all files */
    struct journal_record open; /* its texts must outlive the journal; `first`
                                   and the clock are filled in. All records get
                                   its `cluster` */
};

/* Begins a new file. ERR_NOMEM, ERR_IO, ERR_NO_SPACE: there is no journal, and
 * `error` has a line for people. */
[[nodiscard]] int journal_open(const struct journal_config *config,
                               struct buf *error, struct journal **ret_journal);

/* Writes the waiting records and a closing one. NULL is allowed. */
void journal_close(struct journal *journal);

/* Adds a record with the current time, from any thread. NULL: does nothing. */
void journal_add(struct journal *journal, const struct journal_record *record);

/* Changes the cluster that later records name. NULL: does nothing. */
void journal_set_cluster(struct journal *journal, uint64_t cluster);

struct journal_status {
    uint64_t records; /* added since the start */
    uint64_t dropped; /* of these, not written */
    int error;        /* current reason why writing fails; 0: it works */
};

/* NULL gives zeros. */
void journal_status(struct journal *journal, struct journal_status *ret_status);

#endif
