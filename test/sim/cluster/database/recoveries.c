/* SPDX-License-Identifier: Apache-2.0
 * The database is restored, rows are deleted, or all members are lost. The
 * operator then follows docs/operations/postgres-recovery.md, while the faults
 * continue. oracle/losses.c decides what may be missing afterwards. */
#include "command/modes.h"
#include "node/postgres/internal.h"
#include "sim/cluster/database/internal.h"
#include "sim/cluster/nodes/nodes.h"
#include "sim/cluster/oracle/oracle.h"

#include <inttypes.h>
#include <string.h>

enum {
    ORDER_MS = 5000,
    LEADERLESS_MS = 35000, /* then the operator gives the cluster up */
    TEXT_SIZE = 128,
};

static uint32_t choose(uint32_t bound)
{
    return (uint32_t)rng_below(&world.hosts[OPERATOR].rng, bound);
}

/* --- What the operator sees ----------------------------------------------- */

static const struct node *find_serving_leader(void)
{
    const struct host *leader = members_settled_leader();
    const struct node *node = leader != NULL ? leader->node : NULL;

    return node != NULL && postgres_is_available(node) &&
                   node->machine.database.beat > 0 &&
                   node->machine.database.server.system == server.system &&
                   node->machine.database.server.timeline == server.timeline &&
                   !mode_is_adopting(&node->machine) &&
                   !mode_is_merging(&node->machine) &&
                   !postgres_may_know_more(node)
               ? node
               : NULL;
}

const struct database *recoveries_await_order(void)
{
    for (const uint64_t until_ms = world.now_ms + ORDER_MS;
         world.now_ms < until_ms && !faults_are_over(); world_tick()) {
        const struct node *node = find_serving_leader();

        if (node != NULL && !database_lacks_commits() &&
            node->machine.database.target != STORE_MEMBERS &&
            !postgres_is_migrating(node) && postgres_count_others(node) == 0) {
            return &node->machine.database;
        }
    }
    return NULL;
}

/* takeovers.md: "wait for `postgres_states_lost` before you deploy". */
static bool has_taken_stock(const struct database *before)
{
    const struct node *node = find_serving_leader();

    return node != NULL &&
           node->machine.database.generation > before->generation &&
           node->postgres->row_entries.has_scanned &&
           row_entries_are_current(node) && !lost_rows_are_due(node);
}

bool recoveries_have_lasting_states(const char *schema, uint64_t key)
{
    return backend_run(NULL,
                       "SELECT EXISTS (SELECT FROM %s.states WHERE birth > 1"
                       " AND key = (%" PRId64 ") AND id LIKE 'held%%'"
                       " AND value <> '')",
                       schema, (int64_t)key);
}

/* --- Copies --------------------------------------------------------------- */

void recoveries_take_copy(void)
{
    trace("database: a copy is taken");
    tables_copy("quorate", "copy");
    losses_note_copy();
}

/* The log may have a beat that is a minute old, and all members may restart. So
 * guarantees.md promises nothing unless it is ahead of the copy. */
static bool is_ahead_of_copy(const struct database *log)
{
    return !backend_run(NULL,
                        "SELECT EXISTS (SELECT FROM copy.clusters WHERE key ="
                        " (%" PRId64 ") AND generation = %" PRIu64
                        " AND beat >= %" PRIu64 ")",
                        (int64_t)log->key, log->generation, log->beat);
}

static bool is_visible(enum restored_as how)
{
    return how == RESTORED_ELSEWHERE ||
           (how == RESTORED_BY_WAL &&
            world.shape.db_standby == STANDBY_ASYNCHRONOUS);
}

void recoveries_put_back(uint64_t key, enum restored_as how, uint32_t down_ms)
{
    static const char *const texts[] = {"in place", "by its WAL", "elsewhere"};

    trace("database: the copy is restored %s", texts[how]);
    server_stop(down_ms);
    losses_begin(key);
    tables_copy("copy", "quorate");
    losses_end(key, is_visible(how));
    server.timeline += how == RESTORED_BY_WAL;
    server.system += how == RESTORED_ELSEWHERE;
}

/* --- A new cluster -------------------------------------------------------- */

static void lose_all_members(void)
{
    upgrade_finish();
    FOREACH_MEMBER_HOST (host) {
        if (!world.shape.has_nodes) {
            member_crash(host, UINT32_MAX);
        } else if (host->is_in_service || host->member_id != 0) {
            nodes_discard(host);
        }
    }
    FOREACH_WORKER_HOST(host)
    {
        worker_crash(host, 0);
    }
}

