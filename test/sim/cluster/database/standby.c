/* SPDX-License-Identifier: Apache-2.0
 * A promotion begins the next timeline. A standby that lacks commits is an
 * earlier copy of the tables:
 *
 *   following ──> lagging ──> promoted ──> following
 *
 * In the end the operator brings back the server with all commits, as
 * docs/operations/postgres-recovery.md says. That is too late if the cluster
 * has continued on the standby, which it may do only if it has lost nothing. So
 * no acknowledged write may ever be missing. */
#include "base/ensure.h"
#include "node/postgres/postgres.h"
#include "sim/cluster/database/internal.h"

#include <inttypes.h>

static struct {
    enum { FOLLOWING, LAGGING, PROMOTED, SUSPENDED } phase;
    uint64_t due_ms; /* the end of that phase */
    uint32_t down_ms;
    uint32_t promoted_ms;
    uint32_t timeline; /* its first */
    bool may_be_suspect;
} standby;

/* The binding under which a member was last ready, on the present server. */
static struct database served;

static bool is_present(const struct database_server *known)
{
    return known->system == server.system && known->timeline == server.timeline;
}

void database_watch(const struct node *node)
{
    if (world.shape.postgres != 0 && postgres_is_available(node) &&
        is_present(&node->machine.database.server)) {
        served = node->machine.database;
    }
}

bool database_may_be_suspect(void)
{
    return standby.may_be_suspect;
}

bool database_lacks_commits(void)
{
    return standby.phase != FOLLOWING;
}

/* Only a commit that has waited for a synchronous standby proves that it has
 * the earlier ones too. A generation must have that proof before it serves. */
static bool is_trusted(void)
{
    if (world.shape.db_standby != STANDBY_SYNCHRONOUS) {
        return world.shape.db_standby == STANDBY_OF_SERVICE;
    }
    return is_present(&served.server) &&
           backend_run(NULL,
                       "SELECT EXISTS (SELECT FROM quorate.clusters WHERE"
                       " owner = (%" PRId64 ") AND generation = %" PRIu64 ")",
                       (int64_t)served.owner, served.generation);
}

void standby_switch_over(uint32_t down_ms)
{
    server_stop(down_ms);
    tables_empty_unlogged();
    standby.may_be_suspect |= !is_trusted();
    server.timeline++;
}

void standby_fail_over(uint32_t lag_ms, uint32_t down_ms, uint32_t for_ms)
{
    if (standby.phase == FOLLOWING && served.key != 0) {
        tables_copy("quorate", "standby");
        standby.phase = LAGGING;
        standby.due_ms = world.now_ms + 1 + lag_ms;
        standby.down_ms = down_ms;
        standby.promoted_ms = down_ms + for_ms;
    }
}

static void promote(void)
{
    trace("database: a standby that lacks commits is promoted");
    tally(TALLY_OF_LAGGING_STANDBYS);
    standby_switch_over(standby.down_ms);
    server_excuse(standby.promoted_ms);
    tables_copy("quorate", "whole");
    tables_copy("standby", "quorate");
    standby.phase = PROMOTED;
    standby.due_ms = world.now_ms + standby.promoted_ms;
    standby.timeline = server.timeline;
}

static void bring_back(void)
{
    server_stop(0);
    if (backend_run(NULL,
                    "SELECT EXISTS (SELECT FROM quorate.clusters"
                    " WHERE timeline >= %u)",
                    standby.timeline)) {
        trace("database: the cluster has continued on the standby");
        tally(TALLY_OF_USED_STANDBYS);
    } else {
        trace("database: the lost commits are back");
        tables_copy("whole", "quorate");
        server.timeline++;
    }
    standby.phase = FOLLOWING;
}

void standby_step(void)
{
    if ((standby.phase == LAGGING || standby.phase == PROMOTED) &&
        world.now_ms >= standby.due_ms) {
        (standby.phase == LAGGING ? promote : bring_back)();
    }
}

void standby_suspend(void)
{
    ensure(standby.phase == FOLLOWING);
    standby.phase = SUSPENDED;
}

void standby_resume(void)
{
    ensure(standby.phase == SUSPENDED);
    standby.phase = FOLLOWING;
}
