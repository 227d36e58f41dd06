/* SPDX-License-Identifier: Apache-2.0
 * While no fault is in effect and the leader stays, a worker's member renews
 * its lease, and starts the sandboxes that the log has placed on it. The checks
 * after the faults would miss both: a worker that hears nothing attaches again,
 * and a late start is a start. But its lease can expire, and its callers wait.
 * Nor may the source of a merge stay suspended.
 */
#include "base/numbers.h"
#include "command/modes.h"
#include "node/consensus/consensus.h"
#include "node/postgres/postgres.h"
#include "node/shared/node.h"
#include "sim/cluster/system/system.h"
#include "sim/cluster/workers/workers.h"

/* A seal from the time of a fault may time out after 5 s, and its order is
 * repeated within 2 s. */
enum { START_MS = 8000 };

/* Of a source, until it departs: its workers hand over, and a call or two may
 * time out. The lease of a worker that has crashed comes on top. */
enum { STOP_MS = 15000 };

static uint64_t faulty_until_ms;
static uint64_t disturbed_until_ms; /* also by elections, and the like */
static uint64_t stopping_ms;        /* since when, without an excuse */
static uint64_t term;
static uint64_t applied_index;
static uint64_t applied_ms;
static uint64_t failed_ms[MEMBER_HOSTS]; /* when it last didn't serve */
static struct start {
    uint64_t epoch;
    uint64_t since_ms; /* it has waited without an excuse */
} starts[WORKERS_MAX][SANDBOXES_MAX];

/* A worker gives up its member a moment later. */
static uint64_t silence_ms(void)
{
    return world_ttl_owner_ms() * 3 / 5 - 100;
}

/* The next keep-alive, the next round of renewals, and its commit. */
static uint64_t renewal_ms(void)
{
    return world_keepalive_ms() * 9 / 5;
}

/* Of the log, which renewals alone keep going. */
static uint64_t standstill_ms(void)
{
    return world_keepalive_ms() * 6 / 5;
}

void delays_excuse(uint64_t ms)
{
    faulty_until_ms = u64_max(faulty_until_ms, world.now_ms + ms);
    disturbed_until_ms = u64_max(disturbed_until_ms, faulty_until_ms);
}

static bool is_calm_for(uint64_t ms)
{
    return world.now_ms >= disturbed_until_ms + ms;
}

static bool serves(const struct host *member)
{
    return member->node != NULL && member->node->is_ready &&
           reign_includes(member->node) &&
           !mode_is_merging(&member->node->machine) &&
           !member->node->is_leaving && consensus_has_quorum(member->node) &&
           consensus_leader(member->node) != 0;
}

static void check_renewals(const struct host *worker)
{
    const struct host *member = worker_silent_member(worker, silence_ms());

    if (member != NULL &&
        world.now_ms >= failed_ms[host_index(member)] + renewal_ms() &&
        net_is_linked(worker, member) && is_calm_for(renewal_ms())) {
        world_fail("lease isn't renewed", "%s hears nothing from %s",
                   worker->name, member->name);
    }
}

static bool reaches_replicas(const struct node *node,
                             const struct sandbox *record)
{
    for (uint32_t i = 0; i < record->replica_count; i++) {
        const struct host *host = members_host_of(record->replicas[i]);

        if (record->replicas[i] == DATABASE_REPLICA
                ? !postgres_is_available(node)
                : host == NULL || !serves(host)) {
            return false;
        }
    }
    return true;
}

/* Returns the epoch under which the worker waits for an order to start, or 0.
 */
static uint64_t awaited_epoch(const struct counter *counter)
{
    const struct agent *agent = counter->agent;
    const struct host *member = worker_silent_member(agent->host, 0);
    const struct sandbox *record;

    if (member == NULL || !serves(member) || agent->mode != AGENT_SERVES ||
        counter->row.exists || !net_is_linked(agent->host, member)) {
        return 0;
    }
    record = registry_sandbox(&member->node->machine.registry,
                              bytes_of_string(id_name(counter->row.id)));
    return record != NULL && record->status == SANDBOX_STARTING &&
                   bytes_is(record->worker->name, agent->host->name) &&
                   record->worker->lease == agent->lease.id &&
                   reaches_replicas(member->node, record)
               ? record->epoch
               : 0;
}

static void check_starts(const struct host *worker)
{
    struct start *start = starts[host_index(worker) - FIRST_WORKER];

    FOREACH_COUNTER(counter, agent_of(worker))
    {
        const uint64_t epoch = awaited_epoch(counter);

        if (epoch == 0 || epoch != start->epoch) {
            *start = (struct start){.epoch = epoch, .since_ms = world.now_ms};
        } else if (world.now_ms >= start->since_ms + START_MS &&
                   is_calm_for(START_MS)) {
            world_fail("start is late", "%s has no order to start '%s'",
                       worker->name, id_name(counter->row.id));
        }
        start++;
    }
}

static bool are_all_up(void)
{
    FOREACH_MEMBER_HOST (host) {
        if (host->is_in_service &&
            (host->node == NULL || !consensus_has_quorum(host->node))) {
            return false;
        }
    }
    return true;
}

/* A source that is stuck gives up in the end, but has run nothing meanwhile. */
static void check_merge(const struct host *leader)
{
    static uint64_t attempt;
    const struct node *node = leader != NULL ? leader->node : NULL;

    if (node == NULL || node->machine.outgoing.phase != MERGE_STOPPING ||
        node->machine.outgoing.attempt != attempt || !are_all_up() ||
        (world.shape.postgres != 0 && !postgres_is_available(node))) {
        attempt = node != NULL ? node->machine.outgoing.attempt : 0;
        stopping_ms = world.now_ms;
    } else if (world.now_ms >= u64_max(stopping_ms, faulty_until_ms) + STOP_MS +
                                   2 * (uint64_t)world_ttl_owner_ms()) {
        world_fail("merge stands still", "%s is suspended, and doesn't depart",
                   leader->name);
    }
}

void delays_check(void)
{
    const struct host *leader = members_leader();

    if (applied_index != oracle_applied_index()) {
        applied_index = oracle_applied_index();
        applied_ms = world.now_ms;
    }
    if (leader == NULL || !serves(leader) ||
        world.now_ms >= applied_ms + standstill_ms() || world.is_private ||
        consensus_term(leader->node) != term) {
        term = leader != NULL ? consensus_term(leader->node) : 0;
        disturbed_until_ms = u64_max(disturbed_until_ms, world.now_ms);
    }
    check_merge(leader);
    FOREACH_MEMBER_HOST (member) {
        if (!serves(member)) {
            failed_ms[host_index(member)] = world.now_ms;
        }
    }
    FOREACH_WORKER_HOST(worker)
    {
        check_renewals(worker);
        check_starts(worker);
    }
}
