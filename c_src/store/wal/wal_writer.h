/* SPDX-License-Identifier: Apache-2.0
 * Writes the files of the log on its thread: appends records to the current
 * one, prepares the next one in time, and removes files that a snapshot covers.
 * Private to the log. */
#ifndef QUORATE_STORE_WAL_WAL_WRITER_H
#define QUORATE_STORE_WAL_WAL_WRITER_H

#include "base/buf.h"
#include "metrics/histogram.h"
#include "store/wal/wal.h"
#include "store/wal/wal_direct.h"
#include "store/wal/wal_files.h"
#include "store/wal/wal_recover.h"
#include "store/wal/wal_segment.h"

#include <stdatomic.h>
#include <stdint.h>

/* Waits a short time. False: the log is being closed. */
typedef bool wal_wait_cb(void *arg);

struct wal_writer {
    const struct wal_config *config; /* borrowed */
    int dir_fd;                      /* owned; -1: none */
    wal_wait_cb *wait;               /* called while the disk is full */
    void *wait_arg;
    uint64_t written_sequence;
    struct wal_segment_header position; /* term, vote and end of the log */
    struct wal_files files;             /* the current one is the last */
    struct wal_segment segment;
    struct wal_direct direct; /* for `segment`; if closed, its fd is used */
    bool is_direct;           /* result of the test at the start */
    struct wal_segment next;  /* fd -1: not needed yet */
    bool is_next_failing;
    bool is_cutting_failed;   /* no more files are removed */
    bool is_full;             /* the shell was told so */
    struct histogram flushes; /* until what was written was on disk */
    atomic_uint_fast64_t record_count;
};

void wal_writer_init(struct wal_writer *writer,
                     const struct wal_config *config);
void wal_writer_close(struct wal_writer *writer);

/* Continues where recovery ended. Takes the contents of `tail`, even on
 * failure. */
[[nodiscard]] int wal_writer_start(struct wal_writer *writer,
                                   const struct wal_recovery *recovery,
                                   const struct wal_tail *tail);

/* Seals, writes and flushes unsealed records. 0, or a final error: ERR_IO,
 * ERR_NOMEM; ERR_NO_SPACE if `wait` returned false. */
[[nodiscard]] int wal_writer_run(struct wal_writer *writer,
                                 struct buf *records);

/* Names the current file in the mark. */
void wal_writer_mark(const struct wal_writer *writer);

/* Removes one file if all of its entries are covered up to `released`. Returns
 * whether it did. */
bool wal_writer_cut(struct wal_writer *writer, uint64_t released);

/* Prepares the next part of the next file, if due. */
void wal_writer_prepare(struct wal_writer *writer);

#endif
