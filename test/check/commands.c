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

static const char *const kinds[] = {[ENCODING_BYTES] = "bytes",
                                    [ENCODING_U8] = "u8",
                                    [ENCODING_U32] = "u32",
                                    [ENCODING_U64] = "u64",
                                    [ENCODING_LIST] = "replicas"};

int main(void)
{
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++) {
        printf("%d %s", commands[i].version, commands[i].row);
        for (const struct field *field = commands[i].fields;
             field->encoding != ENCODING_END; field++) {
            const struct field *limits =
                field->item != NULL ? field->item : field;

            printf(" %s %" PRIx64 "..%" PRIx64, kinds[field->encoding],
                   limits->min, limits->max);
        }
        printf("\n");
    }
    return 0;
}
