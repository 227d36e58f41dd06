/* SPDX-License-Identifier: Apache-2.0
 * A real PostgreSQL in virtual time. The members' own SQL runs there, one
 * statement at a time, in the order that the seed picks.
 *
 *   server.c       the backends of the real server (with_postgres.sh)
 *   sql.c          replaces the server's clock, identity and timeouts
 *   statements.c   their way to the server and back, locks, and late commits
 *   connections.c  the members' connections, as system/libpq.c shows them
 *   standby.c      promotions of a standby, which may lack commits
 *   tables.c       the simulator's own reads and copies of the tables
 *   faults.c       outages, stalls, slow commits and late statements
 *   recoveries.c   the operator's restores, deletions of rows, and adoptions
 *   stranger.c     a member of another cluster
 *   sharing.c      that member beside the cluster, in the same database
 *   copies.c       that member on a copy, or at another address */
#ifndef QUORATE_TEST_SIM_CLUSTER_DATABASE_DATABASE_H
#define QUORATE_TEST_SIM_CLUSTER_DATABASE_DATABASE_H

#include "sim/cluster/world.h"

/* These do nothing unless the shape has `postgres`. */
void database_begin(void);
void database_step(void);
void database_repair(void);
void database_end(void);

/* All zero: there is no row, or a tombstone. */
struct row_head {
    uint64_t birth;
    uint64_t revision;
};

/* Appends the committed value of a state's row, with its patches. */
struct row_head database_read(uint64_t key, const char *id, struct buf *value);

/* Unix times: of the last hold of work, or 0, and of the last heartbeat. */
struct stored_hold {
    uint64_t cutoff_ms;
    uint64_t seen_ms;
};

struct stored_hold database_read_hold(uint64_t key);

void database_watch(const struct node *node); /* after each turn */
/* Returns whether a standby was promoted that the members may refuse until the
 * operator accepts it. */
bool database_may_be_suspect(void);
/* Returns whether commits are missing, or are about to be. */
bool database_lacks_commits(void);

#define DECLARE(name, weight) void task_##name(const struct fault *task);
DATABASE_TASK_TABLE(DECLARE)
#undef DECLARE

#endif
