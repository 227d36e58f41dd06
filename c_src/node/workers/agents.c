/* SPDX-License-Identifier: Apache-2.0
 * Attached workers: their keep-alives, renewals and proven deaths. The lease
 * itself is in the log; here is only what the agent last reported. */

#include "base/err.h"
#include "base/mem.h"
#include "cluster/descriptor.h"
#include "etf/build.h"
#include "etf/keys.h"
#include "node/membership/membership.h"
#include "node/workers/internal.h"
#include "placement/placement.h"

enum {
    RENEW_MS = 250, /* interval of renewals in the log */
    KEEPALIVE_INTERVAL_MAX_MS = 500,
    KEEPALIVES_A_TERM = 5, /* keep-alives per lease of an owner */
    RENEWALS_A_TERM = 10,
};

/* Returns a fraction of an owner's lease, with an upper limit. */
static uint64_t part_of_term(const struct node *node, uint64_t parts,
                             uint64_t ms_max)
{
    uint64_t ms = node->settings->ttl_owner_ms / parts;

    return ms < ms_max ? ms : ms_max;
}

void agents_init(struct node *node)
{
    map_init(&node->workers->agents, REGISTRY_WORKERS_MAX,
             rng_next(&node->rng));
}

static void agent_free(struct agent *agent)
{
    reconcile_stop(agent);
    process_watch_free(agent->watch);
    mem_free((void *)(uintptr_t)agent->pid.data);
    mem_free((void *)(uintptr_t)agent->running.data);
    mem_free((void *)(uintptr_t)agent->process.data);
    mem_free((void *)(uintptr_t)agent->releases.data);
    mem_free((void *)(uintptr_t)agent->zone.data);
    mem_free((void *)(uintptr_t)agent->heaviest.data);
    mem_free((void *)(uintptr_t)agent->problems.data);
    mem_free(agent);
}

void agents_close(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        agent_free(agent);
    }
    map_close(&node->workers->agents);
}

struct agent *agents_find(const struct node *node, struct bytes worker)
{
    return map_get(&node->workers->agents, worker);
}

struct agent *agents_next(const struct node *node, size_t *position)
{
    return map_next(&node->workers->agents, position);
}

struct term_map agent_body(struct node *node, const struct agent *agent)
{
    struct term_map map = term_map_begin(result_begin(node));

    pair_binary(&map, "incarnation",
                bytes_of(agent->incarnation, sizeof(agent->incarnation)));
    return map;
}

void workers_ask_to_hand_back(struct node *node)
{
    const struct agent *agent;
    size_t position = 0;

    while ((agent = agents_next(node, &position)) != NULL) {
        if (agent->lease != 0) {
            (void)agent_body(node, agent);
            agent_send(node, agent, "hand_back");
        }
    }
}

void agent_send(struct node *node, const struct agent *agent, const char *kind)
{
    if (agent->link != NULL && buf_error(&node->result.term) == 0) {
        links_send_pid(node, agent->link, agent->pid, kind);
    }
}

void agent_order(struct node *node, const struct agent *agent, const char *kind,
                 struct term_map *map)
{
    if (buf_error(map->buf) == 0) {
        pair_u64(map, "cluster", membership_descriptor(node)->cluster);
        agent_send(node, agent, kind);
    }
}

bool agent_is_incarnation(const struct agent *agent, struct bytes incarnation)
{
    return bytes_equal(bytes_of(agent->incarnation, sizeof(agent->incarnation)),
                       incarnation);
}

struct bytes agent_term(struct node *node, struct bytes term, size_t size_max)
{
    static const uint8_t too_big[] = {119, 7,   't', 'o', 'o',
                                      '_', 'b', 'i', 'g'};
    static const uint8_t unreadable[] = {119, 10,  'u', 'n', 'r', 'e',
                                         'a', 'd', 'a', 'b', 'l', 'e'};

    if (term.size > size_max) {
        /* A huge reason, such as one with a long stack, would waste the log. */
        return bytes_of(too_big, sizeof(too_big));
    }
    if (etf_keys_differ(term, rng_next(&node->rng)) != 0) {
        node->counters.unknown_messages++;
        return bytes_of(unreadable, sizeof(unreadable));
    }
    return term;
}

static void submit_release(struct node *node, const struct agent *agent)
{
    const struct command command = {.type = COMMAND_RELEASE,
                                    .worker = agent->worker,
                                    .lease = agent->lease};

    if (agent->lease != 0) {
        consensus_submit(node, &command);
    }
}

struct recorder_run agent_run(const struct agent *agent)
{
    return (struct recorder_run){
        .worker = agent->worker,
        .incarnation = bytes_of(agent->incarnation, sizeof(agent->incarnation)),
        .lease = agent->lease};
}

void agent_died(struct node *node, struct agent *agent,
                enum journal_cause cause)
{
    const struct recorder_run run = agent_run(agent);

    if (!agent->is_proven_dead) {
        recorder_death(node, &run, cause);
    }
    if (cause == JOURNAL_CAUSE_EXITED) {
        worker_exits_tell(node, agent);
    }
    /* The next tick submits the release, and repeats it until it is applied. */
    agent->is_proven_dead = true;
}

