/* SPDX-License-Identifier: Apache-2.0
 * What runs the nodes, and decides which of them find each other. */
#include "sim/cluster/nodes/internal.h"
#include "sim/cluster/system/system.h"

enum { EXCHANGE_MS = 8, GRACE_MS = 30000 };

static struct erlang_node nodes[MEMBER_HOSTS];
static size_t next_name;

struct erlang_node *platform_node(size_t index)
{
    return &nodes[index];
}

static bool is_visible(const struct erlang_node *node)
{
    return node->run != 0 && world.now_ms >= node->hidden_until_ms &&
           world.now_ms >= node->worker->frozen_until_ms;
}

bool platform_carries(const struct erlang_node *from,
                      const struct erlang_node *to)
{
    return is_visible(from) && is_visible(to) && from->group == to->group &&
           !net_is_stalled(from->worker, to->worker);
}

void nodes_connect_all(void)
{
    for (size_t i = 0; i < MEMBER_HOSTS; i++) {
        nodes[i].group = 0;
        nodes[i].hidden_until_ms = 0;
    }
}

/* Takes the name that was unused for the longest time. */
struct host *nodes_add(unsigned group, uint32_t hidden_ms)
{
    for (size_t i = 0; i < MEMBER_HOSTS; i++) {
        struct erlang_node *node = &nodes[next_name++ % MEMBER_HOSTS];

        if (!node->member->is_in_service && node->member->member_id == 0 &&
            node->worker->peers == NULL && node->kill_ms == 0) {
            trace("a new node starts, with %s", node->member->name);
            node->group = group;
            node->hidden_until_ms = world.now_ms + hidden_ms;
            member_put_in_service(node->member);
            worker_repair(node->worker);
            return node->member;
        }
    }
    return NULL;
}

void nodes_discard(struct host *member)
{
    trace("the node of %s is gone, with its disk", member->name);
    member->is_in_service = false;
    nodes[host_index(member)].kill_ms = 0;
    member_crash(member, 0);
    worker_crash(nodes_worker_of(member), 0);
    member_wipe(member);
    tally(TALLY_OF_DISCARDS);
}

void nodes_retire(struct host *member)
{
    member->is_in_service = false;
    nodes[host_index(member)].kill_ms = world.now_ms + GRACE_MS;
}

static void step_retirement(struct erlang_node *node)
{
    if (world.now_ms >= node->kill_ms ||
        (node->member->node == NULL && node->worker->peers == NULL)) {
        nodes_discard(node->member);
    } else {
        worker_sigterm(node->worker, 0);
    }
}

bool nodes_may_start(const struct host *host)
{
    if (!world.shape.has_nodes) {
        return true;
    }
    if (host_is_worker(host)) {
        return nodes_member_of(host)->is_in_service &&
               nodes_member_of(host)->node == NULL;
    }
    return nodes[host_index(host)].run != 0 &&
           nodes_worker_of(host)->peers != NULL &&
           world.now_ms >= nodes_worker_of(host)->frozen_until_ms;
}

/* --- Steps ---------------------------------------------------------------- */

void nodes_begin(void)
{
    if (!world.shape.has_nodes) {
        return;
    }
    workers_begin();
    for (size_t i = 0; i < MEMBER_HOSTS; i++) {
        struct erlang_node *node = &nodes[i];

        node->member = &world.hosts[i];
        node->worker = nodes_worker_of(node->member);
        process_init(&node->neighbours_process, node);
        process_init(&node->merge_process, node);
        caller_init(&node->late_caller, node->worker);
        next_name += node->member->is_in_service;
    }
}

static void kill_processes(struct erlang_node *node)
{
    process_kill(&node->neighbours_process);
    process_kill(&node->merge_process);
}

static void step(struct erlang_node *node)
{
    if (node->kill_ms != 0) {
        step_retirement(node);
    }
    world.current = node->worker;
    if (node->run != worker_run(node->worker)) {
        node->run = worker_run(node->worker);
        node->joined.cluster = 0;
        kill_processes(node);
        if (node->run != 0) {
            neighbours_start(node);
        }
    }
    supervisor_step(node);
    if (node->run == 0 || world.now_ms < node->worker->frozen_until_ms) {
        return;
    }
    if (world.now_ms % EXCHANGE_MS == host_index(node->member)) {
        neighbours_exchange(node);
    }
    process_step(&node->neighbours_process);
    process_step(&node->merge_process);
}

void nodes_step(void)
{
    for (size_t i = 0; world.shape.has_nodes && i < MEMBER_HOSTS; i++) {
        step(&nodes[i]);
    }
}

void nodes_end(void)
{
    for (size_t i = 0; world.shape.has_nodes && i < MEMBER_HOSTS; i++) {
        kill_processes(&nodes[i]);
    }
}
