/* SPDX-License-Identifier: Apache-2.0
 * The calls, errors and exceptions of each module of servers. Workers report
 * them with their keep-alives, and a member passes each report on to the other
 * members, so each of them knows the whole cluster. Nothing is stored, and a
 * lost report is not repeated.
 *
 *   table.c    which modules have a row
 *   reports.c  reads and relays the reports
 *   given_up.c work that fails permanently
 *   answers.c  quorate:server_modules(), and the dashboard's view
 *   metrics.c  for Prometheus */
#ifndef QUORATE_NODE_SERVER_MODULES_SERVER_MODULES_H
#define QUORATE_NODE_SERVER_MODULES_SERVER_MODULES_H

#include "node/shared/parts.h"

extern const struct part server_modules_part;

/* Takes the raw report of an attached worker. Empty bytes are ignored. */
void server_modules_report(struct node *node, struct bytes worker,
                           struct bytes report);

/* Writes the term of /api/servers. An empty name selects all modules. */
void server_modules_put_view(struct node *node, struct bytes name,
                             struct buf *out);

/* With the counts of the last minute. */
struct raising_module {
    struct bytes name;
    uint64_t calls;
    uint64_t raised;
};

/* Finds the modules whose calls keep raising. `*position` begins with 0. */
bool server_modules_next_raising(const struct node *node, size_t *position,
                                 struct raising_module *ret_module);

/* A function of a module that has lately failed too often. */
struct given_up {
    struct bytes module;
    struct bytes function; /* empty: all casts, or work without a name */
    const char *kind;      /* "job", "cast", "task" or "message" */
    uint32_t failed;
    uint32_t count; /* of the last outcomes at that time */
};

/* `*position` begins empty. */
bool server_modules_next_given_up(const struct node *node,
                                  struct bytes *position,
                                  struct given_up *ret_found);

#endif