void agent_remove(struct node *node, struct agent *agent)
{
    (void)map_remove(&node->workers->agents, agent->worker);
    agent_free(agent);
}

void agents_link_up(struct node *node, struct link *link)
{
    struct agent *agent = agents_find(node, link->inbox_peer.name);

    if (agent != NULL && agent->link == NULL) {
        agent->link = link;
        config_updates_send(node, agent);
    }
}

void agents_link_down(struct node *node, const struct link *link)
{
    struct agent *agent = agents_find(node, link->inbox_peer.name);

    if (agent == NULL || agent->link != link) {
        return;
    }
    agent->link = NULL;
    if (agent->lease == 0) {
        agent_remove(node, agent);
    }
}

/* Returns whether a worker can connect to a member by its name. */
static bool has_name(const struct member *member)
{
    return member->is_expected && !directory_is_freed(member->name);
}

static void put_member_names(const struct node *node, struct buf *body)
{
    struct term_list names = term_list_begin(body);

    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (has_name(member)) {
            etf_put_atom_bytes(term_list_add(&names), member->name);
        }
    }
    term_list_end(&names);
}

/* Once all places are taken, further nodes have no member of their own. They
 * spread over the standbys, which neither lead nor store states. */
static void put_members(const struct node *node, const struct agent *agent,
                        struct term_map *map)
{
    const struct membership *now = consensus_membership(node);
    const struct member *best = NULL;

    put_member_names(node, pair_key(map, "members"));
    if (now->learner_count < MEMBERSHIP_LEARNERS_MAX) {
        return;
    }
    for (uint32_t i = 0; i < now->learner_count; i++) {
        const struct member *member =
            members_by_id(&node->members, now->learners[i]);

        if (member_stays(member) && has_name(member) &&
            (best == NULL || placement_weight(agent->worker, member->name) >
                                 placement_weight(agent->worker, best->name))) {
            best = member;
        }
    }
    if (best != NULL) {
        pair_atom_bytes(map, "standby", best->name);
    }
}

static void send_attached(struct node *node, const struct agent *agent)
{
    struct term_map map = agent_body(node, agent);

    pair_u64(&map, "stop_extension", agent_extension_ms(node, agent));
    pair_u64(&map, "stop_budget", node->settings->stop_budget_ms);
    pair_atom(&map, "on_hung_worker",
              node->settings->on_hung_worker == SETTINGS_HUNG_KILL ? "kill"
                                                                   : "report");
    pair_u64(&map, "lease", agent->lease);
    pair_u64(&map, "clock", agent->attach_clock);
    pair_u64(&map, "ttl_owner", node->settings->ttl_owner_ms);
    pair_u64(&map, "keepalive_interval",
             part_of_term(node, KEEPALIVES_A_TERM, KEEPALIVE_INTERVAL_MAX_MS));
    pair_u64(&map, "cluster", membership_descriptor(node)->cluster);
    pair_u64(&map, "born", node->machine.first_epoch);
    pair_u64(&map, "workers", node->workers->agents.count);
    pair_u64(&map, "health_window", node->settings->health_window_ms);
    spans_put_settings(node, pair_key(&map, "tracing"));
    put_members(node, agent, &map);
    agents_put_outboxes(node, &map);
    agents_put_limit(node, &map);
    agents_put_time(node, &map);
    agent_send(node, agent, "attached");
}

/* Closes the links, so that the agents attach to another member at once. */
void agents_leave(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        if (agent->link != NULL) {
            peer_cut(agent->link->peer,
                     "this member can no longer serve workers");
        }
    }
}

void agents_tell_members(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        struct term_map map = agent_body(node, agent);

        put_members(node, agent, &map);
        agent_send(node, agent, "members");
    }
}

/* Returns whether the agent's lease is valid and held at this member. */
static bool is_live(const struct node *node, const struct agent *agent)
{
    const struct worker *worker =
        registry_worker(&node->machine.registry, agent->worker);

    return agent->lease != 0 && worker != NULL &&
           worker->lease == agent->lease && worker->member == node->self->id;
}

static struct agent *find_stray(const struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        if (!is_live(node, agent)) {
            break;
        }
    }
    return agent;
}

void agents_restored(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    /* Closes the links. The agents attach again, here or elsewhere, report what
     * they run, and so learn of all changes in between. Leases are not
     * affected. */
    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        if (agent->link != NULL) {
            peer_cut(agent->link->peer, "this member installed a snapshot");
        }
    }
    while ((agent = find_stray(node)) != NULL) {
        agent_remove(node, agent);
    }
}

static void send_lease_lost(struct node *node, const struct agent *agent)
{
    (void)agent_body(node, agent);
    agent_send(node, agent, "lease_lost");
}

/* The worker may have taken this member's answer after it had sent that attach,
 * and the other member may fail before it answers. */
static void send_moved(struct node *node, const struct agent *agent,
                       uint64_t attach_clock)
{
    struct term_map map = agent_body(node, agent);

    put_member_names(node, pair_key(&map, "members"));
    pair_u64(&map, "clock", attach_clock);
    agent_send(node, agent, "members");
}

