/* SPDX-License-Identifier: Apache-2.0
 * The pages of backup_manager:export_page and import_page
 * (node/backups/README.md). Since cluster version 5. */
#ifndef QUORATE_API_BACKUP_PAGE_H
#define QUORATE_API_BACKUP_PAGE_H

#include "base/fields.h"
#include "state/version.h"

/* A page to import has two blocks for each sandbox: its record and its state.
 */
enum { IMPORT_PAGE_COUNT_MAX = 512, IMPORT_PAGE_SIZE_MAX = 512 * 1024 };

enum backup_row_content { ROW_RECORD, ROW_VERSION, ROW_STATE };

/* A sandbox in an exported page. Bytes are borrowed. */
struct backup_row {
    enum backup_row_content content; /* each includes those before it */
    uint64_t stamp;                  /* entry_hash() if it is evicted; else 0 */
    struct state_version version;
    struct bytes record;
    struct bytes state;
};

/* Appends a row, except for the bytes of its state, which must follow. */
void backup_row_put_head(struct buf *out, const struct backup_row *row);

bool backup_row_take(struct fields *rows, struct backup_row *ret_row);

#endif
