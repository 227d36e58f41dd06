/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/commands/local.h"

#include "base/err.h"

#include <inttypes.h>
#include <stdio.h>

int local_exit_code(int err)
{
    switch (err) {
    case 0:
        return CLI_EXIT_OK;
    case ERR_BADARG:
        return CLI_EXIT_USAGE;
    case ERR_EXISTS:
    case ERR_NOT_FOUND:
    case ERR_FORBIDDEN:
        return CLI_EXIT_CONFIG;
    case ERR_IN_USE:
        return CLI_EXIT_TEMPFAIL;
    case ERR_NOMEM:
        return CLI_EXIT_SOFTWARE;
    default:
        return CLI_EXIT_IOERR;
    }
}

int local_end(int rv, struct buf *error)
{
    if (rv != 0) {
        buf_printf(error, "%s", error->size == 0 ? err_text(rv) : "");
        print_sentence(error);
    }
    buf_close(error);
    return rv == ERR_CORRUPT || rv == ERR_UNSUPPORTED ? CLI_EXIT_DATAERR
                                                      : local_exit_code(rv);
}

void pair_hex_id(struct term_map *map, const char *key, uint64_t id)
{
    char digits[17];

    (void)snprintf(digits, sizeof(digits), "%016" PRIx64, id);
    pair_string(map, key, digits);
}
