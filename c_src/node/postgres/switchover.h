/* SPDX-License-Identifier: Apache-2.0
 * Carries out the proof that a promoted standby has lost nothing
 * (takeover/witness.h). Private to node/postgres/. */
#ifndef QUORATE_NODE_POSTGRES_SWITCHOVER_H
#define QUORATE_NODE_POSTGRES_SWITCHOVER_H

#include "node/calls/requests.h"
#include "store/postgres/pg_job.h"

struct switchover {
    struct witness witness;
    uint64_t sent_us; /* of the probe that is under way */
    /* Until then a suspicion in the log shows as an outage, because the proof
     * may yet end it, and nobody should be alerted. */
    uint64_t quiet_ms;
    char why[PG_WHY_SIZE_MAX]; /* there is no proof */
};

void switchover_tick(struct node *node);
void switchover_plan(struct node *node); /* before each probe */

/* Notes any job that is done. Makes it fail if its answer comes too late. */
void switchover_note(struct node *node, struct pg_job *job);
/* After a probe that has found the row current, or commits missing. */
void switchover_see_current(struct node *node, const struct pg_cluster *row);
void switchover_see_loss(struct node *node);

/* Takes the next step after a probe of a suspect server, and sets `why`. */
enum witness_step switchover_continue(struct node *node);

[[nodiscard]] int switchover_receive(struct node *node, struct link *link,
                                     struct bytes message, struct blob *shared);

#endif
