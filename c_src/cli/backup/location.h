/* SPDX-License-Identifier: Apache-2.0
 * Keeps a backup from going to the wrong place. The cluster records the
 * repositories that it has used, so it notices a share that is not mounted.
 * Errors as in cli/client/job.h. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_LOCATION_H
#define QUORATE_CLI_BACKUP_LOCATION_H

#include "cli/backup/cluster.h"
#include "cli/client/job.h"

/* Opens or creates the command's repository for a backup of this cluster. It
 * writes nothing if it refuses. */
[[nodiscard]] int location_open(struct backup_job *job,
                                const struct cluster_view *view);

/* Records that the command's repository has this backup. A failure is only a
 * warning. */
void location_note(struct backup_job *job, const struct backup_name *name);

#endif
