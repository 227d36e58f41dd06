/* SPDX-License-Identifier: Apache-2.0
 * Tells agents that their leases were renewed, also while the log is busy: an
 * entry that takes away everything of a lost worker, such as a million
 * sandboxes and names, takes long to apply. Agents with a committed renewal
 * after it are informed at once, or their leases would expire on a slow or
 * busy machine.
 *
 *   log   [ EXPIRE a, being applied | RENEW b | REGISTER | RENEW b | ... ]
 *                                     sent                 sent
 *
 * This is correct if no entry before the renewal can end the lease. */
#include "etf/build.h"
#include "node/consensus/member_clocks.h"
#include "node/postgres/postgres.h"
#include "node/workers/internal.h"

enum {
    LOOKED_AT_A_TURN = 64, /* entries */
};

uint32_t agent_extension_ms(const struct node *node, const struct agent *agent)
{
    const struct worker *worker =
        registry_worker(&node->machine.registry, agent->worker);

    return worker != NULL && worker->lease == agent->lease
               ? worker->extension_ms
               : 0;
}

/* Says which sandbox options a server may take before it needs them.
 *
 * A chain costs each write a little, and a lone member converts a state quickly
 * when it has to. Servers with jobs nearly always have to, and go by
 * `long_chains`. */
void agents_put_outboxes(struct node *node, struct term_map *map)
{
    if (node->machine.outgoing.has_grown) {
        pair_bool(map, "outboxes", true);
    }
    pair_bool(map, "long_chains", true);
}

bool agent_may_get_lease(const struct node *node, const struct agent *agent)
{
    return postgres_allows_lease(
        node, registry_worker(&node->machine.registry, agent->worker));
}

void agents_put_limit(const struct node *node, struct term_map *map)
{
    if (postgres_limits_leases(node)) {
        pair_bool(map, "limited", true);
    }
}

void agents_put_time(const struct node *node, struct term_map *map)
{
    struct majority_time time = member_clocks_majority(node);
    struct buf *out = pair_key(map, "time");

    if (time.count == 0) {
        etf_put_atom(out, "unknown");
        return;
    }
    etf_put_tuple(out, 3);
    etf_put_u64(out, time.earliest_ms);
    etf_put_u64(out, time.latest_ms);
    etf_put_u64(out, time.count);
}

void agent_tell_renewed(struct node *node, struct agent *agent, uint64_t clock,
                        uint64_t index)
{
    struct term_map map;

    if (!agent_may_get_lease(node, agent)) {
        return;
    }
    map = term_map_begin(result_begin(node));
    agent_renewed(agent, clock);
    agents_put_limit(node, &map);
    agents_put_time(node, &map);
    if (index != 0) {
        pair_u64(&map, "stop_extension", agent_extension_ms(node, agent));
    }
    if (agent->asks_names && index != 0) {
        name_updates_put(node, agent, &map, index);
    }
    agents_put_outboxes(node, &map);
    pings_put(node, agent, &map);
    pair_u64(&map, "lease", agent->lease);
    pair_u64(&map, "clock", clock);
    agent_send(node, agent, "renewed");
}

/* Returns whether an EXPIRE has no effect, since the leader that proposed it
 * had not seen the worker's last renewal. */
static bool is_expiry_in_vain(const struct agent *agent,
                              const struct worker *worker,
                              const struct command *command)
{
    uint64_t renewed = agent->renewed_ahead != 0 ? agent->renewed_ahead
                                                 : worker->renewed_index;

    return command->type == COMMAND_EXPIRE &&
           command->agent.renewed_index != renewed;
}

/* Looks at a command that may end or renew the lease of an attached worker.
 * `epoch`: the epoch that the log gives to the entry. */
static void look_at(struct node *node, const struct command *command,
                    uint64_t epoch)
{
    const struct worker *worker;
    struct agent *agent;

    if (!command_is_about_worker(command->type)) {
        return;
    }
    agent = agents_find(node, command->worker);
    worker = registry_worker(&node->machine.registry, command->worker);
    if (agent == NULL || worker == NULL) {
        return;
    }
    if (!command_is_renewal(command->type)) {
        agent->may_end_ahead |= !is_expiry_in_vain(agent, worker, command);
    } else if (!agent->may_end_ahead && agent->lease != 0 &&
               agent->lease == command->lease &&
               worker->lease == command->lease) {
        agent->renewed_ahead = epoch;
        agent_tell_renewed(node, agent, command->agent.clock, 0);
    }
}

/* Looks at an entry. False: later entries must not be looked at yet. */
static bool look_at_entry(struct node *node, uint64_t index)
{
    struct command command;
    struct cursor batch;
    struct bytes left;

    if (!consensus_peek(node, index, &left)) {
        return false;
    }
    batch = cursor_of(left);
    while (command_decode(&batch, &command) == 0) {
        if (command.type == COMMAND_RECOVER ||
            command.type == COMMAND_LEASE_RULE) {
            return false; /* ends or limits all leases */
        }
        look_at(node, &command, command_epoch(&node->machine, index));
    }
    return true;
}

static void begin_anew(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        agent->may_end_ahead = false;
        agent->renewed_ahead = 0;
    }
    node->workers->ahead_index = 0;
}

void renewals_look_ahead(struct node *node)
{
    uint64_t *next = &node->workers->ahead_index;
    uint64_t committed = consensus_commit_index(node);

    if (!command_is_unfinished(&node->machine)) {
        if (*next != 0) {
            begin_anew(node);
        }
        return;
    }
    if (*next == 0) {
        *next = consensus_applying(node);
    }
    for (int i = 0; i < LOOKED_AT_A_TURN && *next <= committed; i++) {
        *next = look_at_entry(node, *next) ? *next + 1 : UINT64_MAX;
    }
}
