/* SPDX-License-Identifier: Apache-2.0
 * docs/operations/postgres-recovery.md: "Holding work". A restored database has
 * work that is done already, so it gets a hold before anybody serves from it.
 * But a hold stops all waiting work, so a takeover stores none without a cause.
 */
#include "io/sys.h"
#include "node/consensus/consensus.h"
#include "node/postgres/postgres.h"
#include "sim/cluster/database/database.h"
#include "sim/cluster/oracle/oracle.h"

enum {
    LOOK_MS = 500,
    CALL_MS = 40000, /* until its statement has committed, however late */
};

/* All times are those of the wall clock. */
static struct {
    uint64_t since_ms; /* 0: no hold is due */
    uint64_t generation;
    uint64_t owner;
} due;
static uint64_t cause_ms; /* until a later heartbeat; 0: there is none */
static uint64_t cutoff_ms;
static uint64_t look_ms;

void holds_require(const struct database *before)
{
    due.since_ms = sys_wall_ms();
    due.generation = before->generation;
    due.owner = before->owner;
}

void holds_note_crash(void)
{
    cause_ms = u64_max(cause_ms, sys_wall_ms());
}

void holds_note_call(void)
{
    cause_ms = sys_wall_ms() + CALL_MS;
}

static void check_due(const struct database *log)
{
    if (due.since_ms == 0 ||
        (log->owner == due.owner && log->generation <= due.generation)) {
        return;
    }
    if (database_read_hold(log->key).cutoff_ms < due.since_ms) {
        world_fail("work repeats", "%s serves without a hold after a restore",
                   world.current->name);
    }
    due.since_ms = 0;
    tally(TALLY_OF_WORK_HOLDS);
}

static void check_cause(const struct database *log)
{
    const struct stored_hold stored = database_read_hold(log->key);

    if (stored.cutoff_ms != cutoff_ms && cause_ms == 0) {
        world_fail("needless hold", "%s finds all waiting work held",
                   world.current->name);
    }
    cutoff_ms = stored.cutoff_ms;
    cause_ms = stored.seen_ms > cause_ms ? 0 : cause_ms;
}

void holds_watch(const struct node *node)
{
    if (world.shape.postgres == 0 || !postgres_is_available(node)) {
        return;
    }
    check_due(&node->machine.database);
    if (world_has_failover() && consensus_is_leader(node) &&
        !database_lacks_commits() && sys_wall_ms() >= look_ms) {
        look_ms = sys_wall_ms() + LOOK_MS;
        check_cause(&node->machine.database);
    }
}
