/* SPDX-License-Identifier: Apache-2.0
 * Start and stop orders to the attached agents. Each order follows from an
 * applied log entry, and is repeated until the log has its effect. */
#include "base/ensure.h"
#include "etf/build.h"
#include "node/links/access.h"
#include "node/postgres/postgres.h"
#include "node/workers/internal.h"
#include "registry/conflict_copies.h"
#include "registry/releases.h"
#include "registry/relocations.h"
#include "registry/servers.h"
#include "registry/tree_spec.h"
#include "registry/troubles.h"

enum {
    RETRY_MS = 2000, /* until an unanswered order is repeated */
    CHECK_MS = 200,  /* the same, after a change of the leader */
    BULK_MIN = 16,   /* sandboxes without a worker */
};

/* Returns the owner's agent, if it is attached here with the owner's lease. */
struct agent *orders_agent_of(const struct node *node,
                              const struct sandbox *sandbox)
{
    struct agent *agent = sandbox->worker == NULL
                              ? NULL
                              : agents_find(node, sandbox->worker->name);

    /* An ended lease is 0, like that of an agent without one yet. */
    return agent != NULL && agent->lease != 0 &&
                   agent->lease == sandbox->worker->lease
               ? agent
               : NULL;
}

/* Repeats the order after a while, unless it was carried out. */
static void await_effect(struct node *node, struct sandbox_local *local)
{
    local->order_due_ms = node->now_ms + RETRY_MS;
    list_remove(&local->order_link);
    list_append(&node->workers->orders, &local->order_link);
}

void agent_put_opaque(struct buf *body, struct bytes raw)
{
    etf_put_binary_head(body, 1 + raw.size);
    etf_put_version(body);
    etf_put_raw(body, raw);
}

/* Works like agent_put_opaque(), but doesn't copy the bytes of a big state. */
static void put_state(struct node *node,
                      const struct state_completion *recovered)
{
    struct buf *body = &node->result.term;

    if (recovered->blob == NULL) {
        agent_put_opaque(body, recovered->value);
        return;
    }
    etf_put_binary_head(body, 1 + recovered->value.size);
    etf_put_version(body);
    result_splice(node, recovered->value, recovered->blob);
}

/* Appends the conflict copy that replaces the state, and how. */
static void put_restore(struct buf *body, const struct copy *copy)
{
    if (copy == NULL) {
        etf_put_atom(body, "none");
        return;
    }
    TERM_PUT_TUPLE(body, OF_U64(copy->number),
                   OF_ATOM(copy->how == COPY_RESOLVE ? "resolve" : "take"));
}

/* Returns whether a sandbox is one of many that start again, and nobody is
 * known to wait for it. */
static bool is_bulk(const struct node *node, const struct sandbox *sandbox)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;

    return sandbox->created_epoch != sandbox->epoch &&
           node->machine.registry.unplaced_count >= BULK_MIN &&
           list_is_empty(&local->waiters);
}

/* Returns whether the log lets a sandbox end itself, unless it is pinned
 * (command/command_sleep.c). */
static bool can_end_itself(const struct sandbox *sandbox)
{
    return registry_module_of(sandbox).size > 0;
}

static bool follows_loss(const struct node *node, const struct sandbox *sandbox)
{
    const struct sandbox_local *local = sandbox->user_data;

    return !local->is_waking &&
           (sandbox->was_lost || postgres_follows_crash(node));
}

/* Returns whether a server has to count this start (registry/troubles.h). */
static bool may_have_killed_node(const struct node *node,
                                 const struct sandbox *sandbox)
{
    if (!node->settings->quarantine || !postgres_limits_leases(node) ||
        sandbox->created_epoch == sandbox->epoch) {
        return false;
    }
    return trouble_unfinished_starts(sandbox->options) > 0 ||
           follows_loss(node, sandbox);
}

/* By these a tree recognizes a state that comes from a backup, or from another
 * cluster (quorate_tree_origin.erl). */
static void put_origin(const struct node *node, const struct sandbox *sandbox,
                       struct term_map *order)
{
    const struct backups_lineage lineage = postgres_lineage(node);
    struct term_map map = pair_map(order, "origin");

