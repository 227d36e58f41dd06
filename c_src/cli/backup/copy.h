/* SPDX-License-Identifier: Apache-2.0
 * Keeps a cluster that is restored as a copy away from the repository and the
 * database of its source. Errors as in cli/client/job.h. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_COPY_H
#define QUORATE_CLI_BACKUP_COPY_H

#include "cli/backup/cluster.h"
#include "cli/client/job.h"

/* Before the restore: refuses a target that is the source, or shares its
 * database. */
[[nodiscard]] int copy_check_target(struct backup_job *job,
                                    const struct cluster_view *target,
                                    const struct backup_cluster *source);

/* Before a write to the open repository: a copy writes only where the newest
 * backup is its own, or of another copy. */
[[nodiscard]] int copy_check_repository(struct backup_job *job,
                                        const struct cluster_view *view);

#endif
