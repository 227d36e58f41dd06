/* SPDX-License-Identifier: Apache-2.0
 * The leader's control loop. Each turn compares the registry with the desired
 * state, and proposes a command for each difference, whatever was tried
 * before. */
#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/sys.h"
#include "node/scheduling/internal.h"

/* Returns the duration of a lease: the longer of its member's setting and this
 * member's setting, plus the worker's extension with 3 % for clock drift. */
static uint32_t term_of(const struct node *node, const struct worker *worker)
{
    uint32_t own = node->settings->ttl_leader_ms;

    return (worker->term_ms > own ? worker->term_ms : own) +
           worker->extension_ms * 103 / 100;
}

static void expire_leases(struct node *node)
{
    const struct map *workers = &node->machine.registry.workers;
    struct worker *worker;
    size_t position = 0;

    if (node->machine.applied_index < consensus_commit_index(node)) {
        return; /* entries not applied yet may renew them */
    }
    while ((worker = map_next(workers, &position)) != NULL) {
        struct worker_local *local = worker_local(node, worker);
        struct command command = {.type = COMMAND_EXPIRE,
                                  .worker = worker->name,
                                  .lease = worker->lease,
                                  .agent.renewed_index = worker->renewed_index};
        uint64_t since;

        if (worker->lease == 0 || local == NULL ||
            local->expire_index == worker->renewed_index) {
            continue;
        }
        /* A new leader first waits for a full term. */
        since = local->renewed_ms > consensus_leader_since_ms(node)
                    ? local->renewed_ms
                    : consensus_leader_since_ms(node);
        if (node->now_ms - since >= term_of(node, worker) &&
            consensus_propose(node, &command, NULL, NULL) == 0) {
            local->expire_index = worker->renewed_index;
            log_line(LOG_WARN, "lease_expires", "worker=%.*s lease=%llu",
                     (int)worker->name.size, worker->name.data,
                     (unsigned long long)worker->lease);
        }
    }
}

static uint32_t longest_term(const struct node *node)
{
    const struct map *workers = &node->machine.registry.workers;
    uint32_t longest = node->settings->ttl_leader_ms;
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(workers, &position)) != NULL) {
        uint32_t term = term_of(node, worker);

        longest = term > longest ? term : longest;
    }
    return longest;
}

/* Ends the pause after a recovery. Leases granted by lost members may be in use
 * for their full duration. */
static void resume(struct node *node)
{
    uint64_t held = node->machine.held_epoch;
    const struct command command = {.type = COMMAND_RESUME, .epoch = held};

    if (held != 0 && held != node->scheduling->resumed_epoch &&
        node->now_ms - consensus_leader_since_ms(node) >= longest_term(node) &&
        consensus_propose(node, &command, NULL, NULL) == 0) {
        node->scheduling->resumed_epoch = held;
        log_line(LOG_INFO, "recovery_resumes", "epoch=%llu",
                 (unsigned long long)held);
    }
}

void controller_turn(struct node *node)
{
    if (!consensus_is_leader(node) || !consensus_is_caught_up(node)) {
        return;
    }
    resume(node);
    expire_leases(node);
    if (mode_may_place(&node->machine)) {
        wakeups_turn(node);
        scheduler_tick(node);
        probation_turn(node);
        trials_turn(node);
        drains_turn(node);
        rebalancer_turn(node);
        dry_run_turn(node);
        plans_turn(node);
    }
}

uint64_t controller_wall_s(const struct node *node)
{
    return calendar_now_s(&node->scheduling->calendar, loop_clock_us() / 1000);
}

static void read_calendar(struct node *node, bool is_needed)
{
    int64_t jump_ms = calendar_read(&node->scheduling->calendar, sys_wall_ms(),
                                    loop_clock_us() / 1000, is_needed);

    if (jump_ms != 0) {
        node->scheduling->clock_jumps++;
        log_line(LOG_WARN, "clock_jumped", "ms=%lld", (long long)jump_ms);
    }
}

static void tick(struct node *node)
{
    read_calendar(node, plans_paused_s(node) > 0 || drains_are_under_way(node));
    standing_tick(node);
    worker_table_tick(node);
    hot_workers_tick(node);
    cordons_tick(node);
}

static void role_changed(struct node *node)
{
    struct worker_local *local;
    size_t position = 0;

    node->scheduling->resumed_epoch = 0;
    rebalancer_reset(node);
    if (!consensus_is_leader(node)) {
        plans_leave(node);
    }
    while ((local = map_next(&node->worker_locals, &position)) != NULL) {
        local->expire_index = 0;
    }
}

/* Returns the local record of a removed worker, or NULL. */
static struct worker_local *find_stray(const struct node *node)
{
    struct worker_local *local;
    size_t position = 0;

    while ((local = map_next(&node->worker_locals, &position)) != NULL) {
        if (registry_worker(&node->machine.registry, local->name) == NULL) {
            break;
        }
    }
    return local;
}

