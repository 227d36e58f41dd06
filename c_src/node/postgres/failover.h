/* SPDX-License-Identifier: Apache-2.0
 * A member's way through a takeover: its states, and the moves between them.
 * succession.c and lease_rule.c decide when a move is made. The adoption that
 * follows is the work of the whole cluster, so its stages are in the log
 * (command/modes.h), and the member is WATCHING again meanwhile. */
#ifndef QUORATE_NODE_POSTGRES_FAILOVER_H
#define QUORATE_NODE_POSTGRES_FAILOVER_H

enum failover_state {
    FAILOVER_STARTING,  /* has not read the database yet */
    FAILOVER_WATCHING,  /* the heartbeat of its cluster, or of a predecessor */
    FAILOVER_FENCING,   /* tries to replace the owner of a silent row */
    FAILOVER_PROPOSING, /* its cluster has won the row; SUCCEED is under way */
    /* In the remaining states the member is about to restart or to exit. */
    FAILOVER_SUCCEEDING, /* as the new cluster for which it has won the row */
    FAILOVER_FOLLOWING,  /* to join the cluster that has won the row */
    FAILOVER_YIELDING,   /* as a new cluster, since another was the first */
    FAILOVER_RELEASING,  /* as the last member: a successor needn't wait */
};

enum failover_move {
    FAILOVER_READ,
    FAILOVER_FENCE,
    FAILOVER_PROPOSE,
    FAILOVER_CONCLUDE, /* the proposal was applied, or is lost */
    FAILOVER_WIN,
    FAILOVER_LOSE,
    FAILOVER_YIELD,
    FAILOVER_RELEASE,
};

bool failover_allows(enum failover_state state, enum failover_move move);
/* The move must be allowed. */
void failover_move(enum failover_state *state, enum failover_move move);

#endif
