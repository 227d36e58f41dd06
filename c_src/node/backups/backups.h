/* SPDX-License-Identifier: Apache-2.0
 * The member's side of backups and restores: the module `backup_manager`, which
 * `quorate backup ...` calls (node/backups/README.md).
 *
 *   status.c   the status, metrics, and the steps that are one log command
 *   listing.c  the records of all sandboxes and conflict copies
 *   export.c   reads states
 *   watch.c    finds what has changed during a backup, with reports.c
 *   import.c   creates sandboxes and copies, and writes their states
 *   *_page.c   do the same for many sandboxes in one call; export_page.c with
 *              export_list.c and export_reads.c
 *   alarms.c   reads when restored sandboxes have to wake */
#ifndef QUORATE_NODE_BACKUPS_BACKUPS_H
#define QUORATE_NODE_BACKUPS_BACKUPS_H

#include "node/shared/parts.h"

extern const struct part backups_part;

void backups_turn(struct node *node);

#endif
