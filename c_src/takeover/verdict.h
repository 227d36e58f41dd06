/* SPDX-License-Identifier: Apache-2.0
 * Compares what a probe has read with the log.
 *
 * The leader's probes count up `beat` in the cluster's row. A smaller beat than
 * any member has seen proves that commits were lost. A later epoch than a new
 * leader's log had at its election proves that the log has gone back in time.
 */
#ifndef QUORATE_TAKEOVER_VERDICT_H
#define QUORATE_TAKEOVER_VERDICT_H

#include "takeover/standing.h"

enum database_verdict {
    DATABASE_IS_CURRENT,
    /* The leader has to claim the row, or to begin a new generation. */
    DATABASE_IS_UNCLAIMED,
    DATABASE_HAS_FAILED_OVER, /* to a standby with all commits */
    DATABASE_LACKS_ROWS,      /* somebody has deleted states by SQL */
    /* The database is ahead of the log. */
    DATABASE_HAS_OTHER_OWNER,
    DATABASE_HAS_LATER_EPOCH,
    DATABASE_HAS_LATER_GENERATION,
    /* Only this member can't use it. */
    DATABASE_IS_FORMER_PRIMARY,
    DATABASE_AWAITS_LEADER, /* another server, which only the leader judges */
    DATABASE_MAY_BE_WRONG_URL,
    /* No member may use it. */
    DATABASE_STAYS_SUSPECT,
    DATABASE_IS_OTHER_SYSTEM,
    DATABASE_LACKS_COMMITS,
    DATABASE_MAY_LACK_COMMITS, /* an asynchronous standby was promoted */
};

/* `row`: that of the log's key, or NULL. `known_beat`: the greatest beat that
 * the member knew when it sent the probe. */
enum database_verdict verdict_of(const struct standing *me,
                                 const struct database_server *server,
                                 const struct pg_cluster *row,
                                 uint64_t known_beat);

/* Returns the text for the status, from DATABASE_HAS_LATER_GENERATION on. */
const char *verdict_why(enum database_verdict verdict);

#endif
