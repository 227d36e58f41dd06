/* SPDX-License-Identifier: Apache-2.0
 * Assembles a long list from several answers. A member returns a limited number
 * of sandboxes at once, sorted by id. Private to cli/. */
#ifndef QUORATE_CLI_PAGES_H
#define QUORATE_CLI_PAGES_H

#include "base/attr.h"
#include "base/buf.h"
#include "base/bytes.h"

#include <stdbool.h>
#include <stdint.h>

struct pages {
    const char *prefix; /* of the ids; NULL: all sandboxes */
    struct buf rows;    /* raw terms */
    uint32_t count;     /* number of rows */
    struct buf last;    /* last id, as a raw term */
};

void pages_init(struct pages *pages);
void pages_close(struct pages *pages);

/* Appends the options that ask for the next rows. */
void pages_put_options(const struct pages *pages, struct buf *out);

/* Adds the rows of an answer. *ret_has_more: there may be further ones.
 * ERR_MALFORMED: not a list of sandboxes; or errors of the buffer. */
int pages_take(struct pages *pages, struct bytes answer,
               bool *ret_has_more) MUST_USE;

/* Appends all rows as a list. */
void pages_put_list(const struct pages *pages, struct buf *out);

#endif
