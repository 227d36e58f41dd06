/* SPDX-License-Identifier: Apache-2.0
 * Reads a list of sandboxes, locks or names, page by page. A member returns a
 * limited number of them at once, sorted by id or name. Private to cli/. */
#ifndef QUORATE_CLI_CLIENT_PAGES_H
#define QUORATE_CLI_CLIENT_PAGES_H

#include "cli/client/ask.h"

struct pages {
    const char *module; /* of the listing; at first quorate:sandboxes/1 */
    const char *function;
    const char *key;      /* by which the rows are sorted; at first "id" */
    const char *prefix;   /* of the ids; NULL: all sandboxes */
    uint64_t answered_ms; /* when the last page arrived */
    struct buf last;      /* last id, as a raw term */
};

void pages_init(struct pages *pages);
void pages_close(struct pages *pages);

/* Appends the options that ask for the next rows. */
void pages_put_options(const struct pages *pages, struct buf *out);

/* Asks for the next rows, as ask() does. */
[[nodiscard]] enum cli_exit pages_ask(struct pages *pages,
                                      struct client *client);

/* Moves past the rows of an answer. *ret_has_more: there may be further ones.
 * ERR_MALFORMED: not a list of such rows; or errors of the buffer. */
[[nodiscard]] int pages_take(struct pages *pages, struct bytes answer,
                             bool *ret_has_more);

#endif
