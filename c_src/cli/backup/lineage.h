/* SPDX-License-Identifier: Apache-2.0
 * How a cluster relates to the cluster of a backup. */
#ifndef QUORATE_CLI_BACKUP_LINEAGE_H
#define QUORATE_CLI_BACKUP_LINEAGE_H

#include "cli/backup/cluster.h"
#include "cli/client/job.h"

/* Fails the job if this cluster's backup may not follow the newest backup. */
[[nodiscard]] int backup_check_lineage(struct backup_job *job,
                                       const struct cluster_view *view,
                                       const struct backup_summary *newest);

/* Returns whether it may also be in the same series. */
bool backup_continues_series(const struct cluster_view *view,
                             const struct backup_summary *newest);

/* After a restore the old cluster is gone, but its rows may be in the same
 * database. A new node would then find two predecessors, and take over from
 * neither. */
void backup_dismiss_old(struct backup_job *job,
                        const struct backup_cluster *old);

#endif
