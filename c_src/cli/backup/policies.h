/* SPDX-License-Identifier: Apache-2.0
 * The enforced isolation policies in backups. Errors as in session.h. Private
 * to cli/. */
#ifndef QUORATE_CLI_BACKUP_POLICIES_H
#define QUORATE_CLI_BACKUP_POLICIES_H

#include "backup/manifest.h"
#include "cli/job.h"
#include "registry/enforced.h"

/* Appends them to a manifest, after the sandboxes, so that it has the policy of
 * each. */
int policies_save(struct member_session *session,
                  struct buf *manifest) MUST_USE;

/* Reads them. The caller closes the table, also after an error. */
int policies_read(const struct manifest *manifest,
                  struct enforced *ret_all) MUST_USE;

/* Adds the records to the cluster: those that a job selects, or with NULL all.
 * It must precede the sandboxes. */
int policies_restore(struct member_session *session,
                     const struct manifest *manifest,
                     const struct backup_job *selecting) MUST_USE;

#endif
