/* SPDX-License-Identifier: Apache-2.0
 * Restores many sandboxes with each call. Private to cli/. */
#ifndef QUORATE_CLI_BACKUP_IMPORT_PAGES_H
#define QUORATE_CLI_BACKUP_IMPORT_PAGES_H

#include "cli/backup/import.h"

/* Imports the due sandboxes of the current part into a cluster of version 5
 * that is being restored. Large or unreadable states and conflict copies
 * stay due, for transfer_entries(). */
[[nodiscard]] int import_pages(struct import *import,
                               struct member_session *session);

#endif
