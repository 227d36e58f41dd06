/* SPDX-License-Identifier: Apache-2.0
 * Probes the database once a second, and compares it with the log. Safety
 * doesn't depend on that, since each statement checks its binding. The probes
 * tell why statements fail, and what the leader has to do about it. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "node/postgres/internal.h"
#include "takeover/verdict.h"

#include <stdio.h>

enum {
    RETRY_TICKS = 4,
    RECONNECT_MS = 1000,
    CAUSE_MS = 5000,     /* between two causes of one outage in the log */
    NOTE_MS = 60000,     /* between two beats in the log */
    RULE_NOTE_MS = 2000, /* with takeovers, which only the log prevents */
};

/* Records in the log the beat at which the database had stored these entries or
 * tombstones. That command precedes their EVICT or BURY, so every member that
 * knows of them refuses a database that lacks them, even after a restart. */
static void note_items(struct node *node, const struct pg_job *job)
{
    const struct database *database = &node->machine.database;
    struct command command = watch_step(node, DATABASE_NOTE);

    command.epoch = job->binding.generation;
    command.database.number = job->beat;
    command.database.is_synchronous =
        database->server.is_synchronous &&
        node->postgres->watch.look.server.is_synchronous;
    consensus_submit(node, &command);
}

/* Trouble beside a working heartbeat leaves the status `ready`. With any other
 * status the probes would reconnect, and might give up the last connection. */
static void note_refusal(struct node *node, const struct pg_job *job)
{
    struct watch *watch = &node->postgres->watch;
    bool is_new = postgres_refusal(node) == NULL;

    if (watch->status != POSTGRES_READY) {
        return;
    }
    if (job->rv == ERR_NO_SPACE || job->rv == ERR_STORE ||
        job->lacks_connection) {
        pg_store_why(node->postgres->store, job->type, watch->refusal);
    } else if (job->is_locked_out) {
        (void)snprintf(watch->refusal, sizeof(watch->refusal),
                       "another session holds a lock in the schema quorate; "
                       "find it in pg_locks, and end it");
    } else if (job->slow_ms > 0) {
        (void)snprintf(watch->refusal, sizeof(watch->refusal),
                       "the server is slow: a request took %llu ms; check its "
                       "load, its locks and the network",
                       (unsigned long long)job->slow_ms);
    } else {
        return;
    }
    watch->refused_ms = node->now_ms;
    if (is_new) {
        log_line(LOG_WARN, "postgres_refuses", "why=\"%s\"", watch->refusal);
    }
}

void watch_note(struct node *node, const struct pg_job *job)
{
    if (job->rv == 0 && job->type == PG_PUT_EVICTED) {
        note_items(node, job);
    }
    if (job->rv == 0 && node->postgres->watch.status == POSTGRES_READY) {
        node->postgres->watch.bad_ticks = 0;
    }
    note_refusal(node, job);
}

/* --- The judgement -------------------------------------------------------- */

/* The first error of an outage often only says that the connection has ended.
 */
static bool has_new_cause(const struct node *node, const char *why)
{
    const struct watch *watch = &node->postgres->watch;

    return node->now_ms >= watch->logged_ms + CAUSE_MS &&
           strcmp(why, watch->logged) != 0;
}

static void set_status(struct node *node, enum postgres_status status,
                       const char *why)
{
    struct watch *watch = &node->postgres->watch;
    bool is_new = status != watch->status;

    if (status == POSTGRES_READY && is_new) {
        log_line(LOG_INFO, "postgres_ready", "key=%016llx timeline=%u",
                 (unsigned long long)node->machine.database.key,
                 (unsigned)node->machine.database.server.timeline);
    } else if (status == POSTGRES_UNAVAILABLE &&
               (is_new || has_new_cause(node, why))) {
        watch->logged_ms = node->now_ms;
        (void)snprintf(watch->logged, sizeof(watch->logged), "%s", why);
        log_line(LOG_WARN, "postgres_unavailable", "why=\"%s\"", why);
    } else if (status == POSTGRES_SUSPECT && is_new) {
        log_line(LOG_ERROR, "postgres_suspect", "why=\"%s\"", why);
    } else if (status == POSTGRES_FENCED && is_new) {
        log_line(LOG_ERROR, "postgres_fenced", "why=\"%s\"", why);
    }
    watch->status = status;
    watch->was_ready |= status == POSTGRES_READY;
    watch->was_adopted &= status != POSTGRES_READY;
    if (status == POSTGRES_READY || status == POSTGRES_STARTING) {
        watch->bad_ticks = 0;
    }
    if (status != POSTGRES_READY) {
        watch->refused_ms = 0;
    }
    (void)snprintf(watch->why, sizeof(watch->why), "%s", why);
}

