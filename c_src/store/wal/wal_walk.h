/* SPDX-License-Identifier: Apache-2.0
 * Reads the files of a write-ahead log in order, checks that they are one log
 * without a gap, and passes each record to a visitor. Changes nothing.
 *
 * Where a record is not good:
 *   nothing valid follows                  torn tail: where writing continues
 *   a later record says that this one      damage: ERR_CORRUPT
 *     was on disk, or a file follows
 *   only records of the same write follow  torn if a disk sector of it was
 *     (never reported as done, if torn)    never written, else damage
 *
 * The first files may be missing if a snapshot covers their entries. Those of
 * them that remain before a gap are ignored. */
#ifndef QUORATE_STORE_WAL_WAL_WALK_H
#define QUORATE_STORE_WAL_WAL_WALK_H

#include "base/buf.h"
#include "store/wal/wal_record.h"
#include "store/wal/wal_segment.h"

#include <stddef.h>
#include <stdint.h>

/* A file with a header. */
struct wal_walk_file {
    struct wal_segment_header header;
    size_t size; /* bytes */
};

/* A record and its place, borrowed for the call. */
struct wal_walk_record {
    uint64_t number; /* of the file */
    size_t offset;
    const struct wal_record *record;
    const struct wal_payload *payload; /* its decoded payload */
};

/* The callbacks. An error of one ends the walk, and is its result. */
struct wal_visitor {
    int (*file)(void *arg, const struct wal_walk_file *file); /* may be NULL */
    int (*record)(void *arg, const struct wal_walk_record *record);
    void *arg;
};

struct wal_walk {
    const char *dir;     /* for messages */
    int dir_fd;          /* open on `dir` */
    struct buf *error;   /* gets an error in one line; may be NULL */
    uint64_t covered;    /* index of the newest snapshot; 0: none */
    bool is_cover_known; /* false: `covered` is unknown, and not checked */
    bool is_begun;       /* a file with a header and the mark must exist */

    uint64_t term;        /* of the last record, or in the file's header */
    uint64_t voted_for;   /* idem */
    uint64_t first_index; /* of the first entry; above last_index: there are no
                             entries */
    uint64_t last_index;
    uint64_t sequence;     /* of the next record */
    uint64_t first_number; /* of the first file with a header; 0: none */
    uint64_t last_number;  /* of the last file with a header */
    uint64_t unbegun;      /* of the prepared file after it; 0: none */
    uint64_t marked;       /* the number in the mark; 0: there is no mark */
    size_t last_end;       /* end of its valid records */
    size_t last_unproven;  /* offset of records without proof of a flush */
    size_t last_size;      /* of that file */
    size_t last_dirty_end; /* offset after its last non-zero byte */
};

/* Reads the log. The caller sets the first six fields; the others describe the
 * end of the walk. 0, ERR_CORRUPT, ERR_UNSUPPORTED, ERR_IO, ERR_NOMEM,
 * ERR_LIMIT, or the result of a visitor; `error` has a line for the first two
 * errors. */
[[nodiscard]] int wal_walk(struct wal_walk *walk,
                           const struct wal_visitor *visitor);

#endif
