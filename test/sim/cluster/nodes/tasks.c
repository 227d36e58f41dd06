/* SPDX-License-Identifier: Apache-2.0
 * The operator's tasks with whole nodes. */
#include "command/modes.h"
#include "node/consensus/consensus.h"
#include "sim/cluster/nodes/internal.h"

#include <inttypes.h>
#include <string.h>

enum { NEWCOMERS = 3, APART_MS = 6000, PROBE_MS = 20000, ADOPTION_MS = 4000 };

/* --- Two clusters --------------------------------------------------------- */

static bool has_room_for_newcomers(void)
{
    size_t used = 0;

    FOREACH_MEMBER_HOST (host) {
        if (host->is_in_service &&
            (host->node == NULL || !reign_includes(host->node))) {
            return false;
        }
        used += host->is_in_service || host->member_id != 0 ||
                nodes_worker_of(host)->peers != NULL;
    }
    return used + NEWCOMERS <= MEMBER_HOSTS;
}

/* Returns the leader of another cluster that has had several voters, or NULL.
 */
static struct host *find_grown_stranger(void)
{
    FOREACH_MEMBER_HOST (host) {
        if (member_cluster(host) != 0 && !reign_has_had(member_cluster(host)) &&
            consensus_is_leader(host->node) &&
            host->node->machine.outgoing.has_grown) {
            return host;
        }
    }
    return NULL;
}

/* docs/operations/merging.md: "Two clusters by mistake". */
void nodes_agree_to_merge(void)
{
    struct host *leader = members_settled_leader();
    const struct host *target = find_grown_stranger();
    char text[TEXT_MAX];

    if (leader == NULL || target == NULL ||
        leader->node->machine.outgoing.agreed == member_cluster(target) ||
        !leader->node->machine.outgoing.has_grown ||
        mode_is_merging(&leader->node->machine)) {
        return;
    }
    (void)snprintf(text, sizeof(text), "[\"%016" PRIx64 "\"]",
                   member_cluster(target));
    (void)operator_ask(leader, "cluster_merger:agree", text);
}

/* New nodes form a cluster before they find the one with the states. That one
 * becomes the source of a merge, by itself or with the operator's consent. */
void nodes_outgrow(const struct fault *task)
{
    struct host *newcomers[NEWCOMERS];

    if (!has_room_for_newcomers()) {
        return;
    }
    for (size_t i = 0; i < NEWCOMERS; i++) {
        newcomers[i] = nodes_add(1, 0);
    }
    world_pass(APART_MS + task->ms);
    if (members_settled_leader() != NULL && find_grown_stranger() != NULL) {
        twins_begin(members_settled_leader(), find_grown_stranger());
    }
    nodes_connect_all();
    for (size_t i = 0; i < NEWCOMERS; i++) {
        while (newcomers[i]->node == NULL ||
               !reign_includes(newcomers[i]->node)) {
            nodes_agree_to_merge();
            operator_pause("a merge");
        }
    }
    twins_end();
}

static bool has_lease(const struct erlang_node *node)
{
    return worker_run(node->worker) != 0 &&
           agent_has_lease(agent_of(node->worker));
}

static bool is_merging(const struct erlang_node *node)
{
    return node->merge_process.run != NULL;
}

static bool is_suspending(const struct erlang_node *node)
{
    const struct caller *caller = &node->merge_process.caller;

    return caller->is_waiting &&
           strcmp(caller->function, "cluster_merger:suspend") == 0;
}

static bool comes_true(bool (*holds)(const struct erlang_node *node),
                       const struct erlang_node *node)
{
    const uint64_t until_ms = world.now_ms + APART_MS;

    while (!holds(node) && world.now_ms < until_ms) {
        world_tick();
    }
    return holds(node);
}

/* The node has just given its lease back, as after an abandoned attempt, so the
 * entry that suspends its cluster may be the last. An acquisition can get into
 * that entry while the call waits for the audit log. */
static void acquire_at_suspension(const struct erlang_node *node)
{
    if (!comes_true(is_merging, node)) {
        return;
    }
    agent_hand_back(agent_of(node->worker));
    if (comes_true(is_suspending, node)) {
        world_pass(
            rng_below(&world.hosts[OPERATOR].rng, 2 * world.shape.disk_ms + 1));
        twins_write_until_refused(node->member);
    }
}

/* A new node gets a lock in a cluster of its own before it finds the others. */
void nodes_absorb(void)
{
    struct host *member = has_room_for_newcomers() ? nodes_add(1, 0) : NULL;
    const struct erlang_node *node;
    bool has_lock;

    if (member == NULL) {
        return;
    }
    node = platform_node(host_index(member));
    has_lock = comes_true(has_lease, node) && twins_begin_alone(member);
    nodes_connect_all();
    if (!has_lock) {
        return;
    }
    acquire_at_suspension(node);
    while (member->node == NULL || !reign_includes(member->node)) {
        operator_pause("a merge");
    }
    twins_end_alone();
}

/* --- A platform, whose nodes have no volumes ------------------------------ */

/* A new node often finds the others late. */
static struct host *add_node(const struct fault *task)
{
    struct host *added;

    while ((added = nodes_add(0, task->seed % 4 == 0 ? task->ms * 4 : 0)) ==
           NULL) {
        operator_pause("a free name");
    }
    return added;
}

void nodes_lose_node(const struct fault *task, struct host *member)
{
    if (member->is_in_service) {
        nodes_discard(member);
        world_pass((uint64_t)task->ms * (task->seed % 8));
        (void)add_node(task);
    }
}

/* Some platforms wait for the probe, and others only for a port. */
void nodes_deploy(const struct fault *task, struct host *member)
{
    const uint64_t until_ms =
        world.now_ms + (task->seed % 2 == 0 ? PROBE_MS : task->ms);
    const struct host *added;

    if (!member->is_in_service) {
        return;
    }
    added = add_node(task);
    while (world.now_ms < until_ms &&
           (added->node == NULL || !added->node->is_ready ||
            !reign_includes(added->node))) {
        operator_pause("a new node");
    }
    nodes_retire(member);
}

/* Usually it waits, or the next task would end the new nodes before they serve.
 */
static void replace_all(const struct fault *task,
                        void (*end)(struct host *member))
{
    size_t count = 0;
    uint64_t until_ms;

    FOREACH_MEMBER_HOST (host) {
        if (host->is_in_service) {
            end(host);
            count++;
        }
    }
    world_pass((uint64_t)task->ms * (task->seed % 4));
    while (count-- > 0) {
        (void)add_node(task);
    }
    until_ms = world.now_ms + world.shape.adopt_after_ms + ADOPTION_MS;
    while (members_leader() == NULL && world.now_ms < until_ms &&
           task->seed % 5 != 0) {
        operator_pause("a takeover");
    }
}

void nodes_lose_all(const struct fault *task, struct host *member)
{
    (void)member;
    replace_all(task, nodes_discard);
}

void nodes_recreate(const struct fault *task, struct host *member)
{
    (void)member;
    replace_all(task, nodes_retire);
}
