/* SPDX-License-Identifier: Apache-2.0
 * Private to node/postgres/: what a cluster leaves its successor besides the
 * rows of its sandboxes and tables. */
#ifndef QUORATE_NODE_POSTGRES_CARRYOVER_H
#define QUORATE_NODE_POSTGRES_CARRYOVER_H

#include "node/shared/node.h"
#include "registry/id_buf.h"
#include "store/postgres/pg_job.h"

/* The value of a row of quorate.carryover. */
struct carried {
    /* Only `first_ms`, `last`, and the ancestors: those of the first cluster in
     * this line of takeovers, after its own id. */
    struct backups backups;
    struct backups_repositories repositories;
    uint64_t paused_until;
    uint64_t compared;  /* the last generation that lost_rows.c is done with */
    bool has_stopped;   /* the last worker has left gracefully */
    bool follows_crash; /* this cluster began lately, after a crash */
    uint8_t lost_buckets[EVICTED_BUCKETS / 8]; /* bits */
    uint32_t version;      /* of the cluster, if above the floor; or 0 */
    uint64_t version_wait; /* see wait_logged() */
};

struct carryover {
    uint64_t owner;       /* for which the row was read; 0: none */
    struct carried value; /* a leader keeps it up to date */
    struct buf written;   /* by this leader; empty: unknown */
    uint64_t adopted_ms;  /* when it was read, or the adoption ended */
    bool is_asking;
    bool lacks_table;
    bool has_found_crash; /* `follows_crash` when it was read */
    bool was_graceful;    /* the last end of a lease */
};

struct lost_rows {
    uint64_t generation; /* of this pass */
    uint64_t count;      /* of the missing rows that it has found */
    uint64_t found_ms;   /* the last of them */
    struct id_buf after;
    struct id_buf last; /* of the page that is under way; empty: the end */
    bool is_asking;
};

/* carryover.c */
bool carryover_is_read(const struct node *node);
/* Returns whether the database has what this leader's log says. */
bool carryover_is_written(struct node *node);
/* Returns whether the predecessor knew of a loss in the bucket of an id. */
bool carryover_has_loss(const struct node *node, struct bytes id);
/* These propose the commands that have to precede ADOPT_OPEN, and ADOPTED.
 * False: that step has to wait. */
bool carryover_import(struct node *node);
bool carryover_import_losses(struct node *node);
void carryover_tick(struct node *node);
void carryover_done(struct node *node, const struct pg_job *job);

/* lost_rows.c */
bool lost_rows_are_due(const struct node *node);
void lost_rows_continue(struct node *node);
void lost_rows_done(struct node *node, const struct pg_job *job);

#endif
