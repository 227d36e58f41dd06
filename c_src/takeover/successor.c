/* SPDX-License-Identifier: Apache-2.0 */
#include "takeover/successor.h"

#include "base/ensure.h"
#include "takeover/origin.h"
#include "takeover/terms.h"

enum {
    STEP_MS = 1000, /* one probe vouches for no more time than this */
    LEADERLESS_MS = 3000,
    LEADER_FIRST_MS = 2000,
};

/* --- The row -------------------------------------------------------------- */

/* A cluster with states comes first. A rival has no states, but its workers may
 * have registered process names, which a new cluster must not grant a second
 * time. Merged clusters leave such rows behind too, so of several rivals the
 * one with the latest beat counts. */
const struct pg_cluster *
successor_find_predecessor(const struct pg_cluster *rows, uint32_t count)
{
    const struct pg_cluster *found = NULL;

    for (uint32_t i = 0; i < count; i++) {
        const struct pg_cluster *row = &rows[i];

        if (row->is_predecessor) {
            return row;
        }
        if (row->is_rival &&
            (found == NULL || row->silent_ms < found->silent_ms)) {
            found = row;
        }
    }
    return found;
}

const struct pg_cluster *successor_find_row(const struct standing *me,
                                            const struct pg_cluster *rows,
                                            uint32_t count, bool starts_empty)
{
    uint64_t key = me->stored->key;
    uint64_t own = me->cluster;

    if (!me->settings->postgres_failover) {
        return NULL;
    }
    for (uint32_t i = 0; i < count; i++) {
        const struct pg_cluster *row = &rows[i];

        if (key != 0 ? row->key == key
                     : own != 0 && (row->owner == own || row->cluster == own)) {
            return row;
        }
    }
    return key != 0 || starts_empty ? NULL
                                    : successor_find_predecessor(rows, count);
}

static bool has_gone_back(const struct successor *successor)
{
    return successor->view == ROW_GONE_BACK;
}

static bool is_read(const struct successor *successor)
{
    return successor->view == ROW_CURRENT || has_gone_back(successor);
}

bool successor_applies(const struct successor *successor)
{
    return successor->last.row.terms.obstacle != PG_OBSTACLE_NO_RULE;
}

static bool is_own_cluster(const struct successor *successor,
                           const struct standing *me)
{
    return successor->last.row.cluster == me->cluster;
}

static bool has_won(const struct successor *successor,
                    const struct standing *me)
{
    return me->log->key == 0 && successor->last.row.owner == me->cluster;
}

bool successor_is_stranger(const struct successor *successor,
                           const struct standing *me)
{
    return me->log->key == 0 && !is_own_cluster(successor, me) &&
           !has_won(successor, me);
}

/* --- The evidence --------------------------------------------------------- */

static bool may_lack_commits(const struct successor *successor,
                             const struct standing *me,
                             const struct database_server *was,
                             bool was_synchronous)
{
    const struct database_server *now = &successor->last.server;

    return now->system != was->system || now->timeline < was->timeline ||
           (now->timeline > was->timeline && !was_synchronous &&
            !standing_trusts_service(me));
}

/* A later generation means that a leader has judged the server since. */
static bool is_behind_log(const struct successor *successor,
                          const struct standing *me, const struct database *log)
{
    const struct pg_cluster *row = &successor->last.row;
    uint64_t beat = row->generation == log->generation ? row->beat : 0;

    return log->key == row->key && row->generation <= log->generation &&
           !standing_is_outdated(me) &&
           (log->is_suspect || beat < log->beat ||
            may_lack_commits(successor, me, &log->server,
                             log->server.is_synchronous));
}

/* Compares the row only with what this member knew before it read the row. */
static bool find_gone_back(const struct successor *successor,
                           const struct standing *me,
                           const struct database *sent)
{
    struct database applied = *sent;

    applied.is_suspect = me->log->is_suspect;
    return row_is_behind(&successor->last.row, &successor->newest) ||
           is_behind_log(successor, me,
                         me->stored == me->log ? &applied : me->stored);
}