    pair_u64(&map, "birth", sandbox->created_epoch);
    pair_u64(&map, "lineage", lineage.key != 0 ? lineage.id : 0);
    pair_u64(&map, "restored_at", lineage.restored_ms);
}

/* If the state is lost, the agent fails the start: only it knows that an
 * earlier order has started nothing. */
static void send_start(struct node *node, const struct agent *agent,
                       const struct sandbox *sandbox, struct bytes options,
                       const struct state_completion *recovered)
{
    const struct recorder_run run = agent_run(agent);
    uint64_t restored_ms =
        sandbox->has_timers ? node->machine.backups.restored_ms : 0;
    bool is_lost = recovered != NULL && recovered->rv != 0;
    struct trace_context context;
    bool is_traced = ownership_start_context(node, sandbox, &context);
    struct buf *body = result_begin(node);
    struct term_map map = term_map_begin(body);

    if (registry_facts(&node->machine.registry, sandbox).crashes > 0) {
        pair_bool(&map, "has_crashed", true);
    }
    if (sandbox->failures > 0) {
        pair_bool(&map, "has_failed", true);
    }
    if (may_have_killed_node(node, sandbox)) {
        pair_bool(&map, "is_suspect", true);
    }
    if (restored_ms != 0) {
        pair_u64(&map, "restored_at", restored_ms);
    }
    if (tree_spec_is(sandbox->spec)) {
        put_origin(node, sandbox, &map);
    }
    /* Its timers then wait for the calls that the failover has held up. */
    if (follows_loss(node, sandbox)) {
        pair_bool(&map, "follows_loss", true);
    }
    if (is_lost) {
        pair_bool(&map, "state_lost", true);
    }
    if (sandbox->has_app && node->machine.registry.releases != NULL) {
        release_updates_put(node, &map, sandbox);
    }
    if (is_traced) {
        const struct trace_text traceparent = traceparent_text(&context);

        pair_string(&map, "traceparent", traceparent.text);
    }
    if (is_bulk(node, sandbox)) {
        pair_bool(&map, "bulk", true);
    }
    if (!sandbox->is_pinned && can_end_itself(sandbox) &&
        !registry_is_on_trial(&node->machine.registry, sandbox)) {
        pair_bool(&map, "may_sleep", true);
    }
    pair_binary(&map, "id", sandbox->id);
    pair_u64(&map, "epoch", sandbox->epoch);
    agent_put_opaque(pair_key(&map, "spec"),
                     is_lost ? bytes_of(NULL, 0) : sandbox->spec);
    agent_put_opaque(pair_key(&map, "options"), options);
    put_restore(pair_key(&map, "restore"),
                registry_restoring(&node->machine.registry, sandbox));
    readoption_put(&map, sandbox);
    pair_key(&map, "state");
    if (recovered != NULL && recovered->has_value &&
        recovered->value.size > 0) {
        TERM_PUT_TUPLE(body,
                       OF_TUPLE(OF_U64(recovered->version.epoch),
                                OF_U64(recovered->version.seq)),
                       OF_NEXT);
        put_state(node, recovered);
    } else {
        etf_put_atom(body, "none");
    }
    recorder_ordered(node, JOURNAL_ORDERED_START, &run, sandbox->id,
                     sandbox->epoch);
    agent_order(node, agent, "start", &map);
    result_end(node);
}

/* Returns the cause of an automatic move, which decides how long the jobs of a
 * server may run. NULL: for a call, a drain or its sleep. */
static const char *cause_of(const struct registry *registry,
                            const struct relocation *relocation)
{
    const struct sandbox *sandbox = relocation->sandbox;

    if (relocation->is_requested || sandbox->falls_asleep ||
        sandbox->worker->standing == WORKER_DRAINING) {
        return NULL;
    }
    return sandbox->has_app && releases_have_active(registry) ? "deployment"
                                                              : "rebalancing";
}

