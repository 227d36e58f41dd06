/* SPDX-License-Identifier: Apache-2.0 */
#include "takeover/origin.h"

#define COMMANDS                                                         \
    "; for production, run `quorate store adopt`, and on a copy of its " \
    "database, `quorate store start-empty`"

const char *origin_obstacle(const struct pg_cluster *row,
                            const struct standing *me)
{
    if (row->origin.address == 0) {
        return NULL;
    }
    if (row->origin.address != me->address) {
        return "that cluster had another host, port or database in its URL, so "
               "this may be a copy" COMMANDS;
    }
    return row->origin.in_release && !me->in_release
               ? "that cluster ran in a release, and this node doesn't, so it "
                 "may need another URL or `cluster` name" COMMANDS
               : NULL;
}

/* A service may suspend an idle database, which erases the marker. */
bool origin_needs_marker(const struct pg_cluster *row,
                         const struct standing *me)
{
    return row->origin.address != 0 &&
           !(row->origin.is_stopped && standing_trusts_service(me));
}