static void start_new_cluster(void)
{
    if (world.shape.has_nodes) {
        for (uint32_t i = 0; i < remedies_count_adopters(); i++) {
            (void)nodes_add(0, 0);
        }
        return;
    }
    (void)oracle_end_cluster();
    members_begin();
    world.is_spared = true; /* `quorate init` has little patience */
    faults_repair(NULL);
    founding_init();
    world.is_spared = false;
}

static bool has_adopted(uint64_t key, uint64_t former_owner)
{
    const struct host *leader = members_leader();

    return leader != NULL && leader->node->machine.database.key == key &&
           leader->node->machine.database.owner != former_owner &&
           !mode_is_adopting(&leader->node->machine);
}

/* The command repeats its call until it has the report. */
static void ask_to_adopt(uint64_t key)
{
    char text[TEXT_SIZE];
    const struct caller *caller;
    struct host *member = members_any(&world.hosts[OPERATOR].rng);

    (void)snprintf(text, sizeof(text), "[#{cluster => \"%016" PRIx64 "\"}]",
                   key);
    (void)operator_ask(member, "store_manager:status", "[]");
    caller = operator_ask(member, "store_manager:adopt", text);
    if (strstr((const char *)caller->text.data, "done=>true") != NULL &&
        (caller_number(caller, "lost_in_postgres=>") != 0 ||
         caller_number(caller, "lost_on_members=>") != 0)) {
        world_fail("lost state", "an adoption reports %s", caller->text.data);
    }
}

/* A node with `postgres_failover` needs no operator, unless it waits for one.
 */
static void adopt(const struct database *old, bool is_by_hand)
{
    world.awaits_restore = is_by_hand && world_has_failover();
    world.is_restoring = !world.shape.has_nodes;
    start_new_cluster();
    for (const uint64_t patient_until_ms = world.now_ms + LEADERLESS_MS;
         !has_adopted(old->key, old->owner); operator_pause("an adoption")) {
        if (is_by_hand || world.now_ms >= patient_until_ms) {
            losses_accept();
            ask_to_adopt(old->key);
        }
    }
    world.awaits_restore = false;
    world.is_restoring = false;
    if (is_by_hand) {
        ask_to_adopt(old->key);
        tally(TALLY_OF_ADOPTIONS);
    }
    /* "Remove the variable now." */
    FOREACH_MEMBER_HOST (host) {
        if (host->node != NULL && host->settings.await_restore) {
            member_crash(host, 0);
        }
    }
}

/* Without `postgres_failover`, only one cluster at a time can be followed. */
static bool can_be_replaced(const char *schema, uint64_t key)
{
    return (world_has_failover() || !world.shape.has_nodes) &&
           recoveries_have_lasting_states(schema, key);
}

/* --- The same cluster ----------------------------------------------------- */

void recoveries_accept(const struct fault *task, const struct database *before)
{
    uint64_t led_ms = world.now_ms;

    while (!has_taken_stock(before)) {
        struct host *leader = members_settled_leader();

        led_ms = leader != NULL ? world.now_ms : led_ms;
        if (leader != NULL &&
            postgres_status(leader->node) == POSTGRES_SUSPECT) {
            /* The status outlasts an acceptance until the next probe. */
            if (postgres_count(leader->node) > 0 &&
                leader->node->machine.database.generation ==
                    before->generation) {
                holds_require(&leader->node->machine.database);
            }
            world_pass(task->ms);
            (void)operator_ask(NULL, "store_manager:accept",
                               "[#{dry_run => true}]");
            losses_accept();
            if (caller_got(operator_ask(NULL, "store_manager:accept", "[]"),
                           "{ok,")) {
                tally(TALLY_OF_ACCEPTED_LOSSES);
            }
        } else if (world_has_failover() &&
                   world.now_ms >= led_ms + LEADERLESS_MS) {
            lose_all_members();
            adopt(before, true);
            led_ms = world.now_ms;
        }
        operator_pause("the accepted database");
    }
    losses_settle();
    standby_resume();
}

/* --- Tasks ---------------------------------------------------------------- */

/* Returns the log at the time of the restore, or NULL. */
static const struct database *let_copy_age(const struct fault *task,
                                           uint64_t *ret_owner)
{
    const struct database *log = recoveries_await_order();
    uint64_t key;

    if (log == NULL) {
        return NULL;
    }
    key = log->key;
    *ret_owner = log->owner;
    recoveries_take_copy();
    world_pass((uint64_t)task->ms * (1 + choose(4)));
    log = recoveries_await_order();
    return log != NULL && log->key == key ? log : NULL;
}

