/* SPDX-License-Identifier: Apache-2.0
 * registry/backups.h in snapshots: rows of snapshot_extras.c. Private to
 * command/. */
#ifndef QUORATE_COMMAND_BACKUPS_EXTRA_H
#define QUORATE_COMMAND_BACKUPS_EXTRA_H

#include "command/command.h"
#include "command/snapshot_fields.h"

void backups_extra_put(const struct command_machine *machine, struct buf *bytes,
                       const void *item);
int backups_extra_take(struct command_machine *machine, struct fields *fields,
                       void *item) MUST_USE;

void repositories_extra_put(const struct command_machine *machine,
                            struct buf *bytes, const void *item);
int repositories_extra_take(struct command_machine *machine,
                            struct fields *fields, void *item) MUST_USE;

#endif