/* A new cluster that is merging leaves the first row to its target, which would
 * otherwise have to wait for a takeover. */
static void bind(struct node *node)
{
    struct command command = watch_step(node, DATABASE_BIND);

    if (postgres_leads(node) &&
        !(hold_is_new(node) && mode_is_merging(&node->machine))) {
        rule_begin(node);
        command.database.key = rng_next(&node->rng) | 1;
        command.database.owner = rng_next(&node->rng) | 1;
        consensus_submit(node, &command);
    }
    set_status(node, POSTGRES_STARTING, "the log doesn't name the server yet");
}

/* A sandbox can be created before the log names a server, but not be saved. */
static bool has_states(const struct node *node)
{
    return (node->machine.database.key != 0 && postgres_count(node) > 0) ||
           mode_is_adopting(&node->machine);
}

static void suspect(struct node *node, const char *why)
{
    const struct command command = watch_step(node, DATABASE_SUSPECT);

    if (!has_states(node)) {
        bind(node);
        return;
    }
    if (!node->machine.database.is_suspect) {
        consensus_submit(node, &command);
    }
    set_status(node, POSTGRES_SUSPECT, why);
}

/* Records the beat in the log: regularly, when the synchronous mode
 * changes, and right after a row was created or deleted. Otherwise the loss of
 * a new row could go unnoticed, and its sandbox would start without its
 * state. */
static void note(struct node *node, const struct pg_cluster *row)
{
    const struct database *database = &node->machine.database;
    struct watch *watch = &node->postgres->watch;
    struct command command = watch_step(node, DATABASE_NOTE);
    bool has_waited = watch->was_synchronous && watch->look.has_acted &&
                      watch->look.action == PG_ACTION_BEAT;
    uint64_t pause_ms = rule_applies(node) ? RULE_NOTE_MS : NOTE_MS;
    bool is_due = node->now_ms >= watch->noted_ms + pause_ms ||
                  watch->noted_epoch != watch->changed_epoch;

    watch->noted_epoch = watch->changed_epoch;
    watch->changed_epoch = row->changed_epoch;
    command.database.number = watch->beat;
    command.database.is_synchronous =
        watch->look.server.is_synchronous &&
        (database->server.is_synchronous || has_waited);
    if (database->beat == 0 || is_due ||
        (command.database.is_synchronous != 0) !=
            database->server.is_synchronous) {
        watch->noted_ms = node->now_ms;
        consensus_submit(node, &command);
    }
}

/* Returns whether commits wait for a standby, but the log or the terms don't
 * say so yet. A promotion would then need an operator, so a generation begins
 * to serve only afterwards. */
static bool awaits_synchronous(const struct node *node,
                               const struct pg_cluster *row)
{
    const struct watch *watch = &node->postgres->watch;

    return watch->look.server.is_synchronous &&
           watch->status != POSTGRES_READY &&
           (!node->machine.database.server.is_synchronous ||
            (row->terms.obstacle == PG_OBSTACLE_NONE &&
             !row->terms.is_synchronous));
}

static void judge_current(struct node *node, const struct pg_cluster *row)
{
    struct watch *watch = &node->postgres->watch;

    watch->beat = row->beat;
    switchover_see_current(node, row);
    if (postgres_leads(node)) {
        watch->compared_term = consensus_term(node);
        note(node, row);
        watch->action = PG_ACTION_BEAT;
    }
    if (node->machine.database.server.is_synchronous &&
        !watch->look.server.is_synchronous) {
        set_status(node, POSTGRES_STARTING, "commits are asynchronous now");
    } else if (awaits_synchronous(node, row)) {
        set_status(node, POSTGRES_STARTING,
                   "the leader has yet to record the synchronous standby");
    } else {
        set_status(node, POSTGRES_READY, "");
    }
}

/* The log records this, because its epoch soon passes the database's, which
 * would hide the problem. A deposed leader may have seen its successor's epoch,
 * but can't commit that record. */
static void judge_old_log(struct node *node)
{
    struct command command = watch_step(node, DATABASE_NOTE);

    if (!postgres_log_is_outdated(node)) {
        command.database.number = DATABASE_BEAT_OUTDATED;
        command.database.ancestor = consensus_epoch_before_term(node);
        consensus_submit(node, &command);
    }
    set_status(node, POSTGRES_FENCED, WHY_LOG_IS_OUTDATED);
}

