/* SPDX-License-Identifier: Apache-2.0
 * The cluster's tables in backups. Errors as in session.h. */
#ifndef QUORATE_CLI_BACKUP_TABLES_H
#define QUORATE_CLI_BACKUP_TABLES_H

#include "backup/manifest.h"
#include "cli/client/session.h"
#include "command/cluster_tables.h"

/* Appends them to a manifest. It must follow the states, so that the backup has
 * the policy of each sandbox, and each deployment that wrote a state. */
[[nodiscard]] int backup_tables_save(struct member_session *session,
                                     struct buf *manifest);

/* Imports the tables of one stage of the restore `run`. */
[[nodiscard]] int backup_tables_restore(struct member_session *session,
                                        const struct manifest *manifest,
                                        enum table_stage stage, uint64_t run);

#endif