void agents_event(struct node *node, const struct command_event *event)
{
    struct worker *worker = event->worker;
    struct agent *agent =
        worker == NULL ? NULL : agents_find(node, worker->name);

    if (agent == NULL ||
        !agent_is_incarnation(agent, bytes_of(worker->incarnation,
                                              sizeof(worker->incarnation)))) {
        return;
    }
    if (event->type == EVENT_LEASE_GRANTED) {
        if (worker->member != node->self->id) {
            /* The lease was granted at another member, which sends the orders
             * now; unless a later attach at this member is still to come. */
            if (agent->lease != 0 ||
                agent->attach_clock <= worker->renewed_clock) {
                send_moved(node, agent, worker->renewed_clock);
                agent_remove(node, agent);
            }
            return;
        }
        /* An agent that gets no answer attaches again. The log may have an
         * attach twice (attach_repeat()). */
        if (agent->lease == 0 && worker->renewed_clock == agent->attach_clock &&
            agent_may_get_lease(node, agent)) {
            agent->lease = worker->lease;
            agent_renewed(agent, worker->renewed_clock);
            log_line(LOG_INFO, "worker_attached", "worker=%.*s lease=%llu",
                     (int)worker->name.size, worker->name.data,
                     (unsigned long long)worker->lease);
            config_updates_send(node, agent);
            send_attached(node, agent);
            reconcile_begin(node, agent);
            attach_follow(node, agent, worker);
        }
    } else if (event->type == EVENT_LEASE_RENEWED &&
               agent->lease == worker->lease) {
        agent_tell_renewed(node, agent, worker->renewed_clock, event->index);
        attach_follow(node, agent, worker);
    } else if (event->type == EVENT_LEASE_ENDED) {
        log_line(LOG_INFO, "lease_ended", "worker=%.*s", (int)worker->name.size,
                 worker->name.data);
        send_lease_lost(node, agent);
        agent_remove(node, agent);
    }
}

void agents_command_refused(struct node *node, const struct command *command,
                            int rv)
{
    struct agent *agent;

    bool is_attach = command->type == COMMAND_ATTACH ||
                     command->type == COMMAND_ATTACH_PROCESS;

    if (!is_attach && !command_is_renewal(command->type)) {
        return;
    }
    agent = agents_find(node, command->worker);
    if (agent == NULL) {
        return;
    }
    if (rv == ERR_STALE_EPOCH) {
        /* An outdated command of an agent that has its lease from another
         * member. */
        if (command->agent.member == node->self->id && agent->lease == 0 &&
            agent->attach_clock == command->agent.clock) {
            agent_remove(node, agent);
        }
        return;
    }
    if (is_attach && (rv == ERR_IN_USE || rv == ERR_BUSY)) {
        /* Another run attached first. The agent asks again, and is then told
         * why. */
        if (agent_is_incarnation(agent, command->agent.incarnation)) {
            etf_put_atom(result_begin(node), "busy");
            agent_send(node, agent, "refused");
            agent_remove(node, agent);
        }
        return;
    }
    if (rv == ERR_BUSY) {
        return; /* this cluster merges into another one: leases run out */
    }
    if (is_attach ? agent_is_incarnation(agent, command->agent.incarnation)
                  : agent->lease == command->lease && agent->lease != 0) {
        send_lease_lost(node, agent);
        agent_remove(node, agent);
    }
}

/* Returns whether the agent asks for another extension than the log has. */
static bool wants_extension(const struct node *node, const struct agent *agent)
{
    return agent->asks_extension &&
           agent->extension_ms != agent_extension_ms(node, agent);
}

static void send_renewals(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        const struct command command = {
            .type =
                wants_extension(node, agent) ? COMMAND_EXTEND : COMMAND_RENEW,
            .worker = agent->worker,
            .lease = agent->lease,
            .agent.clock = agent->clock,
            .agent.extension_ms = agent->extension_ms};

        if (agent->link == NULL && agent->lease != 0 &&
            !agent->is_proven_dead) {
            /* The agent connects by itself, but only when it has something to
             * send, while orders may wait for it here. */
            links_dial(node, agent->worker, NULL, 0);
        }
        if (agent->is_proven_dead) {
            submit_release(node, agent);
        } else if (agent->is_renew_due && agent->lease != 0) {
            agent->is_renew_due = false;
            agent->asked_clock = agent->clock;
            agent->asked_heard_ms = agent->heard_ms;
            consensus_submit(node, &command);
        } else if (agent->lease == 0) {
            attach_repeat(node, agent);
        }
    }
}

/* Returns whether a release has to be submitted before the next round. */
static bool has_new_death(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        if (agent->is_proven_dead) {
            return true;
        }
    }
    return false;
}

void agents_tick(struct node *node)
{
    watchdog_tick(node);
    if (node->workers->renew_due_ms <= node->now_ms || has_new_death(node)) {
        node->workers->renew_due_ms =
            node->now_ms + part_of_term(node, RENEWALS_A_TERM, RENEW_MS);
        send_renewals(node);
    }
}