/* Appends where a sandbox is to move, and why. */
static void put_target(const struct node *node, struct term_map *map,
                       const struct sandbox *sandbox)
{
    const struct relocation *relocation =
        registry_relocation(&node->machine.registry, sandbox);
    const char *cause = relocation == NULL
                            ? NULL
                            : cause_of(&node->machine.registry, relocation);

    pair_bool(map, "moves", true);
    if (cause != NULL) {
        pair_atom(map, "cause", cause);
    }
    pair_optional_atom(map, "to",
                       relocation == NULL || relocation->target == NULL
                           ? bytes_of(NULL, 0)
                           : relocation->target->name);
}

/* `moves`: it continues elsewhere, or later. */
void orders_send_stop(struct node *node, const struct agent *agent,
                      const struct sandbox *sandbox, const char *reason,
                      bool moves)
{
    const struct recorder_run run = agent_run(agent);
    bool sleeps = moves && sandbox->falls_asleep;
    struct term_map map = term_map_begin(result_begin(node));

    pair_binary(&map, "id", sandbox->id);
    pair_u64(&map, "epoch", sandbox->epoch);
    pair_atom(&map, "reason", reason);
    if (moves) {
        put_target(node, &map, sandbox);
    }
    if (sleeps) {
        pair_bool(&map, "sleeps", true);
    }
    recorder_ordered(node, JOURNAL_ORDERED_STOP, &run, sandbox->id,
                     sandbox->epoch);
    agent_order(node, agent, "stop", &map);
}

static void send_plain(struct node *node, const struct agent *agent,
                       const char *kind, const struct sandbox *sandbox)
{
    struct term_map map = term_map_begin(result_begin(node));

    pair_binary(&map, "id", sandbox->id);
    pair_u64(&map, "epoch", sandbox->epoch);
    agent_order(node, agent, kind, &map);
}

/* Tells the agent of a pin, and the options and the specification if they have
 * changed since the claim. The start order may have had the earlier ones, and
 * so may a sandbox that continues under a new epoch. */
void orders_options(struct node *node, const struct sandbox *sandbox)
{
    const struct agent *agent = orders_agent_of(node, sandbox);
    struct term_map map;

    if (agent != NULL && sandbox->is_pinned && can_end_itself(sandbox)) {
        send_plain(node, agent, "pinned", sandbox);
    }
    if (agent == NULL || !sandbox->has_changed) {
        return;
    }
    map = term_map_begin(result_begin(node));
    agent_put_opaque(pair_key(&map, "spec"), sandbox->spec);
    pair_binary(&map, "id", sandbox->id);
    pair_u64(&map, "epoch", sandbox->epoch);
    agent_put_opaque(pair_key(&map, "options"), sandbox->options);
    agent_order(node, agent, "options", &map);
}

void orders_recovered(struct node *node, const struct sandbox *sandbox,
                      const struct state_completion *recovered)
{
    const struct agent *agent = orders_agent_of(node, sandbox);
    struct bytes options;

    if (agent != NULL && sandbox->status == SANDBOX_STARTING &&
        work_hold_options(node, sandbox, &options) == 0) {
        /* The time in the queue of recoveries doesn't count. */
        await_effect(node, (struct sandbox_local *)sandbox->user_data);
        send_start(node, agent, sandbox, options, recovered);
    }
}

/* Returns whether the owner has to end a sandbox, whatever that costs. */
static bool is_forced(const struct node *node, const struct sandbox *sandbox)
{
    return registry_must_yield(&node->machine.registry, sandbox) ||
           releases_evict(&node->machine.registry, sandbox);
}

bool orders_has_to_yield(const struct node *node, const struct sandbox *sandbox)
{
    return is_forced(node, sandbox) ||
           (sandbox->is_moving && sandbox->status == SANDBOX_RUNNING);
}

/* Stops the sandbox after a last checkpoint, so that it can restart with a
 * conflict copy, or elsewhere. One that moves while it is starting runs
 * first. */
void orders_yield(struct node *node, struct sandbox *sandbox)
{
    struct agent *agent = orders_agent_of(node, sandbox);
    struct sandbox_local *local = sandbox_local(sandbox);

    if (agent != NULL && local != NULL && orders_has_to_yield(node, sandbox)) {
        bool forces = is_forced(node, sandbox);
        bool reverts = forces && releases_is_reverted(&node->machine.registry,
                                                      sandbox->deployment);

        await_effect(node, local);
        orders_send_stop(node, agent, sandbox, reverts ? "rollback" : "restore",
                         !forces);
    }
}

