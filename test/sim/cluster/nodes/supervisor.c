/* SPDX-License-Identifier: Apache-2.0
 * The lines between a node and its member, as erl/cluster/quorate_member.erl
 * and c_src/node/supervisor.c exchange them. */
#include "io/loop.h"
#include "node/internal.h"
#include "sim/cluster/nodes/internal.h"

enum { TELL_MS = 1000, TELL_SOON_MS = 100 };

/* No bytes are the end of the input. */
static void tell(const struct erlang_node *node, const char *lines)
{
    struct host *const current = world.current;

    world.current = node->member;
    supervisor_input(node->member->node, bytes_of_string(lines));
    loop_wake(node->member->node->loop);
    world.current = current;
}

static void tell_worker(struct erlang_node *node)
{
    const struct agent *agent = agent_of(node->worker);
    const bool has_lease = agent_has_lease(agent);
    char lines[TEXT_MAX];

    (void)snprintf(lines, sizeof(lines), "peers %s%s\nbeside %s\nworker %s\n",
                   neighbours_have_other_cluster(node) ? "other_cluster"
                                                       : "none",
                   node->neighbours.waits ? " waits" : "",
                   neighbours_exist(node) ? "nodes" : "none",
                   !has_lease                              ? "detached"
                   : agent->lease.home == agent->lease.own ? "here"
                                                           : "elsewhere");
    tell(node, lines);
    node->line_ms = world.now_ms + (has_lease ? TELL_MS : TELL_SOON_MS);
}

/* The member has opened without a supervisor, since that one would pass the
 * cookie through the simulator's own standard input. */
void nodes_supervise(struct host *member)
{
    struct erlang_node *node = platform_node(host_index(member));
    char lines[TEXT_MAX];

    member->settings.supervised = true;
    member->node->lifecycle->is_announced = true;
    (void)snprintf(lines, sizeof(lines), "node %s\nworker starting\n",
                   node->worker->name);
    tell(node, lines);
    node->line_ms = world.now_ms + draw(TELL_SOON_MS);
    node->has_told_stop = false;
    neighbours_member_ready(node);
}

void nodes_hear_serves(void)
{
    agent_of(nodes_worker_of(world.current))->own_start_ms = 0;
}

void supervisor_step(struct erlang_node *node)
{
    const struct host *member = node->member;
    char line[TEXT_MAX];

    if (member->node == NULL || world.now_ms < member->frozen_until_ms ||
        world.now_ms < node->worker->frozen_until_ms) {
        return;
    }
    if (node->worker->peers == NULL) {
        if (!member->node->lifecycle->shutdown.is_orphan) {
            tell(node, "");
        }
    } else if (agent_of(node->worker)->mode == AGENT_LEAVES &&
               !node->has_told_stop) {
        node->has_told_stop = true;
        (void)snprintf(line, sizeof(line), "stopping %u\n",
                       (unsigned)member->settings.stop_timeout_ms);
        tell(node, line);
    } else if (world.now_ms >= node->line_ms) {
        tell_worker(node);
    }
}
