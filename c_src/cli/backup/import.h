/* SPDX-License-Identifier: Apache-2.0
 * Selects entries of a backup, and writes them into a cluster
 * (node/backups/README.md). It holds one part of the manifest at a
 * time, to which all indexes refer. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_IMPORT_H
#define QUORATE_CLI_BACKUP_IMPORT_H

#include "backup/reader.h"
#include "base/map.h"
#include "cli/client/job.h"

enum import_progress { IMPORT_DUE, IMPORT_DONE, IMPORT_LEFT_OUT };

struct import {
    struct backup_job *job;
    struct backup_reader reader;
    struct listing erasures;
    size_t part; /* that the next two describe; SIZE_MAX: none */
    /* Its places: sandboxes by id, copies by number. */
    struct map places[2];
    uint8_t *progress;  /* owned; for each place */
    uint64_t run;       /* 0: into a running cluster */
    uint64_t cutoff_ms; /* up to which timers count as overdue; or 0 */
    bool runs_work;     /* --run-work */
    bool drops_timers;
    bool is_lossless;  /* the first restore of a final backup */
    bool is_of_states; /* import_select_states() */
    /* The results. */
    uint64_t done; /* entries that were written */
    uint64_t sandboxes;
    uint64_t ephemeral_locks; /* among those */
    uint64_t copies;
    uint64_t erased;  /* of both, left out */
    uint64_t earlier; /* of both, imported by an interrupted restore */
    uint64_t skipped; /* import_skip() */
    uint64_t labels_skipped;
};

/* Reads the manifest. The caller closes the import,
 * also after an error; a zeroed import may be closed, too. */
[[nodiscard]] int import_open(struct import *import, struct backup_job *job,
                              const struct backup_summary *summary);
void import_close(struct import *import);

/* Finds a sandbox by its id, or a copy by its number, and turns to its part.
 * ERR_NOT_FOUND, without a sentence. */
[[nodiscard]] int import_find(struct import *import,
                              const struct backup_record *record,
                              size_t *ret_index);

/* Visit the parts that may have selected entries; or the entries that are due.
 */
typedef int import_visit_cb(void *arg, size_t index);
[[nodiscard]] int import_each_part(struct import *import,
                                   import_visit_cb *visit, void *arg);
[[nodiscard]] int import_each_due(struct import *import, import_visit_cb *visit,
                                  void *arg);

struct manifest_entry import_entry(const struct import *import, size_t index,
                                   struct backup_record *ret_record);

[[nodiscard]] int import_read_erasures(struct import *import);

/* Reads the erasures, and sets `progress` and the counts by them and by the
 * options --sandbox and --prefix. Fails if an option selects nothing. */
[[nodiscard]] int import_select(struct import *import);

/* The same without conflict copies, and skips unreadable states. */
[[nodiscard]] int import_select_states(struct import *import);

/* Once the erasures are read: finds a sandbox that is readable and not erased.
 */
[[nodiscard]] int import_find_id(struct import *import, struct bytes id,
                                 size_t *ret_index);

/* Leaves out a selected sandbox, with a warning and the exit code 1. */
void import_skip(struct import *import, size_t index, const char *why);

/* Decides from the command line what becomes of jobs, messages and timers. */
void import_choose_work(struct import *import, bool is_copy);

/* Has a server hold the work in its outbox, unless no write is lost. The record
 * then borrows its options from `options`, which the caller closes. */
[[nodiscard]] int import_hold_work(const struct import *import, bool is_copy,
                                   struct backup_record *record,
                                   struct buf *options);

/* Replaces `value` by a stored state, without its timers if it drops them. */
[[nodiscard]] int import_copy_state(struct import *import, struct bytes id,
                                    struct bytes state, struct buf *value);

/* Restores the backup into an empty cluster, or continues that. Its epochs
 * continue above `epoch`. `ancestors`: ids of clusters, 64 bits each. */
[[nodiscard]] int import_cluster(struct import *import,
                                 struct member_session *session, uint64_t epoch,
                                 struct bytes ancestors);

#endif