/* Tells the log that a suspect goes to a worker that is connected, so that the
 * loss of this node counts against it (command/command_troubles.c). That is on
 * its way before the order, which waits for the state. */
static void note_suspect(struct node *node, struct agent *agent,
                         const struct sandbox *sandbox)
{
    if ((sandbox->was_lost || sandbox->is_troubled) && agent->link != NULL &&
        sandbox->epoch > agent->ordered_epoch) {
        agent->ordered_epoch = sandbox->epoch;
        consensus_submit(node, &(struct command){.type = COMMAND_ORDERED,
                                                 .worker = agent->worker,
                                                 .lease = agent->lease,
                                                 .epoch = sandbox->epoch});
    }
}

void orders_start(struct node *node, struct sandbox *sandbox)
{
    struct agent *agent = orders_agent_of(node, sandbox);
    struct sandbox_local *local = sandbox_local(sandbox);

    if (agent == NULL || local == NULL) {
        return;
    }
    if (is_forced(node, sandbox)) {
        orders_yield(node, sandbox);
        return;
    }
    note_suspect(node, agent, sandbox);
    await_effect(node, local);
    local->start_again_ms = 0;
    if (local->sealing_epoch == sandbox->epoch) {
        return;
    }
    if (sandbox->created_epoch == sandbox->epoch && !postgres_stores(sandbox) &&
        !(sandbox->is_chained && sandbox->has_changed)) {
        /* No state is stored under an id before its creation epoch. But a chain
         * that was added since has to begin with any plain write, and the seal
         * gives a database the sandbox's entry. */
        send_start(node, agent, sandbox, sandbox->options, NULL);
        return;
    }
    seals_add(node, sandbox);
}

void orders_stop(struct node *node, struct sandbox *sandbox)
{
    struct agent *agent = orders_agent_of(node, sandbox);
    struct sandbox_local *local = sandbox_local(sandbox);

    if (agent != NULL && local != NULL) {
        await_effect(node, local);
        orders_send_stop(node, agent, sandbox, "stopped", false);
    }
}

/* Asks the agent whether a sandbox still runs that was missing in the list of
 * its attach. The list alone proves nothing: the sandbox may have been started
 * and reported through another member while the list was on its way. */
void orders_confirm(struct node *node, struct sandbox *sandbox)
{
    struct agent *agent = orders_agent_of(node, sandbox);
    struct sandbox_local *local = sandbox_local(sandbox);

    if (agent == NULL || local == NULL) {
        return;
    }
    local->confirm_epoch = sandbox->epoch;
    await_effect(node, local);
    send_plain(node, agent, "confirm", sandbox);
}

void orders_await_report(struct node *node, struct sandbox *sandbox)
{
    struct sandbox_local *local = sandbox_local(sandbox);

    if (local != NULL) {
        local->confirm_epoch = sandbox->epoch;
        await_effect(node, local);
    }
}

/* It has started, or stays. The report of its end may be on its way already. */
static void runs(struct node *node, struct sandbox *sandbox,
                 struct sandbox_local *local)
{
    if (local != NULL && local->confirm_epoch == sandbox->epoch) {
        await_effect(node, local);
    }
    orders_options(node, sandbox);
    orders_yield(node, sandbox); /* if it has to */
}

void orders_confirmed(struct sandbox *sandbox, uint64_t epoch)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;

    if (local != NULL && local->confirm_epoch == epoch &&
        sandbox->status == SANDBOX_RUNNING) {
        local->confirm_epoch = 0;
        list_remove(&local->order_link);
    }
}

