/* SPDX-License-Identifier: Apache-2.0
 * Prints each command of the log on one line, for commands.sh: its cluster
 * version, its row, and the encoding and the limits of each field. */
#include "command/command_fields.h"

#include <inttypes.h>
#include <stdio.h>

#define LIST(...)              \
    (const struct field[])     \
    {                          \
        __VA_ARGS__, NO_FIELDS \
    }
#define ROW(name, number, since, apply, fields, repeat, effect)        \
    {since, #number " " #name " " #fields " " #repeat " " #effect ":", \
     LIST fields},

static const struct {
    int version;
    const char *row;
    const struct field *fields;
} commands[] = {COMMAND_TABLE(ROW)};

static const char *const kinds[] = {[FIELD_BYTES] = "bytes",
                                    [FIELD_U8] = "u8",
                                    [FIELD_U32] = "u32",
                                    [FIELD_U64] = "u64",
                                    [FIELD_REPLICAS] = "replicas"};

int main(void)
{
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        printf("%d %s", commands[i].version, commands[i].row);
        for (const struct field *field = commands[i].fields;
             field->kind != FIELD_END; field++) {
            printf(" %s %" PRIx64 "..%" PRIx64, kinds[field->kind], field->min,
                   field->max);
        }
        printf("\n");
    }
    return 0;
}
