/* SPDX-License-Identifier: Apache-2.0 */
#include "takeover/origin.h"

/* These texts end a health finding, which has room for 170 bytes of them. */
#define ADDRESS   "its URL had another host, port or database"
#define RELEASE   "it ran in a release, and this node doesn't"
#define ADOPT     "; for production, run `quorate store adopt`; "
#define ON_A_COPY "on a copy of its database, `quorate store start-empty`"
#define ON_THE_ORIGINAL                                                    \
    "else set another `cluster` name (`quorate store start-empty` is for " \
    "copies)"

const char *origin_obstacle(const struct pg_cluster *row,
                            const struct standing *me)
{
    const struct pg_origin *origin = &row->origin;

    if (origin->address == 0) {
        return NULL;
    }
    if (origin->address != me->address) {
        return origin->has_marker ? ADDRESS ADOPT ON_THE_ORIGINAL
                                  : ADDRESS ADOPT ON_A_COPY;
    }
    if (origin->in_release && !me->in_release) {
        return origin->has_marker ? RELEASE ADOPT ON_THE_ORIGINAL
                                  : RELEASE ADOPT ON_A_COPY;
    }
    return NULL;
}

bool origin_forbids_empty_start(const struct pg_cluster *row,
                                const struct standing *me)
{
    return row->origin.has_marker && origin_obstacle(row, me) != NULL;
}

/* A service may suspend an idle database, which erases the marker. */
bool origin_needs_marker(const struct pg_cluster *row,
                         const struct standing *me)
{
    return row->origin.address != 0 &&
           !(row->origin.is_stopped && standing_trusts_service(me));
}