/* A service's database may lose the marker whenever its cluster has stopped. */
static bool looks_suspended(uint64_t key)
{
    return world.shape.db_standby == STANDBY_OF_SERVICE &&
           backend_run(NULL,
                       "SELECT stopped FROM quorate.origins"
                       " WHERE key = (%" PRId64 ")",
                       (int64_t)key);
}

/* "Restoring the database". */
static void restore_without_members(const struct fault *task,
                                    struct database log, bool is_by_hand)
{
    const enum restored_as how = (enum restored_as)(task->seed % 3);

    if (!can_be_replaced("copy", log.key)) {
        return;
    }
    standby_suspend();
    lose_all_members();
    recoveries_put_back(log.key, how, task->ms);
    is_by_hand |= is_visible(how) || !world_has_failover();
    if (is_by_hand || !looks_suspended(log.key)) {
        holds_require(&log);
    }
    if (is_by_hand) {
        losses_accept();
    }
    adopt(&log, is_by_hand);
    standby_resume();
    tally(TALLY_OF_ADOPTED_LOSSES);
}

/* "Failovers". After a takeover the members are fenced, and must be replaced.
 */
void task_db_restore(const struct fault *task)
{
    enum restored_as how = (enum restored_as)(task->seed % 3);
    uint64_t owner;
    const struct database *now = let_copy_age(task, &owner);
    struct database log;

    if (now == NULL) {
        return;
    }
    log = *now;
    if (log.owner != owner) {
        restore_without_members(task, log, true);
        return;
    }
    if (!is_visible(how) && !is_ahead_of_copy(&log)) {
        how = RESTORED_ELSEWHERE;
    }
    standby_suspend();
    recoveries_put_back(log.key, how, task->ms);
    recoveries_accept(task, &log);
}

void task_db_restore_all(const struct fault *task)
{
    uint64_t owner;
    const struct database *log = let_copy_age(task, &owner);

    if (log != NULL) {
        restore_without_members(task, *log,
                                log->owner != owner || task->seed % 4 == 0);
    }
}

/* "After the loss of all members". */
void task_db_adopt(const struct fault *task)
{
    const struct database *now = recoveries_await_order();
    struct database log;

    if (now == NULL || !can_be_replaced("quorate", now->key)) {
        return;
    }
    log = *now;
    standby_suspend();
    lose_all_members();
    world_pass(task->ms);
    adopt(&log, true);
    standby_resume();
}

static bool delete_row(const char *table, uint64_t key, size_t id)
{
    return backend_run(NULL,
                       "DELETE FROM quorate.%s WHERE key = (%" PRId64 ")"
                       " AND id = '%s' %s RETURNING true",
                       table, (int64_t)key, id_name(id),
                       strcmp(table, "states") == 0 ? "AND birth > 1" : "");
}

/* The members notice a missing item only at a call, or in a comparison. */
static void touch(size_t id)
{
    char text[TEXT_SIZE];

    (void)snprintf(text, sizeof(text), "[\"%s\"]", id_name(id));
    while (caller_is_unclear(operator_ask(NULL, "quorate:sandbox", text))) {
        operator_pause("an id without its item");
    }
}

/* "Deleted rows": of `evicted`, of `states`, or of both. */
void task_db_delete_rows(const struct fault *task)
{
    const bool hits_items = task->seed % 3 != 1;
    const bool hits_states = task->seed % 3 != 0;
    const struct database *now;
    struct database log;
    bool lacks_item[IDS_MAX] = {false};
    bool lacks_state = false;

    while ((now = recoveries_await_order()) != NULL &&
           statements_hold_locks()) {
        world_tick();
    }
    if (now == NULL) {
        return;
    }
    log = *now;
    trace("database: a person deletes rows");
    tally(TALLY_OF_DELETED_ROWS);
    server_excuse(0);
    standby_suspend();
    losses_note_copy();
    losses_begin(log.key);
    (void)backend_run(NULL, "BEGIN");
    for (size_t id = 0; id < id_count(); id++) {
        if (choose(3) != 0) {
            lacks_item[id] = hits_items && delete_row("evicted", log.key, id);
            lacks_state |= hits_states && delete_row("states", log.key, id);
        }
    }
    (void)backend_run(NULL, "COMMIT");
    losses_end(log.key, false);
    losses_accept();
    statements_deliver_late();
    if (lacks_state) {
        recoveries_accept(task, &log);
    } else {
        losses_settle();
        standby_resume();
        world_pass(task->ms);
    }
    for (size_t id = 0; id < id_count(); id++) {
        if (lacks_item[id]) {
            touch(id);
        }
    }
}
