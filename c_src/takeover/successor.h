/* SPDX-License-Identifier: Apache-2.0
 * With `postgres_failover`, a member takes over once it has watched the beat
 * stand still for as long as the terms say (lease_limit.h), with or without a
 * quorum. test/sim/models/adoption.py checks the rules.
 *
 *   watch ──> fence ──> restart as a new cluster ──> SUCCEED ──> adoption
 *               └─ lost ──> restart as a member that joins the winner
 *
 * The fence makes the id of that new cluster the owner of the row. So the new
 * cluster recognizes the row as its own, and doesn't wait again. The leader of
 * a held cluster fences with the id that it has, and needs no restart. */
#ifndef QUORATE_TAKEOVER_SUCCESSOR_H
#define QUORATE_TAKEOVER_SUCCESSOR_H

#include "takeover/standing.h"

/* What the last probe has shown of the row to take over. */
enum row_view {
    ROW_UNREAD,  /* the probe has failed, or there is no row to watch */
    ROW_MISSING, /* although the log has recorded a beat */
    ROW_CURRENT,
    ROW_GONE_BACK, /* this member knows of commits that the database lacks */
};

struct successor {
    struct row_sighting last; /* of the row that this member would take over */
    enum row_view view;
    uint64_t still_ms;        /* for which its beat was seen to stand still */
    struct pg_cluster newest; /* that this member has ever seen of that row */
    uint64_t candidate;       /* the id of the cluster that it would begin */
    uint64_t led_ms;          /* when it last knew a leader */
};

/* What the next probe does. */
enum successor_plan {
    SUCCESSOR_WATCH,
    SUCCESSOR_OBJECT,            /* records that the database has gone back */
    SUCCESSOR_FENCE_HERE,        /* for this member's cluster, which is held */
    SUCCESSOR_FENCE_AND_RESTART, /* for `candidate` */
};

enum successor_outcome {
    SUCCESSOR_UNDECIDED,
    SUCCESSOR_WON,        /* the row belongs to `candidate` */
    SUCCESSOR_SUPERSEDED, /* it belongs to a later cluster */
    SUCCESSOR_MAY_ADOPT,  /* it belongs to this leader's new cluster */
};

/* Return the row that a new cluster has to wait for, and the row that this
 * member would take over; or NULL. */
const struct pg_cluster *
successor_find_predecessor(const struct pg_cluster *rows, uint32_t count);
const struct pg_cluster *successor_find_row(const struct standing *me,
                                            const struct pg_cluster *rows,
                                            uint32_t count, bool starts_empty);

/* Takes in a probe that has read that row. `sent`: the key, generation, server
 * and beat that the member knew when it sent the probe. */
enum successor_outcome successor_see(struct successor *successor,
                                     const struct standing *me,
                                     const struct row_sighting *seen,
                                     const struct database *sent);
/* Any other probe loses sight of it. If it has succeeded, it also misses it. */
void successor_lose_sight(struct successor *successor);
void successor_miss(struct successor *successor, const struct database *stored);

enum successor_plan successor_plan(const struct successor *successor,
                                   const struct standing *me);

/* Returns whether the leases of the row's cluster depend on its beat. */
bool successor_applies(const struct successor *successor);

/* Returns whether this member neither was one of that cluster, nor has fenced
 * it. The rules of origin.h then apply. */
bool successor_is_stranger(const struct successor *successor,
                           const struct standing *me);

/* Return why no member would take over if the beat stopped, and why this member
 * doesn't take over now; or NULL. */
const char *successor_obstacle(const struct successor *successor,
                               const struct standing *me);
const char *successor_why(const struct successor *successor,
                          const struct standing *me);

/* Returns whether a member may join a successor of which it has only heard. */
bool successor_may_follow(const struct standing *me, bool may_serve);

#endif
