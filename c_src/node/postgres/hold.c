/* SPDX-License-Identifier: Apache-2.0
 * A database with the states of an earlier cluster, a predecessor, holds a new
 * and empty cluster (test/sim/models/adoption.py).
 *
 * The log has no record of the hold. A held leader only doesn't bind the
 * database, so each member sees that the cluster is new, also after a restart.
 *
 * With `adopt_after_ms` the leader fences the predecessor in the database
 * before its log changes. So the loser of two adopters is still a held cluster,
 * and can join the winner. If both clusters have `postgres_failover`,
 * succession.c decides instead. */
#include "node/postgres/internal.h"
#include "takeover/origin.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    STEP_MS = 1000, /* one probe vouches for no more time than this */
    /* A new node usually joins its cluster sooner. */
    FIRST_LOG_MS = 5000,
    LOG_MS = 60000,
};

/* --- Automatic adoption --------------------------------------------------- */

/* Returns how long the predecessor's heartbeat must have stopped. A cluster
 * that has only lost its leader sends no heartbeat either, but its workers may
 * run until their leases expire. */
static uint64_t needed_ms(const struct node *node)
{
    uint64_t ms = u64_max(node->settings->adopt_after_ms,
                          node->postgres->hold.first.terms.wait_ms);

    ms = ms > ACTIVE_MS ? ms : ACTIVE_MS;
    return ms > node->settings->ttl_leader_ms ? ms
                                              : node->settings->ttl_leader_ms;
}

/* Returns why `adopt_after_ms` doesn't adopt now, or NULL. */
static const char *find_obstacle(const struct node *node)
{
    const struct hold *hold = &node->postgres->hold;
    const struct database_server *now = &node->postgres->watch.look.server;
    const struct standing me = standing_of(node);

    if (succession_applies(node)) {
        return succession_why(node);
    }
    if (hold->first.terms.obstacle == PG_OBSTACLE_GONE_BACK) {
        return "a member has seen that the database may lack commits";
    }
    /* The default of `postgres_failover` is safe only under the rule. */
    if (settings_is_default(node->settings, "adopt_after_ms")) {
        if (hold->first.terms.obstacle != PG_OBSTACLE_NO_RULE) {
            return "this member has only begun to watch its heartbeat";
        }
        return "that cluster did not have postgres_failover; once it is gone, "
               "run `quorate store adopt`, or set adopt_after";
    }
    if (node->settings->postgres_failover && hold->first.elsewhere > 0) {
        return "that cluster has states on its members, which `quorate store "
               "adopt` would lose";
    }
    if (node->settings->await_restore) {
        return "await_restore is set";
    }
    if (origin_obstacle(&hold->first, &me) != NULL) {
        return origin_obstacle(&hold->first, &me);
    }
    if (hold->count > 1) {
        return "there are several such clusters";
    }
    if (hold->first.name[0] == '\0') {
        return "that cluster has no name";
    }
    if (hold->first.merges_into != 0) {
        return "that cluster was merging";
    }
    /* The predecessor may be running, and waiting for `store accept`. */
    if (hold->first.server.system != now->system ||
        (hold->first.server.timeline != now->timeline &&
         !postgres_trusts_service(node))) {
        return "the server has changed, and may lack commits";
    }
    if (node_awaits_members(node)) {
        return node_is_unfounded(node) ? "`quorate init` has not run"
                                       : "cluster_size is not met";
    }
    if (mode_is_merging(&node->machine) || node->is_leaving) {
        return "this member is merging or stopping";
    }
    if (!node_has_no_other_cluster(node)) {
        return node_peers_text(node);
    }
    return hold->still_ms < needed_ms(node)
               ? "its heartbeat has not stood still for that long"
               : NULL;
}

void hold_plan(struct node *node, struct pg_probe *probe)
{
    if (node->settings->adopt_after_ms > 0 && postgres_is_held(node) &&
        postgres_leads(node) && consensus_has_quorum(node) &&
        !succession_applies(node) && find_obstacle(node) == NULL) {
        probe->action = PG_ACTION_FENCE;
        probe->subject = node->postgres->hold.first;
        probe->new_owner = rng_next(&node->rng) | 1;
        work_hold_plan_fence(node, probe);
    }
}

/* Proposes the adoption. If the command gets lost, the leader waits for
 * `adopt_after_ms` again, and then repeats it. */
static void adopt(struct node *node, const struct pg_cluster *row)
{
    const struct command command = adopt_beginning(node, row);

    log_line(LOG_WARN, "postgres_adopting",
             "cluster=%016llx key=%016llx lost_on_members=%llu",
             (unsigned long long)row->cluster, (unsigned long long)row->key,
             (unsigned long long)row->elsewhere);
    consensus_submit(node, &command);
}

/* --- What the probes show ------------------------------------------------- */

/* A cluster with the rule on leases may serve until its `wait_ms` is over. A
 * fence renews the time of the last beat, too. */
static bool may_be_running(const struct node *node,
                           const struct pg_cluster *row)
{
    return !row->terms.is_released && row->owner != node->postgres->cluster &&
           row->silent_ms < u64_max(ACTIVE_MS, row->terms.wait_ms);
}

static const struct pg_cluster *find_running(const struct node *node)
{
    const struct pg_probe *look = &node->postgres->watch.look;

    for (uint32_t i = 0; i < look->count; i++) {
        const struct pg_cluster *row = &look->clusters[i];

        if ((row->is_predecessor ||
             row->key == node->postgres->hold.first.key) &&
            may_be_running(node, row)) {
            return row;
        }
    }
    return NULL;
}

bool postgres_awaits_running(const struct node *node)
{
    return postgres_is_held(node) && find_running(node) != NULL;
}

