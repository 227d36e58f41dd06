/* SPDX-License-Identifier: Apache-2.0
 * The hold of work after a restore (work_hold.c). Private to node/postgres/. */
#ifndef QUORATE_NODE_POSTGRES_WORK_HOLD_H
#define QUORATE_NODE_POSTGRES_WORK_HOLD_H

#include "store/postgres/pg_job.h"

struct node;
struct request;

struct work_hold {
    struct pg_work_hold row; /* as it was last read, ... */
    uint64_t generation;     /* ... in this generation */
    struct buf options;      /* work_hold_options() */

    struct list asking; /* at most one struct request, which wants: */
    struct pg_work_hold wanted;
    uint64_t wanted_key;
    uint64_t sent_for; /* numbers of requests */
    uint64_t stored_for;
    struct database_server stored_on;

    struct buf unmarked; /* ids as blocks; the scan waits until it is empty */
    size_t taken;        /* of its bytes */
    bool has_found;      /* such a row, in this scan */
    bool is_complete;    /* the last scan has found none */
};

void work_hold_open(struct work_hold *hold);
void work_hold_close(struct work_hold *hold);

/* Return whether a call has `hold_timers` or its alias `hold_work`; and whether
 * it leaves the hold on. */
bool work_hold_is_asked(struct bytes options);
bool work_hold_is_wanted(struct bytes options);

/* Fails a call if one of these options, or `dry_run`, is no boolean. */
bool work_hold_refuses(struct node *node, struct request *request);

/* Returns true if a call that wants a hold can't continue now. It has then
 * failed, or is handled again once the database has the hold. */
bool work_hold_defers(struct node *node, struct request *request, uint64_t key,
                      struct pg_work_hold wanted);
void work_hold_plan(struct node *node, struct pg_probe *probe);
/* For the fence of a node that was no member of the probe's subject. */
void work_hold_plan_fence(const struct node *node, struct pg_probe *probe);
void work_hold_probed(struct node *node, const struct pg_job *job);

void work_hold_note_row(struct node *node, const struct pg_listed *listed);
/* False: the hold needs another scan. */
bool work_hold_end_scan(struct node *node);

#endif
