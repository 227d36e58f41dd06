/* SPDX-License-Identifier: Apache-2.0
 * Writes a backup into a cluster (docs/internals/backup-protocol.md). Private
 * to cli/. */
#ifndef QUORATE_CLI_BACKUP_IMPORT_H
#define QUORATE_CLI_BACKUP_IMPORT_H

#include "backup/reader.h"
#include "base/map.h"
#include "cli/backup_job.h"

struct import {
    struct backup_job *job;
    struct backup_reader reader;
    struct listing erasures;
    /* The places of the manifest: sandboxes by id, copies by number. */
    struct map places[2];
    uint8_t *progress; /* owned; for each place */
    uint64_t run;      /* 0: into a running cluster */
    /* The results. */
    uint64_t sandboxes;
    uint64_t copies;
    uint64_t erased;  /* of both, left out */
    uint64_t earlier; /* of both, imported by an interrupted restore */
    uint64_t labels_skipped;
};

/* Reads the manifest. The caller closes the import,
 * also after an error; a zeroed import may be closed, too. */
int import_open(struct import *import, struct backup_job *job,
                const struct backup_summary *summary) MUST_USE;
void import_close(struct import *import);

/* Finds the place of a sandbox by its id, or of a copy by its number; NULL if
 * the backup doesn't have it. */
const struct manifest_place *import_find(const struct import *import,
                                         const struct backup_record *record);

/* Restores the backup into an empty cluster, or continues that. Its epochs
 * continue above `epoch`. `ancestors`: ids of clusters, 64 bits each. */
int import_cluster(struct import *import, struct member_session *session,
                   uint64_t epoch, struct bytes ancestors) MUST_USE;

/* Restores one sandbox into a running cluster. If it exists, it restarts with
 * the state in the backup, and `*ret_has_replaced` is set. */
int import_sandbox(struct import *import, struct member_session *session,
                   struct bytes id, bool *ret_has_replaced) MUST_USE;

#endif
