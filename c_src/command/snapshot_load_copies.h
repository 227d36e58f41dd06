/* SPDX-License-Identifier: Apache-2.0
 * Conflict copies in a snapshot. Private to command/. */
#ifndef QUORATE_COMMAND_SNAPSHOT_LOAD_COPIES_H
#define QUORATE_COMMAND_SNAPSHOT_LOAD_COPIES_H

#include "base/fields.h"
#include "command/snapshot_load.h"

/* Adds the copy of a record. ERR_MALFORMED, ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int snapshot_load_add_copy(struct snapshot_load *load,
                                         struct fields *fields);

/* Checks that all copies were there, that each restarting sandbox has exactly
 * one copy for it, and that there are no others. */
bool snapshot_load_has_copies(const struct snapshot_load *load);

#endif