void orders_event(struct node *node, const struct command_event *event)
{
    struct sandbox *sandbox = event->sandbox;
    struct sandbox_local *local =
        sandbox == NULL ? NULL : (struct sandbox_local *)sandbox->user_data;

    switch (event->type) {
    case EVENT_CLAIMED:
        ensure(sandbox != NULL);
        orders_start(node, sandbox);
        break;
    case EVENT_STOPPING:
        ensure(sandbox != NULL);
        orders_stop(node, sandbox);
        break;
    case EVENT_YIELDING:
        ensure(sandbox != NULL);
        orders_yield(node, sandbox);
        break;
    case EVENT_CHANGED:
        ensure(sandbox != NULL);
        orders_options(node, sandbox);
        break;
    case EVENT_STARTED:
    case EVENT_STAYING:
    case EVENT_START_FAILED:
    case EVENT_UNPLACED:
    case EVENT_REMOVED:
        ensure(sandbox != NULL);
        /* One that stays may still wait for its start. */
        if (local != NULL && (event->type != EVENT_STAYING ||
                              sandbox->status != SANDBOX_STARTING)) {
            list_remove(&local->order_link);
        }
        if (event->type == EVENT_STARTED || event->type == EVENT_STAYING) {
            runs(node, sandbox, local);
        }
        break;
    case EVENT_COPY_KEPT:
    case EVENT_COPY_DROPPED:
    case EVENT_LEASE_GRANTED:
    case EVENT_LEASE_RENEWED:
    case EVENT_LEASE_ENDED:
    case EVENT_NAME_REGISTERED:
    case EVENT_NAME_REMOVED:
    case EVENT_WORKER_REMOVED:
    case EVENT_WORKER_CHANGED:
    case EVENT_MEMBERS_CHANGED:
    case EVENT_VERSION_RAISED:
    case EVENT_SOURCE_ADMITTED:
    case EVENT_SOURCE_REFUSED:
    case EVENT_MERGE_PHASE:
    case EVENT_MOVING:
    case EVENT_MOVED:
    case EVENT_EVICTED:
    case EVENT_ERASED:
    case EVENT_SPECIFIED:
    case EVENT_LOCKED:
    case EVENT_UNLOCKED:
    case EVENT_TAKEN_OVER:
    case EVENT_LOADED:
    case EVENT_BURIED:
    case EVENT_IMPORTED:
    case EVENT_CLUSTER_STOPPED:
        break;
    }
}

void orders_init(struct node *node)
{
    list_init(&node->workers->orders);
    list_init(&node->workers->reconciling);
}

/* Repeats orders soon, since the old leader may have dropped their reports. */
void orders_leader_changed(struct node *node)
{
    uint64_t due_ms = node->now_ms + CHECK_MS;

    LIST_FOREACH (item, &node->workers->orders) {
        struct sandbox_local *local =
            LIST_ENTRY(item, struct sandbox_local, order_link);

        local->start_again_ms = 0;
        if (local->order_due_ms > due_ms) {
            local->order_due_ms = due_ms;
        }
    }
}

void orders_leave(struct node *node)
{
    /* Only empties the list; the local records are freed with their sandboxes.
     */
    while (list_take_first(&node->workers->orders) != NULL) {
    }
    /* Reconciliations end, since the sandboxes are replaced. */
    while (list_take_first(&node->workers->reconciling) != NULL) {
    }
}

static void repeat_start(struct node *node, struct sandbox_local *local)
{
    if (node->now_ms < local->start_again_ms) {
        await_effect(node, local);
    } else {
        orders_start(node, local->sandbox);
    }
}

void orders_tick(struct node *node)
{
    while (!list_is_empty(&node->workers->orders)) {
        struct sandbox_local *local = LIST_ENTRY(
            node->workers->orders.next, struct sandbox_local, order_link);

        if (local->order_due_ms > node->now_ms) {
            return; /* Sorted, since all delays are equal. */
        }
        list_remove(&local->order_link);
        if (local->sandbox->status == SANDBOX_STOPPING) {
            orders_stop(node, local->sandbox);
        } else if (orders_has_to_yield(node, local->sandbox)) {
            orders_yield(node, local->sandbox);
        } else if (local->sandbox->status == SANDBOX_STARTING) {
            repeat_start(node, local);
        } else if (local->sandbox->status == SANDBOX_RUNNING &&
                   local->confirm_epoch == local->sandbox->epoch) {
            orders_confirm(node, local->sandbox);
        }
    }
}