/* Somebody has deleted states by SQL. Unlike lost commits, that brings back no
 * older state, so no operator has to decide. The leader begins a new
 * generation, in which missing rows count as lost and the buckets are compared
 * with the log. */
static void judge_deletion(struct node *node)
{
    if (postgres_leads(node)) {
        log_line(LOG_ERROR, "postgres_rows_deleted", "table=quorate.states");
    }
    bind(node);
}

static void judge_unclaimed(struct node *node)
{
    if (postgres_leads(node)) {
        node->postgres->watch.compared_term = consensus_term(node);
        node->postgres->watch.action = PG_ACTION_CLAIM;
    }
    set_status(node, POSTGRES_STARTING, "the leader has not claimed it yet");
}

static void fail_over(struct node *node)
{
    log_line(LOG_WARN, "postgres_failover", "timeline=%u",
             (unsigned)node->postgres->watch.look.server.timeline);
    bind(node);
}

/* Only an operator ends a suspicion, or the proof that nothing is lost. */
static void judge_suspicion(struct node *node, enum database_verdict verdict)
{
    const struct switchover *switchover = &node->postgres->switchover;
    const struct command command = watch_step(node, DATABASE_SUSPECT);
    bool is_new = verdict != DATABASE_STAYS_SUSPECT;
    enum witness_step step =
        has_states(node) ? switchover_continue(node) : WITNESS_NO_SWITCHOVER;

    if (step == WITNESS_NO_SWITCHOVER) {
        if (is_new || node->postgres->watch.status != POSTGRES_SUSPECT ||
            postgres_count(node) == 0) {
            suspect(node, verdict_why(verdict));
        }
    } else if (step == WITNESS_CONTINUE) {
        fail_over(node);
    } else if (node->now_ms >= switchover->quiet_ms) {
        suspect(node, switchover->why);
    } else {
        if (is_new) {
            consensus_submit(node, &command);
        }
        set_status(node, POSTGRES_UNAVAILABLE,
                   "a standby was promoted, and the members are checking it");
    }
}

static void judge(struct node *node, const struct pg_binding *binding)
{
    const struct standing me = standing_of(node);
    const struct pg_cluster *row = watch_own_row(node);
    struct watch *watch = &node->postgres->watch;
    enum database_verdict verdict =
        verdict_of(&me, &watch->look.server, row, binding->beat);

    switch (verdict) {
    case DATABASE_IS_CURRENT:
        judge_current(node, row);
        break;
    case DATABASE_IS_UNCLAIMED:
        judge_unclaimed(node);
        break;
    case DATABASE_HAS_FAILED_OVER:
        fail_over(node);
        break;
    case DATABASE_LACKS_ROWS:
        judge_deletion(node);
        break;
    case DATABASE_HAS_OTHER_OWNER:
        /* A standby that still names this cluster lacks that adoption. */
        switchover_see_loss(node);
        watch->was_adopted = true;
        set_status(node, POSTGRES_FENCED, succession_why_fenced(node));
        break;
    case DATABASE_HAS_LATER_EPOCH:
        judge_old_log(node);
        break;
    case DATABASE_HAS_LATER_GENERATION:
        set_status(node, me.leads ? POSTGRES_FENCED : POSTGRES_UNAVAILABLE,
                   verdict_why(verdict));
        break;
    case DATABASE_IS_FORMER_PRIMARY:
    case DATABASE_AWAITS_LEADER:
    case DATABASE_MAY_BE_WRONG_URL:
        set_status(node, POSTGRES_UNAVAILABLE, verdict_why(verdict));
        break;
    case DATABASE_STAYS_SUSPECT:
    case DATABASE_MAY_LACK_COMMITS:
        judge_suspicion(node, verdict);
        break;
    case DATABASE_IS_OTHER_SYSTEM:
    case DATABASE_LACKS_COMMITS:
        switchover_see_loss(node);
        suspect(node, verdict_why(verdict));
        break;
    }
}

/* --- Probes --------------------------------------------------------------- */

static void judge_failure(struct node *node)
{
    char why[PG_WHY_SIZE_MAX];

    if (!node->postgres->watch.lacks_schema) {
        pg_store_why(node->postgres->store, PG_PROBE, why);
        set_status(node, POSTGRES_UNAVAILABLE, why);
    } else if (has_states(node)) {
        set_status(
            node, POSTGRES_UNAVAILABLE,
            "the database has no schema quorate; check the URL, restore the "
            "database, or give up its states with `quorate store accept`");
    } else {
        set_status(node, POSTGRES_STARTING, "the database has no schema yet");
    }
}

