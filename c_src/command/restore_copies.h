/* SPDX-License-Identifier: Apache-2.0
 * Conflict copies in a snapshot. Private to command/. */
#ifndef QUORATE_COMMAND_RESTORE_COPIES_H
#define QUORATE_COMMAND_RESTORE_COPIES_H

#include "base/attr.h"
#include "command/command_restore.h"
#include "command/snapshot_fields.h"

#include <stdbool.h>

/* Adds the copy of a record. ERR_MALFORMED, ERR_NOMEM. */
int restore_add_copy(struct command_restore *restore,
                     struct fields *fields) MUST_USE;

/* Checks that all copies were there, that each restarting sandbox has exactly
 * one copy for it, and that there are no others. */
bool restore_has_copies(const struct command_restore *restore);

#endif
