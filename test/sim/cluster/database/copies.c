/* SPDX-License-Identifier: Apache-2.0
 * docs/operations/takeovers.md: a node takes over only what is its own. Here a
 * stranger has the cluster's name and settings, and finds no heartbeat. */
#include "sim/cluster/database/internal.h"
#include "sim/cluster/faults.h"

enum { MARGIN_MS = 5000 }; /* for its start, its probes and its election */

static void require_no_takeover(uint64_t ms)
{
    const struct host *stranger = &world.hosts[STRANGER];

    for (; ms > 0; ms--) {
        world_tick();
        if (stranger->node->machine.database.key != 0) {
            world_fail("foreign takeover",
                       "%s takes over states that aren't its own",
                       stranger->name);
        }
    }
    tally(TALLY_OF_FOREIGN_NODES);
}

/* Staging then starts empty, as the node advises. */
static void run_on_copy(const struct fault *task, uint32_t wait_ms)
{
    while (statements_hold_locks()) {
        world_tick();
    }
    server_clone_database();
    stranger_start(&(struct stranger){.cluster = "default",
                                      .url = "postgres://q@db/staging",
                                      .takes_over = true,
                                      .in_release = true});
    require_no_takeover(wait_ms);
    sharing_start_empty(task);
    stranger_stop();
    while (statements_hold_locks()) {
        world_tick();
    }
    server_drop_clone();
}

/* It reaches the original by a tunnel, or is a laptop with production's URL. */
static void run_on_original(bool is_laptop, uint32_t wait_ms)
{
    FOREACH_MEMBER_HOST (host) {
        database_stall(host, wait_ms, wait_ms);
    }
    stranger_start(&(struct stranger){
        .cluster = "default",
        .url = is_laptop ? DATABASE_URL : "postgres://q@tunnel/q",
        .takes_over = true,
        .in_release = !is_laptop});
    require_no_takeover(wait_ms);
    stranger_stop();
}

void task_db_copy(const struct fault *task)
{
    const struct database *log = recoveries_await_order();
    const uint32_t wait_ms = world.shape.adopt_after_ms + MARGIN_MS;

    if (log == NULL || !recoveries_have_lasting_states("quorate", log->key)) {
        return;
    }
    standby_suspend();
    if (task->seed % 4 < 2) {
        run_on_copy(task, wait_ms);
    } else {
        run_on_original(task->seed % 2 == 0, wait_ms);
    }
    standby_resume();
}
