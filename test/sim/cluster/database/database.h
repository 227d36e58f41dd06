/* SPDX-License-Identifier: Apache-2.0
 * A real PostgreSQL in virtual time. The members' own SQL runs there, one
 * statement at a time, in the order that the seed picks.
 *
 *   server.c       the backends of the real server (with_postgres.sh)
 *   sql.c          replaces the server's clock, identity and timeouts
 *   statements.c   their way to the server and back, locks, and late commits
 *   connections.c  the members' connections, as system/libpq.c shows them
 *   standby.c      promotions of a standby, which may lack commits
 *   faults.c       outages, stalls and slow commits */
#ifndef QUORATE_TEST_SIM_CLUSTER_DATABASE_DATABASE_H
#define QUORATE_TEST_SIM_CLUSTER_DATABASE_DATABASE_H

#include "sim/cluster/world.h"

/* These do nothing unless the shape has `postgres`. */
void database_begin(void);
void database_step(void);
void database_repair(void);
void database_end(void);

/* Appends the committed value of a state's row, with its patches. */
void database_read(uint64_t key, const char *id, struct buf *value);

void database_watch(const struct node *node); /* after each turn */
/* Returns whether a standby was promoted that the members may refuse until the
 * operator accepts it. */
bool database_may_be_suspect(void);
/* Returns whether commits are missing, or are about to be. */
bool database_lacks_commits(void);

#endif
