/* SPDX-License-Identifier: Apache-2.0 */
#include "takeover/verdict.h"

#include "base/ensure.h"

/* Decides about a server other than the one in the log. A promoted standby is
 * trusted if the log says `is_synchronous`. The log says so only while all
 * commits wait for a standby, and only after one has done so, which proves that
 * the standby has all earlier commits too. */
static enum database_verdict
judge_other_server(const struct standing *me, const struct database_server *now)
{
    const struct database_server *was = &me->log->server;

    if (!me->leads) {
        return DATABASE_AWAITS_LEADER;
    }
    if (now->system != was->system) {
        return DATABASE_IS_OTHER_SYSTEM;
    }
    if (now->timeline < was->timeline) {
        return DATABASE_IS_FORMER_PRIMARY;
    }
    return was->is_synchronous || standing_trusts_service(me)
               ? DATABASE_HAS_FAILED_OVER
               : DATABASE_MAY_LACK_COMMITS;
}

/* Returns whether the database has an epoch that this leader's log lacked at
 * its election. A leader stores no epoch before this comparison. Where
 * takeovers are allowed, the database also keeps the changes of a cluster
 * without states, such as its configuration. */
static bool is_log_older(const struct standing *me,
                         const struct pg_cluster *row)
{
    bool is_in_use = row->terms.obstacle == PG_OBSTACLE_NONE ||
                     row->states > 0 || me->states_in_database > 0 ||
                     row->changed_epoch > me->epoch_before_term;

    return me->leads && !me->trusts_log && is_in_use &&
           row->epoch > me->epoch_before_term;
}

/* A follower that has seen no beat itself knows no more than the leader, which
 * makes the same comparison. It may have the wrong URL, and must not stop a
 * cluster whose database is intact. */
static enum database_verdict judge_missing_commits(const struct standing *me)
{
    return me->is_leader || me->has_used_database ? DATABASE_LACKS_COMMITS
                                                  : DATABASE_MAY_BE_WRONG_URL;
}

enum database_verdict verdict_of(const struct standing *me,
                                 const struct database_server *server,
                                 const struct pg_cluster *row,
                                 uint64_t known_beat)
{
    const struct database *log = me->log;
    bool is_ours = row != NULL && row->owner == log->owner;
    bool is_current = is_ours && row->generation == log->generation;
    bool is_same_system = server->system == log->server.system;
    bool is_former = is_same_system && server->timeline < log->server.timeline;

    if (row != NULL && !is_ours && row->owner != log->former_owner) {
        return DATABASE_HAS_OTHER_OWNER;
    }
    if (standing_is_outdated(me) || (is_ours && is_log_older(me, row))) {
        return DATABASE_HAS_LATER_EPOCH;
    }
    if (is_ours && row->generation > log->generation) {
        return DATABASE_HAS_LATER_GENERATION;
    }
    if (log->is_suspect) {
        return DATABASE_STAYS_SUSPECT;
    }
    if (is_current && server_is_same(server, &log->server) &&
        row->beat_at_deletion >= u64_max(known_beat, 1)) {
        return DATABASE_LACKS_ROWS;
    }
    if (!is_former && (is_current ? row->beat : 0) < known_beat &&
        (is_same_system || me->leads)) {
        return judge_missing_commits(me);
    }
    if (!server_is_same(server, &log->server)) {
        return judge_other_server(me, server);
    }
    return is_current ? DATABASE_IS_CURRENT : DATABASE_IS_UNCLAIMED;
}

const char *verdict_why(enum database_verdict verdict)
{
    static const char *const texts[] = {
        [DATABASE_HAS_LATER_GENERATION] =
            "the database is ahead of this member's log",
        [DATABASE_IS_FORMER_PRIMARY] = "the server is a former primary",
        [DATABASE_AWAITS_LEADER] =
            "this member reaches another server than the log names",
        [DATABASE_MAY_BE_WRONG_URL] =
            ("this member's database lacks the cluster's commits; "
             "compare its URL with the leader's"),
        [DATABASE_STAYS_SUSPECT] =
            "a member has seen a failover or lost commits",
        [DATABASE_IS_OTHER_SYSTEM] = "the server has another system identifier",
        [DATABASE_LACKS_COMMITS] =
            "the database lacks commits that it had acknowledged",
        [DATABASE_MAY_LACK_COMMITS] =
            "a standby was promoted that was not synchronous"};

    ensure(texts[verdict] != NULL);
    return texts[verdict];
}
