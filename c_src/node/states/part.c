/* SPDX-License-Identifier: Apache-2.0
 * The states as a part of a member (node/shared/parts.h): passes ticks, events
 * of the log and messages of other members to the folders below this one. */
#include "node/states/entries/entries.h"
#include "node/states/evicted/evicted.h"
#include "node/states/internal.h"
#include "node/states/standby/standby.h"

static void open_states(struct node *node)
{
    coordinator_open(node);
    unconfirmed_open(node);
    catch_up_open(node);
    appends_open(node);
    deletion_open(node);
    sweep_open(node);
    transfer_open(node);
    holder_init(node);
    list_init(&node->states->lags.waiting);
    list_init(&node->states->pause.held);
    list_init(&node->states->folds);
    list_init(&node->states->db_reads);
    list_init(&node->states->waiting_applied);
    list_init(&node->states->rereplication.moves);
    list_init(&node->states->held_work.reading);
    recovered_sweep_init(node);
    (void)pthread_mutex_init(&node->states->damaged.lock, NULL);
}

static void close_states(struct node *node)
{
    set_aside_close(node);
    holder_close(node);
    states_close(node);
    state_moves_close(node);
    recovered_sweep_close(node);
    held_work_close(node);
    survivors_forget(node);
    coordinator_close(node);
    gates_close(node);
    catch_up_close(node);
    unconfirmed_close(node);
    appends_close(node);
    deletion_close(node);
    sweep_close(node);
    transfer_close(node);
    folding_close(node);
}

/* Nothing runs during a restore, and no write waits for a standby. Evictions
 * also go on without callers, such as after a restore. */
static void pace_only_for_callers(struct node *node)
{
    struct states *states = node->states;
    bool is_unused =
        mode_is_restoring(&node->machine) || standby_is_chosen(node);

    if (states->db != NULL) {
        state_db_suspend_pacing(states->db, is_unused);
    }
    if (states->holder.db != NULL) {
        entry_db_suspend_pacing(
            states->holder.db,
            is_unused || node->now_ms >= states->holder.in_use_until_ms);
    }
}

static void tick(struct node *node)
{
    damaged_tick(node); /* makes room for what the next step finds */
    sizes_tick(node);
    full_tick(node);
    store_tick(node);
    pace_only_for_callers(node);
    survivors_tick(node);
    deletion_tick(node);
    sweep_tick(node);
    takeover_tick(node);
    standby_tick(node);
    rereplication_tick(node);
    holder_tick(node);
    evicted_sweep_tick(node);
    recovered_sweep_tick(node);
    held_work_tick(node);
    unconfirmed_tick(node);
    catch_up_tick(node);
    lags_tick(node);
    readiness_tick(node);
    set_aside_tick(node);
    appends_tick(node);
    states_applied(node); /* reads that have to be repeated */
}

static void on_applied(struct node *node)
{
    states_applied(node);
    rereplication_applied(node);
    set_aside_follow(node);
}

static void on_members_changed(struct node *node)
{
    survivors_forget(node);
    set_aside_follow(node);
}

/* An erasure that gets this member's answer then also knows of its files. */
static void on_member_up(struct node *node, struct member *member)
{
    lags_member_up(node, member);
    catch_up_again(node);
    set_aside_tell(node, links_member(node, member->id));
}

static void on_member_down(struct node *node, struct member *member)
{
    lags_member_down(node, member);
    holder_member_down(node, member);
}

/* A snapshot has replaced log entries that this member never applied, so it may
 * have missed writes, deletions and takeovers. */
static void on_restored(struct node *node)
{
    catch_up_again(node);
    sizes_walk_again(node);
    unconfirmed_doubt_all(node);
    if (node->is_ready) {
        node->states->holder.cleanup.is_due = true;
    }
    /* A snapshot doesn't tell when the last tombstone was written. */
    node->states->holder.round.buried_version =
        u64_minus(eviction_epoch(node), 1);
}

static void on_event(struct node *node, const struct command_event *event)
{
    deletion_event(node, event);
    rereplication_event(node, event);
    survivors_event(node, event);
    entry_rounds_event(node, event);
    /* Rounds check only evicted states. If they may not have reached this state
     * before its load, catch_up.c has to check it; and the other way round. */
    if (event->type == EVENT_LOADED && entry_rounds_are_behind(node)) {
        catch_up_loaded(node, event->key);
    } else if (event->type == EVENT_EVICTED) {
        catch_up_evicted(node, event->evicted->id);
    } else if (event->type == EVENT_TAKEN_OVER) {
        /* The successor lacks what the leaver has missed. */
        unconfirmed_doubt(node,
                          unconfirmed_peer(node, node->machine.takeover.to));
    } else if (event->type == EVENT_SOURCE_ADMITTED) {
        /* Its states were written before a check could find them. */
        catch_up_again(node);
    }
}

static const struct member_message messages[] = {
    {.kind = "replica", .is_binary = true, .receive = states_receive},
    {.kind = "replicas", .receive = states_receive_batch},
    {.kind = "damaged", .is_binary = true, .receive = damaged_receive},
    {.kind = "full", .is_binary = true, .receive = full_receive},
    {.kind = "lag", .is_binary = true, .receive = lags_receive},
    {.kind = "missed", .is_binary = true, .receive = lags_receive_batch},
    {.kind = "set_aside",
     .is_first = true,
     .is_binary = true,
     .receive = set_aside_receive},
    {.kind = "taking_over", .is_binary = true, .receive = takeover_receive},
    {.kind = NULL},
};

const struct part states_part = {
    .name = "states",
    .size = sizeof(struct states),
    .metrics = states_metrics,
    .place = offsetof(struct node, states),
    .handlers = PART_HANDLERS(states_handlers, replica_sets_handlers,
                              survivors_handlers, appends_handlers,
                              chain_handlers, kept_handlers),
    .messages = messages,
    .open = open_states,
    .close = close_states,
    .tick = tick,
    .member_up = on_member_up,
    .member_down = on_member_down,
    .entry_store = &entry_jobs_ops,
    .state_restored = on_restored,
    .members_changed = on_members_changed,
    .event = on_event,
    .applied = on_applied,
    .delays_snapshot = deletion_delays_snapshot,
    .keeps_loaded = evicted_sweep_keeps,
    .sandbox_replaced = states_sandbox_replaced};
