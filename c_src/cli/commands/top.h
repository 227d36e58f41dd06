/* SPDX-License-Identifier: Apache-2.0
 * The page of `quorate top`. This header is private to the folder. */
#ifndef QUORATE_CLI_COMMANDS_TOP_H
#define QUORATE_CLI_COMMANDS_TOP_H

#include "base/buf.h"
#include "base/bytes.h"
#include "metrics/heaviest.h"

#include <stddef.h>

/* The calls for one page, in this order. */
enum top_answer {
    TOP_STATUS,
    TOP_MEMBERS,
    TOP_HEAVIEST,
    TOP_HISTORY,
    TOP_SERVERS,
    TOP_ANSWERS
};

struct top_page {
    /* Encoded terms. Older members answer some calls with an error; their
     * values are shown as a dash. */
    struct bytes answers[TOP_ANSWERS];
    const char *target;  /* the member that answered */
    const char *trouble; /* why the page is outdated; NULL: it is current */
    enum heaviest_kind order; /* sort order of the sandboxes */
    size_t width;             /* characters per line */
    size_t height;            /* lines; 0: unlimited */
    bool is_unicode;          /* the terminal supports Unicode */
};

/* Appends the lines. Control characters in ids are replaced. Errors are kept
 * in the buffer. */
void top_put_page(const struct top_page *page, struct buf *text);

/* Writes all answers as one JSON document. */
[[nodiscard]] int top_put_json(const struct top_page *page, struct buf *text);

/* top_curves.c: current load and graphs of the last 15 minutes. */
void top_put_curves(const struct top_page *page, struct buf *text);

/* top_servers.c: the failing and the busiest modules of servers, in at most
 * this many lines. */
void top_put_servers(const struct top_page *page, size_t lines_max,
                     struct buf *text);

#endif