static const char *text_of(uint64_t obstacle)
{
    switch (obstacle) {
    case PG_OBSTACLE_NONE:
        return NULL;
    case PG_OBSTACLE_NO_RULE:
        return "the leader lacks postgres_failover, or the cluster version is "
               "below 7";
    case PG_OBSTACLE_MEMBER:
        return "a member lacks postgres_failover; set it there, or run "
               "`quorate member remove`";
    case PG_OBSTACLE_STATES:
        return "states are on the members; run `quorate store migrate "
               "postgres`, and remove the option `store`";
    case PG_OBSTACLE_BUSY:
        return "the cluster is merging, being restored, or stopped for a final "
               "backup; finish that, or run `quorate backup resume`";
    case PG_OBSTACLE_GONE_BACK:
        return "a member has seen that the database may lack commits";
    default:
        return "the cluster has recorded a reason that this release doesn't "
               "know";
    }
}

/* Returns what stands against a takeover by any member, or NULL. */
static const char *find_obstacle(const struct successor *successor,
                                 const struct standing *me)
{
    const struct pg_cluster *row = &successor->last.row;

    if (has_gone_back(successor)) {
        return text_of(PG_OBSTACLE_GONE_BACK);
    }
    if (successor_is_stranger(successor, me) && !me->settings->await_restore &&
        origin_obstacle(row, me) != NULL) {
        return origin_obstacle(row, me);
    }
    if (!me->has_terms) {
        return "the role may not create the table quorate.terms; let it own "
               "the schema, and restart this node";
    }
    if (row->terms.obstacle == PG_OBSTACLE_BUSY &&
        !is_own_cluster(successor, me)) {
        return "the cluster is merging, being restored, or stopped for a final "
               "backup; if it is gone, restore a backup, or run `quorate store "
               "adopt`";
    }
    if (row->terms.obstacle != PG_OBSTACLE_NONE) {
        return text_of(row->terms.obstacle);
    }
    if (may_lack_commits(successor, me, &row->server,
                         row->terms.is_synchronous)) {
        return "the server has changed, and may lack commits";
    }
    if (me->log->key != 0) {
        /* The log may be newer than the last beat. */
        return me->is_ready ? text_of(terms_find_obstacle(me)) : NULL;
    }
    if (!successor_is_stranger(successor, me)) {
        return NULL;
    }
    if (me->settings->await_restore) {
        return "await_restore is set";
    }
    return me->predecessors > 1
               ? "there are several such clusters; see `quorate store status`, "
                 "and run `quorate store dismiss` for those that are obsolete"
               : NULL;
}

const char *successor_obstacle(const struct successor *successor,
                               const struct standing *me)
{
    if (successor->view == ROW_MISSING) {
        return "the database no longer has this cluster's row";
    }
    return !is_read(successor) || me->is_held ||
                   (me->awaits_members && !successor_applies(successor))
               ? NULL
               : find_obstacle(successor, me);
}

/* After a graceful stop of the whole cluster, a new node needn't wait. The old
 * members do: they may all be starting again, and a takeover would end their
 * names. The leader of a held cluster goes first, since it needs no restart. */
static bool has_waited(const struct successor *successor,
                       const struct standing *me)
{
    const struct pg_terms *terms = &successor->last.row.terms;
    uint64_t ms = terms->is_released && !is_own_cluster(successor, me)
                      ? 0
                      : u64_max(terms->wait_ms, me->settings->adopt_after_ms);

    if (me->is_held && !me->is_leader) {
        ms += LEADER_FIRST_MS;
    }
    return successor->still_ms >= ms;
}

const char *successor_why(const struct successor *successor,
                          const struct standing *me)
{
    const char *obstacle = find_obstacle(successor, me);

    if (obstacle != NULL) {
        return obstacle;
    }
    if (!me->settings->vote || !me->settings->postgres_hold) {
        return "this member has no vote, or a temporary data directory";
    }
    if (me->is_leaving) {
        return "this member is stopping";
    }
    return has_won(successor, me) || has_waited(successor, me)
               ? NULL
               : "its heartbeat has not stood still for that long";
}

/* --- The takeover --------------------------------------------------------- */

static bool may_adopt_here(const struct standing *me)
{
    return me->is_held && me->leads && me->has_quorum && !me->is_merging;
}

/* A leader beats or adopts instead, and the only voter is about to lead. But a
 * held cluster may wait in vain for the target of its merge. */
