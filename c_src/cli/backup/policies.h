/* SPDX-License-Identifier: Apache-2.0
 * The enforced isolation policies in backups. Errors as in session.h. Private
 * to cli/. */
#ifndef QUORATE_CLI_BACKUP_POLICIES_H
#define QUORATE_CLI_BACKUP_POLICIES_H

#include "backup/manifest.h"
#include "cli/client/job.h"
#include "registry/enforced.h"

/* Reads them. The caller closes the table, also after an error. */
[[nodiscard]] int policies_read(const struct manifest *manifest,
                                struct enforced *ret_all);

/* Adds the records that a job selects to the cluster, before its sandboxes. */
[[nodiscard]] int policies_restore(struct member_session *session,
                                   const struct manifest *manifest,
                                   const struct backup_job *selecting);

#endif