static void describe(struct node *node)
{
    struct hold *hold = &node->postgres->hold;
    const char *obstacle = node->settings->adopt_after_ms > 0 && node->is_ready
                               ? find_obstacle(node)
                               : NULL;
    const struct pg_cluster *running = find_running(node);

    if (running != NULL) {
        (void)snprintf(
            hold->why, sizeof(hold->why),
            "the cluster %016" PRIx64
            " has the states in PostgreSQL, and %s%s%s; "
            "connect to it, check this node's URL, or stop it%s%.220s",
            running->cluster,
            running->silent_ms < ACTIVE_MS ? "is running" : "was just running",
            running->leader[0] != '\0' ? " on " : "", running->leader,
            obstacle != NULL ? "; adopt_after waits: " : "",
            obstacle != NULL ? obstacle : " and run `quorate store adopt`");
        return;
    }
    (void)snprintf(
        hold->why, sizeof(hold->why),
        "PostgreSQL has states of the earlier cluster %016" PRIx64 "; %s%.220s",
        hold->first.cluster, obstacle != NULL ? "adopt_after waits: " : "",
        obstacle != NULL ? obstacle
                         : "connect to it, or run `quorate store adopt` or "
                           "`quorate store start-empty`");
}

static void log_hold(struct node *node)
{
    struct hold *hold = &node->postgres->hold;

    if (!postgres_is_held(node) || hold->log_ms == 0) {
        hold->log_ms = node->now_ms + FIRST_LOG_MS;
    }
    if (node->now_ms >= hold->log_ms) {
        hold->log_ms = node->now_ms + LOG_MS;
        log_line(LOG_WARN, "postgres_held", "why=\"%s\"", hold->why);
    }
}

/* A renamed cluster looks like a second application, so it can't be held. */
static void tell_other_name(struct node *node, const struct pg_probe *look)
{
    struct hold *hold = &node->postgres->hold;

    if (hold->has_told_name || hold->has_own_row || hold->count > 0 ||
        !hold_is_new(node)) {
        return;
    }
    for (uint32_t i = 0; i < look->count; i++) {
        const struct pg_cluster *row = &look->clusters[i];

        if ((row->states > 0 || row->changed_epoch != 0) &&
            row->name[0] != '\0' && !row->is_predecessor &&
            strcmp(row->name, look->name) != 0) {
            hold->has_told_name = true;
            log_line(LOG_WARN, "postgres_other_name",
                     "name=\"%s\" advice=\"this cluster starts empty, beside "
                     "the states of that name; if you have renamed it, set "
                     "`cluster` back, and start on empty data directories\"",
                     row->name);
            return;
        }
    }
}

void hold_probed(struct node *node, const struct pg_probe *look)
{
    struct hold *hold = &node->postgres->hold;
    const struct pg_cluster was = hold->first;

    if (look == NULL || look->is_stalled) {
        hold->still_ms = 0;
        hold->read_ms = 0;
        return;
    }
    failover_move(&node->postgres->failover, FAILOVER_READ);
    hold->count = 0;
    hold->has_own_row = false;
    for (uint32_t i = 0; i < look->count; i++) {
        const struct pg_cluster *row = &look->clusters[i];

        hold->has_own_row |= row->cluster == node->postgres->cluster;
        if (row->is_predecessor && !hold->starts_empty && hold->count++ == 0) {
            hold->first = *row;
        }
    }
    if (hold->count == 0 && node->machine.database.key == 0 &&
        succession_find_row(node) != NULL) {
        hold->count = 1;
        hold->first = *succession_find_row(node);
    }
    hold->still_ms =
        hold->count > 0 && hold->read_ms != 0 &&
                row_stands_still(&was, &hold->first)
            ? hold->still_ms + size_min(node->now_ms - hold->read_ms, STEP_MS)
            : 0;
    hold->read_ms = node->now_ms;
    describe(node);
    tell_other_name(node, look);
    if (look->action == PG_ACTION_FENCE && postgres_is_held(node) &&
        hold->first.owner == look->new_owner) {
        adopt(node, &hold->first);
    } else {
        log_hold(node);
    }
}

/* A deployment must not replace working nodes with such a node. The status of a
 * spare member is stale, since it doesn't probe. */
static bool has_never_worked(const struct node *node)
{
    return node->settings->postgres_failover && node->settings->vote &&
           !node->postgres->watch.was_ready &&
           postgres_status(node) == POSTGRES_UNAVAILABLE &&
           (!node->is_ready ||
            membership_roles(consensus_membership(node), node->self->id) != 0);
}

bool postgres_is_ready(const void *source, struct buf *why)
{
    const struct node *node = (const struct node *)source;
    const struct hold *hold = &node->postgres->hold;

    /* A spare member has no log, but a cluster with a row is not held. */
    if (hold_is_new(node) && hold->count > 0 &&
        (node->is_ready || !hold->has_own_row)) {
        buf_printf(why, "%s", hold->why);
    } else if (node->is_ready && postgres_may_be_held(node)) {
        buf_printf(why, "this new cluster has not read PostgreSQL yet; see "
                        "`quorate store status`");
    } else if (postgres_was_adopted(node)) {
        buf_printf(why, "%s", succession_why_fenced(node));
    } else if (postgres_log_is_outdated(node)) {
        buf_printf(why, "%s", WHY_LOG_IS_OUTDATED);
    } else if (mode_is_adopting_first(&node->machine)) {
        buf_printf(why, "it is adopting the states in PostgreSQL");
    } else if (has_never_worked(node)) {
        buf_printf(why, "it can't use PostgreSQL: %s", postgres_why(node));
    } else {
        return true;
    }
    return false;
}
