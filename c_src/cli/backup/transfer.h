/* SPDX-License-Identifier: Apache-2.0
 * Sends records and their states to a cluster. Errors as in cli/client/job.h.
 * Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_TRANSFER_H
#define QUORATE_CLI_BACKUP_TRANSFER_H

#include "cli/backup/import.h"

/* Sends the entries that are IMPORT_DUE, which become IMPORT_DONE. In a running
 * cluster, sandboxes that exist stay IMPORT_DUE. */
[[nodiscard]] int transfer_entries(struct import *import,
                                   struct member_session *session);

/* Makes a new conflict copy of a sandbox that exists. */
[[nodiscard]] int transfer_copy(struct import *import,
                                const struct backup_record *copy,
                                struct bytes state, uint64_t *ret_number);

#endif
