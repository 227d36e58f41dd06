/* SPDX-License-Identifier: Apache-2.0
 * The output of `quorate log`, for people or programs. Private to cli/. */
#ifndef QUORATE_CLI_OUTPUT_LOG_SHOW_H
#define QUORATE_CLI_OUTPUT_LOG_SHOW_H

#include "base/buf.h"
#include "cli/arguments/options.h"
#include "store/wal/wal_walk.h"

#include <stdint.h>

/* The current file. */
struct log_show_file {
    struct wal_walk_file file;
    uint64_t records;
    uint64_t entries;
    uint64_t first_index; /* index of its first entry */
    uint64_t last_index;
    size_t end; /* end of its last record */
};

struct log_show {
    enum options_output form;
    uint64_t from;    /* first entry to show; 0: all rows */
    uint64_t limit;   /* most rows to show */
    struct buf files; /* lists of maps, still without their ends */
    struct buf rows;
    struct log_show_file file;
    bool has_file;
    uint64_t record_count;
    uint64_t row_count;      /* shown */
    uint64_t row_count_more; /* not shown */
    uint64_t bad_index;      /* first entry of unknown form; 0: none */
};

/* Initializes the output. `limit` 0: no rows. */
void log_show_init(struct log_show *show, enum options_output form,
                   uint64_t from, uint64_t limit);
void log_show_close(struct log_show *show);

/* Add a file and a record. ERR_NOMEM, ERR_LIMIT. */
[[nodiscard]] int log_show_file(void *arg, const struct wal_walk_file *file);
[[nodiscard]] int log_show_record(void *arg,
                                  const struct wal_walk_record *record);

/* Prints the complete output. `problem` describes an error in the log, or is
 * empty. */
[[nodiscard]] int log_show_print(struct log_show *show,
                                 const struct wal_walk *walk,
                                 struct bytes problem);

#endif
