/* SPDX-License-Identifier: Apache-2.0
 * `struct database` in snapshots: a row of machine_extras. Private to
 * command/. */
#ifndef QUORATE_COMMAND_DATABASE_EXTRA_H
#define QUORATE_COMMAND_DATABASE_EXTRA_H

#include "command/snapshot_extras.h"

void database_extra_put(const struct command_machine *machine,
                        struct buf *bytes, const void *item);
int database_extra_take(struct command_machine *machine, struct fields *fields,
                        void *item) MUST_USE;

#endif
