/* SPDX-License-Identifier: Apache-2.0
 * Finds hung workers. An agent ends its sandboxes at the end of its lease, and
 * reports that. An agent that doesn't is stopped or blocked, and its sandboxes
 * would continue when it wakes up. So its member kills the process, if it is on
 * this host. A pidfd makes sure that it is the process that attached.
 *
 *   renewed_ms          + ttl_owner               + stop_budget + extension
 *      |---- lease ---------|------ probe, wait ------|  SIGKILL
 *
 * Two situations look similar, but the worker is healthy:
 *
 * - The member itself was paused. So it probes the worker at the end of the
 *   lease, waits for an answer to that probe, and only judges while its own
 *   loop runs normally. With a timer alone, a member that wakes up would kill
 *   workers that have attached to another member.
 * - The link is broken, and the worker is attached to another member. So a
 *   silent worker is probed all the time. The kernel acknowledges packets even
 *   for a hung process. If it doesn't, the network is at fault, and the worker
 *   isn't judged until its next message. (A working link is not enough, since
 *   messages of the worker may arrive seconds later.) */
#include "base/err.h"
#include "etf/build.h"
#include "node/workers/internal.h"

enum {
    LATE_TURN_MS = 250,   /* a longer turn means that the loop was paused; ticks
                             are five times as frequent */
    SMOOTH_TURNS_MIN = 8, /* prove that the loop runs, and reads input */
    PROBE_AGAIN_MS = 200, /* it may be changing the member */
    PROMPT_PROBE_MS = 200, /* a probe this soon after the end was on time */
    SILENT_PERCENT = 30,   /* of an owner's lease */
};

void agent_renewed(struct agent *agent, uint64_t clock)
{
    uint64_t since =
        agent->asked_clock > clock ? agent->asked_clock - clock : 0;
    uint64_t heard_ms =
        agent->asked_heard_ms > since ? agent->asked_heard_ms - since : 0;

    /* Renewals are committed late, and several can be in progress. renewals.c
     * may have handled a later one already. */
    if (heard_ms > agent->renewed_ms) {
        agent->renewed_ms = heard_ms;
    }
    agent->probed_ms = 0;
    agent->is_hung = false;
}

void watchdog_turn(struct node *node)
{
    bool is_late = node->now_ms - node->workers->turn_ms > LATE_TURN_MS;

    node->workers->smooth_turns = is_late ? 0 : node->workers->smooth_turns + 1;
    node->workers->turn_ms = node->now_ms;
}

static void send_probe(struct node *node, struct agent *agent)
{
    struct term_map map = term_map_begin(result_begin(node));

    pair_atom_bytes(&map, "member", node->self->name);
    pair_binary(&map, "incarnation",
                bytes_of(agent->incarnation, sizeof(agent->incarnation)));
    agent_send(node, agent, "probe");
    agent->probe_sent_ms = node->now_ms;
}

static bool is_judged(const struct agent *agent)
{
    return agent->lease != 0 && !agent->is_proven_dead && !agent->is_hung &&
           !agent->is_fenced;
}

static void watch_silence(struct node *node, struct agent *agent)
{
    struct silence_watch *silence = &agent->silence;
    uint64_t patience_ms = node->settings->ttl_owner_ms * SILENT_PERCENT / 100;
    struct sys_tcp_traffic traffic;

    if (agent->link == NULL || !is_judged(agent) ||
        node->now_ms < agent->heard_ms + patience_ms ||
        !peer_traffic(agent->link->peer, &traffic)) {
        *silence = (struct silence_watch){.link = NULL};
        return;
    }
    if (silence->link != agent->link) {
        *silence = (struct silence_watch){.link = agent->link,
                                          .packets = traffic.packets};
    }
    silence->has_answered |= traffic.packets != silence->packets;
    silence->has_lost |= traffic.unanswered > 0;
    if (node->now_ms - agent->probe_sent_ms >= PROBE_AGAIN_MS) {
        send_probe(node, agent);
    }
}

static void end_process(struct node *node, const struct agent *agent)
{
    const struct recorder_run run = agent_run(agent);
    const char *action = "report";
    int rv = 0;

    node->counters.workers_hung++;
    if (node->settings->on_hung_worker == SETTINGS_HUNG_KILL &&
        agent->watch != NULL) {
        action = "kill";
        rv = process_watch_kill(agent->watch);
        node->counters.workers_killed += rv == 0;
        recorder_killed(node, &run, rv);
    }
    log_line(LOG_WARN, "worker_hung",
             "worker=%.*s lease=%llu action=%s local=%s status=\"%s\"",
             (int)agent->worker.size, agent->worker.data,
             (unsigned long long)agent->lease, action,
             agent->watch != NULL ? "true" : "false",
             rv == 0 ? "ok" : err_text(rv));
}

static bool is_overdue(const struct node *node, const struct agent *agent)
{
    uint64_t end_ms = agent->renewed_ms + node->settings->ttl_owner_ms;
    uint64_t extension_ms = agent_extension_ms(node, agent);

    if (agent->probed_ms > end_ms + PROMPT_PROBE_MS) {
        /* This member was late, or the link is new. The worker may have its
         * lease from another member, and gets a full lease to say so. */
        return node->now_ms - agent->probed_ms >=
               node->settings->ttl_owner_ms + extension_ms;
    }
    return node->now_ms >=
           end_ms + node->settings->stop_budget_ms + extension_ms;
}

static void look_at(struct node *node, struct agent *agent)
{
    uint64_t end_ms = agent->renewed_ms + node->settings->ttl_owner_ms;

    if (!is_judged(agent) || node->now_ms < end_ms) {
        return;
    }
    if (agent->link == NULL) {
        /* Without a link it can't be probed. Its lease ends by the log. */
        agent->probed_ms = 0;
    } else if (agent->probed_ms == 0) {
        agent->probed_ms = node->now_ms;
    } else if (is_overdue(node, agent) &&
               node->workers->smooth_turns >= SMOOTH_TURNS_MIN &&
               !peer_is_paused(agent->link->peer) &&
               agent->silence.has_answered && !agent->silence.has_lost) {
        agent->is_hung = true;
        end_process(node, agent);
    }
}

void watchdog_tick(struct node *node)
{
    struct agent *agent;
    size_t position = 0;

    while ((agent = map_next(&node->workers->agents, &position)) != NULL) {
        watch_silence(node, agent);
        look_at(node, agent);
    }
}
