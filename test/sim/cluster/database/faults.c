/* SPDX-License-Identifier: Apache-2.0
 * What goes wrong with the database, and on the way to it. */
#include "sim/cluster/faults.h"

#include "sim/cluster/database/internal.h"
#include "sim/cluster/oracle/oracle.h"

#include <string.h>

/* A statement's timeout, a connection's, and the pauses between attempts. */
enum { AFTERMATH_MS = 12000, SUSPECT_MS = 4000 };

void server_excuse(uint32_t ms)
{
    world.database_until_ms =
        u64_max(world.database_until_ms, world.now_ms + ms + AFTERMATH_MS);
    delays_excuse(ms + AFTERMATH_MS);
}

void server_stop(uint32_t down_ms)
{
    server_excuse(down_ms);
    connections_break_all(down_ms);
    statements_end_all();
    server.refuses_until_ms =
        u64_max(server.refuses_until_ms, world.now_ms + down_ms);
}

/* What was sent arrives afterwards, even if its connection was closed. */
void database_stall(const struct host *member, uint32_t to_ms, uint32_t from_ms)
{
    server_excuse(to_ms > from_ms ? to_ms : from_ms);
    server.mute_until_ms[host_index(member)] = world.now_ms + to_ms;
    server.deaf_until_ms[host_index(member)] = world.now_ms + from_ms;
}

void database_repair(void)
{
    server.refuses_until_ms = 0;
    server.slow_until_ms = 0;
    server.late_until_ms = 0;
    server.lingers_until_ms = 0;
    statements_deliver_late();
    memset(server.mute_until_ms, 0, sizeof(server.mute_until_ms));
    memset(server.deaf_until_ms, 0, sizeof(server.deaf_until_ms));
}

/* --- The rows of DATABASE_FAULT_TABLE ------------------------------------- */

/* A clean restart, or a crash. */
void db_outage(struct host *member, uint32_t ms)
{
    (void)member;
    server_stop(faults_prolong(ms));
    if (faults_choose(2) == 0) {
        tables_empty_unlogged();
    }
}

void db_switchover(struct host *member, uint32_t ms)
{
    (void)member;
    standby_switch_over(faults_prolong(ms));
}

/* Only an asynchronous standby can lack commits. After a short lag it may lack
 * nothing that matters. */
void db_failover(struct host *member, uint32_t ms)
{
    const uint32_t lag_ms = faults_choose(faults_choose(2) == 0 ? 100 : 2000);

    (void)member;
    if (world.shape.db_standby == STANDBY_ASYNCHRONOUS) {
        standby_fail_over(lag_ms, ms, SUSPECT_MS + faults_prolong(ms));
    }
}

void db_cut(struct host *member, uint32_t ms)
{
    ms = faults_prolong(ms);
    database_stall(member, ms, faults_choose(2) == 0 ? ms : 0);
}

void db_deafen(struct host *member, uint32_t ms)
{
    database_stall(member, 0, faults_prolong(ms));
}

void db_reset(struct host *member, uint32_t ms)
{
    (void)ms;
    server_excuse(0);
    connections_break_of(member);
}

void db_refuse(struct host *member, uint32_t ms)
{
    (void)member;
    ms = faults_prolong(ms);
    server_excuse(ms);
    server.refuses_until_ms =
        u64_max(server.refuses_until_ms, world.now_ms + ms);
}

/* Most commits are a little late, or few outlast their connections. */
void db_slow(struct host *member, uint32_t ms)
{
    static const uint32_t delays_ms[] = {50, 300, 2000, 12000};

    (void)member;
    server.slow_ms = delays_ms[faults_choose(4)];
    server.slow_percent = server.slow_ms > 1000 ? 15 : 70;
    server.slow_until_ms = world.now_ms + ms;
    server_excuse(ms + server.slow_ms);
}

/* Of all late commits, only a deletion harms a cluster that has adopted its
 * row. This one outlasts the wait of most successors. */
void db_slow_deletion(struct host *member, uint32_t ms)
{
    (void)member;
    server.lingers_until_ms = world.now_ms + ms;
    server_excuse(ms + 2 * LINGER_MS);
}

/* As behind a pooler, which passes a statement on after its client has gone. */
void db_late(struct host *member, uint32_t ms)
{
    (void)member;
    server.late_until_ms = world.now_ms + ms;
    server.are_items_late = faults_choose(4) == 3;
    server_excuse(ms + LATE_MAX_MS);
}
