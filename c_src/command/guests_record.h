/* SPDX-License-Identifier: Apache-2.0
 * The snapshot records of guests and of the own going over
 * (snapshot_record.h). Private to command/. */
#ifndef QUORATE_COMMAND_GUESTS_RECORD_H
#define QUORATE_COMMAND_GUESTS_RECORD_H

#include "base/attr.h"
#include "base/buf.h"
#include "command/command.h"
#include "command/snapshot_fields.h"
#include "command/snapshot_record.h"

#include <stdbool.h>

void going_put(struct buf *bytes, const struct command_machine *machine);
void guest_put(struct buf *bytes, const struct guest *guest);
void guest_put_sandbox(struct buf *bytes, const struct guest_sandbox *sandbox);

/* Restores one of these records. ERR_MALFORMED, ERR_NOMEM. */
int guests_take_record(struct command_machine *machine,
                       enum snapshot_record kind,
                       struct fields *fields) MUST_USE;

/* Returns whether each guest has as many sandboxes as its record says. */
bool guests_are_whole(const struct guests *guests);

#endif
