/* SPDX-License-Identifier: Apache-2.0
 * `quorate backup restore` with --sandbox or --prefix. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_SANDBOXES_H
#define QUORATE_CLI_BACKUP_SANDBOXES_H

#include "cli/backup/cluster.h"
#include "cli/backup/import.h"

/* Creates the selected sandboxes in a running cluster. Those that exist restart
 * with the state in the backup. */
[[nodiscard]] int sandboxes_restore(struct import *import,
                                    const struct cluster_view *target);

#endif
