/* SPDX-License-Identifier: Apache-2.0
 * Carries out a takeover (takeover/successor.h): shows the rules what the
 * probes have read, and fences, proposes or restarts as they say. */
#include "base/ensure.h"
#include "node/journal/recorder.h"
#include "node/postgres/internal.h"

#include <inttypes.h>

/* --- The row -------------------------------------------------------------- */

const struct pg_cluster *succession_find_row(const struct node *node)
{
    const struct pg_probe *look = &node->postgres->watch.look;
    const struct standing me = standing_of(node);

    return successor_find_row(&me, look->clusters, look->count,
                              node->postgres->hold.starts_empty);
}

bool succession_applies(const struct node *node)
{
    return successor_applies(&node->postgres->succession);
}

const char *postgres_failover_obstacle(const struct node *node)
{
    const struct standing me = standing_of(node);

    return successor_obstacle(&node->postgres->succession, &me);
}

const char *succession_why(const struct node *node)
{
    const struct standing me = standing_of(node);

    return successor_why(&node->postgres->succession, &me);
}

/* --- The takeover --------------------------------------------------------- */

void succession_plan(struct node *node, struct pg_probe *probe)
{
    struct successor *succession = &node->postgres->succession;
    const struct standing me = standing_of(node);
    enum successor_plan plan = successor_plan(succession, &me);

    if (plan == SUCCESSOR_WATCH || probe->action != PG_ACTION_NONE) {
        return;
    }
    probe->subject = succession->last.row;
    if (plan == SUCCESSOR_OBJECT) {
        probe->action = PG_ACTION_OBJECT;
        return;
    }
    if (succession->candidate == 0) {
        succession->candidate = rng_next(&node->rng) | 1;
    }
    failover_move(&node->postgres->failover, FAILOVER_FENCE);
    probe->action = PG_ACTION_SUCCEED;
    probe->subject.server = succession->last.server;
    probe->new_owner =
        plan == SUCCESSOR_FENCE_HERE ? me.cluster : succession->candidate;
    if (successor_is_stranger(succession, &me)) {
        work_hold_plan_fence(node, probe);
    }
}

static const char *cause_name(bool is_released)
{
    return is_released ? "released" : "no_heartbeat";
}

static void succeeded(struct node *node, void *arg,
                      const struct command_result *result)
{
    (void)arg;
    failover_move(&node->postgres->failover, FAILOVER_CONCLUDE);
    /* If it is lost, the next probe repeats it. */
    if (result != NULL && result->rv == 0) {
        recorder_succeeded(node, node->machine.backups.since,
                           node->machine.backups.ancestors[0],
                           cause_name(node->machine.database.was_released));
    }
}

static void succeed(struct node *node)
{
    const struct pg_cluster *row = &node->postgres->succession.last.row;
    struct command command = adopt_beginning(node, row);

    ensure(row->owner == node->postgres->cluster);
    command.type = COMMAND_SUCCEED;
    command.epoch = adopt_first_epoch(row, SUCCESSOR_EPOCH_MARGIN);
    command.database.was_released = row->terms.was_released;
    command.database.time_ms = u64_max(1, sys_wall_ms());
    command.database.restored_ms = u64_min(row->terms.restored_ms, INT64_MAX);
    if (consensus_propose(node, &command, succeeded, NULL) == 0) {
        failover_move(&node->postgres->failover, FAILOVER_PROPOSE);
        log_line(LOG_WARN, "postgres_adopting",
                 "cluster=%016" PRIx64 " key=%016" PRIx64 " lost_on_members=0",
                 row->cluster, row->key);
    }
}

/* --- Members whose cluster has ended -------------------------------------- */

const char *succession_why_fenced(const struct node *node)
{
    return node->postgres->succession.view == ROW_GONE_BACK
               ? "the database has gone back to an earlier cluster; to accept "
                 "that, start a new node and run `quorate store adopt`"
               : "another cluster has adopted the states";
}

bool postgres_may_follow(const struct node *node)
{
    const struct standing me = standing_of(node);

    return successor_may_follow(&me, node_may_serve(node, 0));
}

enum failover_state postgres_failover_state(const struct node *node,
                                            uint64_t *ret_cluster)
{
    *ret_cluster = node->postgres->succession.candidate;
    return node->postgres->failover;
}

/* --- What the probes show ------------------------------------------------- */

static enum successor_outcome watch_row(struct node *node,
                                        const struct pg_cluster *row,
                                        const struct pg_job *job)
{
    const struct standing me = standing_of(node);
    const struct database sent = {.key = job->binding.key,
                                  .generation = job->binding.generation,
                                  .server = job->binding.server,
                                  .beat = job->binding.beat};
    /* The turn may be older than the read. */
    const struct row_sighting seen = {.row = *row,
                                      .server = job->probe->server,
                                      .arrived_us = loop_clock_us()};

    return successor_see(&node->postgres->succession, &me, &seen, &sent);
}

static void miss_row(struct node *node, const struct pg_probe *look)
{
    successor_miss(&node->postgres->succession, stored_database(node));
    if (rule_is_beginning(node) &&
        successor_find_predecessor(look->clusters, look->count) != NULL) {
        failover_move(&node->postgres->failover, FAILOVER_YIELD);
    }
}

static void log_fence(const struct node *node, const struct pg_probe *look)
{
    log_line(LOG_WARN, "postgres_taking_over",
             "cluster=%016" PRIx64 " successor=%016" PRIx64
             " cause=%s silent_ms=%" PRIu64,
             look->subject.cluster, look->new_owner,
             cause_name(look->subject.terms.is_released),
             node->postgres->succession.still_ms);
    if (look->subject.beat_at_deletion != 0) {
        log_line(LOG_ERROR, "postgres_rows_deleted",
                 "table=quorate.states why=\"no cluster was running, so these "
                 "sandboxes are unknown, and start empty; restore them from a "
                 "backup\"");
    }
}

void succession_probed(struct node *node, const struct pg_job *job)
{
    struct successor *succession = &node->postgres->succession;
    bool has_read = job->rv == 0 && !job->probe->is_stalled;
    const struct pg_cluster *row = has_read ? succession_find_row(node) : NULL;
    enum successor_outcome outcome;

    if (consensus_leader(node) != 0) {
        succession->led_ms = node->now_ms;
    }
    if (row == NULL) {
        successor_lose_sight(succession);
        if (has_read && node->settings->postgres_failover) {
            miss_row(node, job->probe);
        }
        return;
    }
    if (job->probe->action == PG_ACTION_SUCCEED &&
        row->owner == job->probe->new_owner) {
        log_fence(node, job->probe);
    }
    outcome = watch_row(node, row, job);
    if (outcome == SUCCESSOR_WON) {
        failover_move(&node->postgres->failover, FAILOVER_WIN);
    } else if (outcome == SUCCESSOR_SUPERSEDED) {
        failover_move(&node->postgres->failover, FAILOVER_LOSE);
    } else if (outcome == SUCCESSOR_MAY_ADOPT &&
               failover_allows(node->postgres->failover, FAILOVER_PROPOSE)) {
        succeed(node);
    }
}
