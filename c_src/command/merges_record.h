/* SPDX-License-Identifier: Apache-2.0
 * The snapshot records of source clusters and of the outgoing merge
 * (snapshot_record.h). Private to command/. */
#ifndef QUORATE_COMMAND_MERGES_RECORD_H
#define QUORATE_COMMAND_MERGES_RECORD_H

#include "base/buf.h"
#include "base/fields.h"
#include "command/command.h"
#include "command/snapshot_record.h"

void merges_put_source(struct buf *bytes, const struct merge_source *source);

/* Restores one of these records. ERR_MALFORMED, ERR_LIMIT, ERR_NOMEM. */
[[nodiscard]] int merges_take_record(struct command_machine *machine,
                                     enum snapshot_record kind,
                                     struct fields *fields);

/* Returns whether each source has as many sandboxes as its record says. */
bool merge_sources_are_whole(const struct merge_sources *sources);

#endif
