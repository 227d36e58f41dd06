/* SPDX-License-Identifier: Apache-2.0
 * Optional fields of snapshots, since format 4. They follow the fixed fields of
 * a WORKER or SANDBOX record, and make up the EXTRAS record:
 *
 *   tag (8 bits) | block        in ascending order of the tags
 *
 * A field is left out if it has its default value, which is also its value in
 * older snapshots. Private to command/. */
#ifndef QUORATE_COMMAND_SNAPSHOT_EXTRAS_H
#define QUORATE_COMMAND_SNAPSHOT_EXTRAS_H

#include "base/buf.h"
#include "base/fields.h"
#include "command/command.h"

/* A row of a table, which ends with a row of zeros. `item` is the machine, the
 * worker or the sandbox. */
struct extra {
    uint8_t tag; /* from 1 */
    /* Appends the value, or nothing for the default. */
    void (*put)(const struct command_machine *machine, struct buf *bytes,
                const void *item);
    /* Reads and checks the value; the item is in the registry already. 0,
     * ERR_MALFORMED, ERR_NOMEM. The caller checks fields_end(). */
    int (*take)(struct command_machine *machine, struct fields *value,
                void *item);
    /* In place of the functions: fields of the item. The default is that the
     * first field is 0. */
    const struct field *fields;
};

extern const struct extra machine_extras[];
extern const struct extra worker_extras[];
extern const struct extra sandbox_extras[];

void extras_put(const struct command_machine *machine, struct buf *bytes,
                const struct extra *table, const void *item);

/* Reads `bytes` to their end. ERR_MALFORMED, ERR_NOMEM; ERR_UNSUPPORTED: an
 * unknown tag. */
[[nodiscard]] int extras_take(struct command_machine *machine,
                              struct bytes bytes, const struct extra *table,
                              void *item);

/* Also stored in PostgreSQL (node/postgres/carryover.c). */
extern const struct field backups_result_fields[];
extern const struct field backups_repository_fields[];

#endif
