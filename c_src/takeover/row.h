/* SPDX-License-Identifier: Apache-2.0
 * A cluster's row in PostgreSQL, with the terms of its takeover. */
#ifndef QUORATE_TAKEOVER_ROW_H
#define QUORATE_TAKEOVER_ROW_H

#include "registry/database.h"

enum {
    PG_NAME_SIZE_MAX = 64, /* of a name as it is shown */
    PG_LEADER_SIZE_MAX = 160,
};

enum { ACTIVE_MS = 5000 }; /* a cluster with a younger beat is running */

/* Why no other cluster may take over. The numbers are stored. */
enum pg_obstacle {
    PG_OBSTACLE_NO_RULE = 0, /* leases don't depend on the beat */
    PG_OBSTACLE_NONE = 1,
    PG_OBSTACLE_MEMBER = 2, /* a member lacks `postgres_failover` */
    PG_OBSTACLE_STATES = 3, /* on the members */
    PG_OBSTACLE_BUSY = 4,   /* a merge, a restore or a final backup */
    PG_OBSTACLE_GONE_BACK = 5,
};

/* The terms of a takeover, which a leader records with each beat: a row of
 * quorate.terms. All zeros without a row for this owner and generation. */
struct pg_terms {
    uint64_t epoch; /* of the leader's log; earlier ones don't replace it */
    uint64_t obstacle;
    uint64_t wait_ms;     /* for which a successor has to watch the beat */
    bool is_released;     /* no worker has a lease, so it needn't wait */
    bool was_released;    /* by the predecessor of an owner that has fenced */
    bool is_synchronous;  /* by the log */
    uint64_t restored_ms; /* see struct backups */
};

/* A row of quorate.origins, about the member that has last made itself the
 * owner or beaten (origin.h). All zeros if that was a member of 0.13. */
struct pg_origin {
    uint64_t address; /* pg_url_address() */
    bool in_release;
    bool is_stopped; /* it was stopping, as the last member */
};

/* A row of quorate.work_holds (node/postgres/work_hold.c). */
struct pg_work_hold {
    uint64_t epoch;     /* it covers the servers from before this; 0: none */
    uint64_t adopted;   /* the owner whose adoption has asked for it; or 0 */
    bool is_pending;    /* some entries may still lack its mark */
    uint64_t cutoff_ms; /* Unix time up to which timers count as overdue */
    uint64_t cutoff_adopted; /* `adopted` of the hold that has set it */
};

/* A row of quorate.clusters. */
struct pg_cluster {
    uint64_t key;
    uint64_t cluster; /* its id, which is not unique */
    uint64_t owner;
    uint64_t generation;
    uint64_t beat;
    uint64_t epoch;         /* the latest that a leader has stored */
    uint64_t changed_epoch; /* of the last creation or deletion of a row */
    /* Somebody has deleted states by SQL, which has made this beat 0; or 0. */
    uint64_t beat_at_deletion;
    uint64_t states;
    uint64_t elsewhere;   /* states on its members */
    uint64_t merges_into; /* id of a cluster, or 0 */
    uint64_t silent_ms;   /* since its last beat, by the server's clock */
    struct database_server server; /* that it has used last */
    bool is_predecessor; /* its states hold a new cluster of the probe's name */
    bool is_rival;       /* it has that name, and its terms hold one too */
    char name[PG_NAME_SIZE_MAX];     /* "": none */
    char leader[PG_LEADER_SIZE_MAX]; /* its node and host; "": not known */
    struct pg_terms terms;
    struct pg_origin origin;
    struct pg_work_hold work_hold;
};

/* The cluster's row at the last probe that has read it. */
struct row_sighting {
    struct pg_cluster row; /* key 0: none */
    struct database_server server;
    uint64_t sent_ms;    /* of that probe */
    uint64_t arrived_us; /* its answer */
};

static inline bool row_stands_still(const struct pg_cluster *was,
                                    const struct pg_cluster *now)
{
    return was->key == now->key && was->owner == now->owner &&
           was->generation == now->generation && was->beat == now->beat;
}

static inline bool row_is_behind(const struct pg_cluster *row,
                                 const struct pg_cluster *other)
{
    return row->key == other->key && (row->generation != other->generation
                                          ? row->generation < other->generation
                                          : row->beat < other->beat);
}

static inline bool server_is_same(const struct database_server *a,
                                  const struct database_server *b)
{
    return a->system == b->system && a->timeline == b->timeline;
}

#endif