/* Returns the pause after a probe with this action. Under the rule on leases
 * each renewal needs a recent beat, so the leader's first beat is urgent. */
static uint32_t pause_ticks(const struct node *node, enum pg_action done)
{
    const struct watch *watch = &node->postgres->watch;

    if (watch->status == POSTGRES_READY && !rule_applies(node)) {
        return TICKS_A_SECOND;
    }
    return watch->action != PG_ACTION_NONE && watch->action != done
               ? 0
               : RETRY_TICKS;
}

void watch_probed(struct node *node, const struct pg_job *job)
{
    const struct database *database = &node->machine.database;
    struct watch *watch = &node->postgres->watch;

    ensure(watch->is_probing);
    watch->is_probing = false;
    watch->action = PG_ACTION_NONE;
    watch->wait_ticks = 0;
    dismiss_probed(node, job->probe);
    if (job->binding.generation != database->generation) {
        return;
    }
    if (watch->generation != database->generation) {
        watch->generation = database->generation;
        watch->beat = 0;
        row_entries_rescan(node);
    }
    watch->was_synchronous =
        watch->has_look && watch->look.server.is_synchronous;
    watch->has_look = job->rv == 0;
    watch->lacks_schema = job->rv == ERR_NOT_FOUND;
    if (watch->has_look) {
        watch->look = *job->probe;
    }
    hold_probed(node, watch->has_look ? &watch->look : NULL);
    succession_probed(node, job);
    if (job->rv != 0) {
        judge_failure(node);
        watch->wait_ticks = RETRY_TICKS;
        return;
    }
    if (watch->look.is_stalled) {
        set_status(node, POSTGRES_UNAVAILABLE,
                   "commits wait for a synchronous standby");
    } else if (postgres_is_held(node)) {
        set_status(node, POSTGRES_STARTING, node->postgres->hold.why);
    } else if (database->key == 0 || !node->is_ready) {
        bind(node);
    } else {
        judge(node, &job->binding);
    }
    note_refusal(node, job);
    watch->wait_ticks = pause_ticks(node, job->probe->action);
    rule_probed(node, &watch->look);
}

static void probe(struct node *node)
{
    struct watch *watch = &node->postgres->watch;
    struct pg_job *job = pg_job_new(PG_PROBE, bytes_of(NULL, 0), NULL);

    ensure(!watch->is_probing);
    if (job == NULL || (job->probe = mem_alloc(sizeof(*job->probe))) == NULL) {
        pg_job_free(job);
        return;
    }
    if (postgres_leads(node) && watch_trusts_log(node) &&
        !node->machine.database.is_suspect &&
        watch->generation == node->machine.database.generation) {
        job->probe->action = watch->action;
    }
    if ((watch->status == POSTGRES_SUSPECT ||
         watch->status == POSTGRES_UNAVAILABLE) &&
        node->now_ms >= watch->reconnect_ms) {
        job->probe->reconnects = true;
        watch->reconnect_ms = node->now_ms + RECONNECT_MS;
    }
    job->probe->former_owner = node->machine.database.former_owner;
    job->probe->subject.cluster = node->postgres->cluster;
    job->probe->subject.epoch = postgres_epoch(node);
    if (job->probe->action == PG_ACTION_BEAT) {
        beat_plan(node, job->probe);
    }
    stored_read(node);
    switchover_plan(node);
    work_hold_plan(node, job->probe);
    hold_plan(node, job->probe);
    succession_plan(node, job->probe);
    dismiss_plan(node, job->probe);
    rule_plan(node, job->probe);
    job->probe->name = node->settings->postgres_cluster;
    /* If the cluster has states, a missing schema is created only on an
     * operator's request, since it would conflict with the restore of a
     * dump. */
    job->probe->may_create = (node->is_ready && !has_states(node)) ||
                             !list_is_empty(&node->postgres->accepting);
    watch->is_probing = true;
    watch_submit(node, job);
}

void watch_tick(struct node *node)
{
    const struct database *database = &node->machine.database;
    struct watch *watch = &node->postgres->watch;

    if (watch->is_probing || watch->status == POSTGRES_UNAVAILABLE) {
        watch->bad_ticks += watch->bad_ticks < UINT32_MAX;
    }
    if (watch->generation != database->generation ||
        (watch->status == POSTGRES_READY && watch_lacks_merge(node))) {
        watch->wait_ticks = 0;
    }
    if (watch->wait_ticks > 0) {
        watch->wait_ticks--;
    } else if (!watch->is_probing) {
        probe(node);
    }
}