static bool may_restart(const struct standing *me)
{
    return !(me->is_leader || me->is_only_voter) ||
           (me->is_held && me->is_merging);
}

enum successor_plan successor_plan(const struct successor *successor,
                                   const struct standing *me)
{
    const struct pg_terms *terms = &successor->last.row.terms;
    bool is_here = may_adopt_here(me);

    if (!is_read(successor)) {
        return SUCCESSOR_WATCH;
    }
    if (has_gone_back(successor) && terms->wait_ms > 0 &&
        terms->obstacle != PG_OBSTACLE_GONE_BACK) {
        return SUCCESSOR_OBJECT;
    }
    /* A member whose leader is about to adopt leaves that to the leader. */
    if (successor_why(successor, me) != NULL || !(is_here || may_restart(me)) ||
        (has_won(successor, me) && (is_here || !has_waited(successor, me)))) {
        return SUCCESSOR_WATCH;
    }
    ensure(terms->obstacle == PG_OBSTACLE_NONE);
    ensure(!has_gone_back(successor));
    ensure(successor->still_ms >= terms->wait_ms || terms->is_released);
    return is_here ? SUCCESSOR_FENCE_HERE : SUCCESSOR_FENCE_AND_RESTART;
}

/* --- Members whose cluster has ended -------------------------------------- */

/* Such states would only be left in the files that are set aside. */
static bool has_states_on_members(const struct standing *me)
{
    return me->is_ready && me->states_on_members > 0;
}

bool successor_may_follow(const struct standing *me, bool may_serve)
{
    return me->settings->postgres_failover && !may_serve &&
           !has_states_on_members(me);
}

/* Returns whether the row belongs to a later cluster than this member's. */
static bool is_superseded(const struct successor *successor,
                          const struct standing *me)
{
    const struct database *database = me->log;
    const struct pg_cluster *row = &successor->last.row;

    if (has_gone_back(successor) || has_states_on_members(me)) {
        return false;
    }
    if (database->key == row->key) {
        return standing_is_outdated(me) ||
               (row->owner != database->owner &&
                row->owner != database->former_owner);
    }
    /* A member without a log joins another cluster as it is. */
    return successor_applies(successor) && !is_own_cluster(successor, me) &&
           !has_won(successor, me) && me->has_voters &&
           me->now_ms >=
               u64_max(successor->led_ms, me->started_ms) + LEADERLESS_MS;
}

/* --- What the probes show ------------------------------------------------- */

static enum successor_outcome outcome_of(const struct successor *successor,
                                         const struct standing *me)
{
    if (successor->candidate != 0 &&
        successor->last.row.owner == successor->candidate) {
        return SUCCESSOR_WON;
    }
    if (is_superseded(successor, me)) {
        return SUCCESSOR_SUPERSEDED;
    }
    return has_won(successor, me) && may_adopt_here(me) &&
                   successor_why(successor, me) == NULL
               ? SUCCESSOR_MAY_ADOPT
               : SUCCESSOR_UNDECIDED;
}

enum successor_outcome successor_see(struct successor *successor,
                                     const struct standing *me,
                                     const struct row_sighting *seen,
                                     const struct database *sent)
{
    const struct row_sighting *was = &successor->last;

    ensure(seen->row.key != 0);
    ensure(seen->arrived_us >= was->arrived_us);
    if (is_read(successor) && row_stands_still(&was->row, &seen->row) &&
        server_is_same(&was->server, &seen->server)) {
        successor->still_ms +=
            u64_min((seen->arrived_us - was->arrived_us) / 1000, STEP_MS);
    } else {
        successor->still_ms = 0;
    }
    successor->last = *seen;
    successor->view =
        find_gone_back(successor, me, sent) ? ROW_GONE_BACK : ROW_CURRENT;
    if (!row_is_behind(&seen->row, &successor->newest)) {
        successor->newest = seen->row;
    }
    return outcome_of(successor, me);
}

void successor_lose_sight(struct successor *successor)
{
    successor->view = ROW_UNREAD;
    successor->still_ms = 0;
}

void successor_miss(struct successor *successor, const struct database *stored)
{
    successor->last = (struct row_sighting){.sent_ms = 0};
    successor->view = stored->beat > 0 ? ROW_MISSING : ROW_UNREAD;
}