static void restored(struct node *node)
{
    struct worker_local *local;
    size_t position = 0;

    memset(node->scheduling->from, 0, sizeof(node->scheduling->from));
    worker_table_reset(node);
    while ((local = find_stray(node)) != NULL) {
        mem_free(map_remove(&node->worker_locals, local->name));
    }
    while ((local = map_next(&node->worker_locals, &position)) != NULL) {
        local->renewed_ms = node->now_ms; /* the real time is unknown */
        local->expire_index = 0;
    }
}

static void count(struct node *node, const struct command_event *event)
{
    struct scheduling *scheduling = node->scheduling;
    const struct sandbox_local *local;

    if (event->type == EVENT_LEASE_ENDED) {
        scheduling->leases_ended++;
    } else if (event->type == EVENT_START_FAILED) {
        scheduling->start_failures++;
    } else if (event->type == EVENT_STAYING) {
        scheduling->moves_failed++;
    } else if (event->type == EVENT_CLAIMED) {
        /* Others are claimed when they stop on their previous worker. */
        scheduling->moves += node->command->type != COMMAND_CLAIM &&
                             node->command->type != COMMAND_PLACE;
    } else if (event->type == EVENT_STARTED &&
               event->sandbox->user_data != NULL) {
        /* restart_limit.c has stored the time of the placement. */
        local = (const struct sandbox_local *)event->sandbox->user_data;
        if (local->paced_ms != 0 && local->restart_ring != RESTART_WAITED) {
            histogram_count(
                &scheduling->starts[local->restart_ring == RESTART_MOVED],
                (node->now_ms - local->paced_ms) * 1000);
        }
    }
}

static void on_event(struct node *node, const struct command_event *event)
{
    struct worker_local *local;

    rebalancer_event(node, event);
    hot_workers_event(node, event);
    drained_event(node, event);
    if (consensus_is_leader(node)) {
        count(node, event);
        arrivals_event(node, event);
    }
    if (event->sandbox != NULL) {
        scheduler_left(node, event->sandbox);
    }
    if (event->type == EVENT_LEASE_GRANTED ||
        event->type == EVENT_LEASE_RENEWED) {
        local = worker_local(node, event->worker);
        if (local != NULL) {
            local->renewed_ms = node->now_ms;
        }
    } else if (event->type == EVENT_LEASE_ENDED) {
        if (node->machine.loss.is_death && event->worker->sandbox_count > 0) {
            node->scheduling->node_lost_ms = node->now_ms;
        }
    } else if (event->type == EVENT_WORKER_REMOVED) {
        mem_free(map_remove(&node->worker_locals, event->worker->name));
        event->worker->user_data = NULL;
        worker_table_reset(node);
    } else if (event->type == EVENT_WORKER_CHANGED) {
        labels_close(&node->scheduling->table.labels);
        resources_close(&node->scheduling->table.resources);
    } else if (event->type == EVENT_START_FAILED) {
        scheduler_start_failed(node, event);
    } else if (event->type == EVENT_UNPLACED &&
               (event->is_returned || event->worker == NULL)) {
        scheduler_returned(node, event);
    } else if (event->type == EVENT_CHANGED) {
        scheduler_changed(event->sandbox);
    } else if (event->type == EVENT_STAYING) {
        drains_stayed(node, event->sandbox);
    } else if (event->type == EVENT_SOURCE_ADMITTED) {
        node->scheduling->admitted_ms = node->now_ms;
    }
    restart_limit_event(node, event);
}

static void state_leaves(struct node *node)
{
    rebalancer_reset(node);
    restart_limit_leave_all(node);
}

static void open_scheduling(struct node *node)
{
    read_calendar(node, false);
    restart_limit_init(node);
    list_init(&node->scheduling->proposed_moves);
    list_init(&node->scheduling->drains);
    list_init(&node->scheduling->rebalancer.moves);
    list_init(&node->scheduling->dry_run.requests);
    list_init(&node->scheduling->plans);
    list_init(&node->scheduling->decisions.all);
    list_init(&node->scheduling->shedder.moves);
    hot_workers_open(node);
    worker_table_init(node);
    drained_open(node);
}

static void close_scheduling(struct node *node)
{
    rebalancer_reset(node);
    decisions_close(node);
    hot_workers_close(node);
    drained_close(node);
    selection_close(&node->scheduling->selection);
    worker_table_close(node);
}

const struct part scheduling_part = {
    .name = "scheduling",
    .size = sizeof(struct scheduling),
    .metrics = scheduling_metrics,
    .place = offsetof(struct node, scheduling),
    .handlers =
        PART_HANDLERS(selector_handlers, standing_handlers, rebalancer_handlers,
                      decisions_handlers, dry_run_handlers, plans_handlers),
    .open = open_scheduling,
    .close = close_scheduling,
    .tick = tick,
    .event = on_event,
    .role_changed = role_changed,
    .state_leaves = state_leaves,
    .state_restored = restored};
