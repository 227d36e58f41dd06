/* SPDX-License-Identifier: Apache-2.0
 * Compares what an agent runs with what the log gives to it, at each attach.
 *
 *   its list, each {Id, Epoch, Pid} ──> marked as seen; others are passed on to
 *                                       readoption.c or conflicts.c
 *   its sandboxes in the log ─────────> orders for those that were not seen
 *
 * A worker can have hundreds of thousands of sandboxes, so the work continues
 * in the next turns. Sandboxes that the worker gets meanwhile have their orders
 * already. */

#include "base/ensure.h"
#include "base/err.h"
#include "base/mem.h"
#include "etf/match.h"
#include "node/links/access.h"
#include "node/workers/internal.h"
#include "registry/conflict_copies.h"

enum { RECONCILE_A_TURN = 2000 }; /* sandboxes of all agents */

/* Handles one {Id, Epoch, Pid} that an agent runs. `number`: of the
 * reconciliation; 0: none. */
static int compare_running(struct node *node, const struct agent *agent,
                           struct bytes raw, uint64_t number)
{
    struct command started = {.type = COMMAND_STARTED};
    struct sandbox *sandbox;
    struct sandbox_local *local;
    int rv =
        TERM_MATCH_TUPLE(raw, AS_BINARY(&started.id), AS_U64(&started.epoch),
                         AS_RAW(&started.report.pid));

    if (rv != 0) {
        return rv;
    }
    if (started.report.pid.size > REGISTRY_PID_SIZE_MAX) {
        return ERR_LIMIT;
    }
    sandbox = registry_sandbox(&node->machine.registry, started.id);
    if (sandbox == NULL || orders_agent_of(node, sandbox) != agent ||
        sandbox->epoch != started.epoch) {
        if (!readoption_running(node, agent, &started, sandbox)) {
            conflicts_not_owner(node, agent, &started, sandbox);
        }
        return 0;
    }
    if (agent->link == NULL ||
        !access_allows_pid(node, agent->link, started.report.pid, "running")) {
        return 0;
    }
    if (number != 0) {
        local = sandbox_local(sandbox);
        if (local == NULL) {
            return ERR_NOMEM;
        }
        local->seen_in = number;
    }
    /* Nothing to submit if the log knows it already. */
    if (sandbox->status == SANDBOX_STARTING ||
        (sandbox->status == SANDBOX_RUNNING &&
         !bytes_equal(sandbox->pid, started.report.pid))) {
        consensus_submit(node, &started);
        orders_await_report(node, sandbox);
    }
    return 0;
}

static void refused(struct node *node, const struct agent *agent, int rv)
{
    node->counters.unknown_messages++;
    log_line(LOG_WARN, "attach_list_refused", "worker=%.*s cause=%s",
             (int)agent->worker.size, agent->worker.data, err_atom(rv));
}

static void compare_loaded(struct node *node, const struct agent *agent,
                           struct bytes raw)
{
    int rv = compare_running(node, agent, raw, 0);

    if (rv != 0) {
        refused(node, agent, rv);
    }
}

static int look_at_running(struct node *node, const struct agent *agent,
                           struct bytes raw, uint64_t number)
{
    struct evicted_report report = {.raw = raw, .handle = compare_loaded};
    struct bytes other;

    return node->machine.registry.evicted != NULL &&
                   TERM_MATCH_TUPLE(raw, AS_BINARY(&report.id), AS_RAW(&other),
                                    AS_RAW(&other)) == 0 &&
                   evicted_reports_defer(node, agent, &report)
               ? 0
               : compare_running(node, agent, raw, number);
}

bool reconcile_some(struct node *node, const struct agent *agent,
                    struct bytes running)
{
    struct term_iterator list = term_elements(running);

    while (term_next(&list)) {
        list.error = look_at_running(node, agent, list.value, 0);
    }
    if (list.error != 0) {
        refused(node, agent, list.error);
    }
    return list.error == 0;
}

static void look_at_wanted(struct node *node, const struct agent *agent,
                           struct sandbox *sandbox)
{
    struct sandbox_local *local = (struct sandbox_local *)sandbox->user_data;
    bool is_seen =
        local != NULL && local->seen_in == agent->reconciliation.number;

    if (local != NULL) {
        local->seen_in = 0;
    }
    if (is_seen) {
        orders_options(node, sandbox);
    }
    if (sandbox->status == SANDBOX_STOPPING) {
        orders_stop(node, sandbox);
    } else if (is_seen && orders_has_to_yield(node, sandbox)) {
        orders_yield(node, sandbox);
    } else if (sandbox->status == SANDBOX_STARTING && !is_seen) {
        orders_start(node, sandbox);
    } else if (sandbox->status == SANDBOX_RUNNING && !is_seen) {
        orders_confirm(node, sandbox);
    } else if (sandbox->status == SANDBOX_RUNNING) {
        sandboxes_free_idle_note(sandbox);
    }
}

void reconcile_stop(struct agent *agent)
{
    list_remove(&agent->reconciliation.link);
}

/* Handles the agent's list. False: some of it is left. */
static bool go_through_list(struct node *node, struct agent *agent,
                            uint32_t *work)
{
    struct reconciliation *of = &agent->reconciliation;

    while (!of->is_list_done && *work > 0) {
        bool more = term_next(&of->list);
        int rv = more ? look_at_running(node, agent, of->list.value, of->number)
                      : of->list.error;

        if (rv != 0) {
            refused(node, agent, rv);
        }
        of->is_list_done = rv != 0 || !more;
        *work -= 1;
    }
    return of->is_list_done;
}

static void go_on(struct node *node, struct agent *agent, uint32_t *work)
{
    struct reconciliation *of = &agent->reconciliation;
    struct worker *worker =
        registry_worker(&node->machine.registry, agent->worker);
    struct list *ring;

    ensure(worker != NULL);
    if (!go_through_list(node, agent, work)) {
        return;
    }
    ring = &worker->sandboxes;
    of->next = of->next == NULL ? ring->next : of->next;
    while (of->next != ring) {
        struct sandbox *sandbox =
            LIST_ENTRY(of->next, struct sandbox, worker_link);

        if (sandbox->list_order > of->order_last) {
            break;
        }
        if (*work == 0) {
            return;
        }
        of->next = of->next->next;
        look_at_wanted(node, agent, sandbox);
        *work -= 1;
    }
    mem_free((void *)(uintptr_t)agent->running.data);
    agent->running = bytes_of(NULL, 0);
    reconcile_stop(agent);
}

void reconcile_begin(struct node *node, struct agent *agent)
{
    struct reconciliation *of = &agent->reconciliation;
    uint32_t work = RECONCILE_A_TURN;

    reconcile_stop(agent);
    of->list = term_elements(agent->running);
    of->is_list_done = false;
    of->number = ++node->workers->reconcile_number;
    of->order_last = node->machine.registry.list_order_last;
    of->next = NULL;
    list_append(&node->workers->reconciling, &of->link);
    go_on(node, agent, &work);
}

void reconcile_turn(struct node *node)
{
    uint32_t work = RECONCILE_A_TURN;

    while (work > 0 && !list_is_empty(&node->workers->reconciling)) {
        go_on(node,
              LIST_ENTRY(node->workers->reconciling.next, struct agent,
                         reconciliation.link),
              &work);
    }
    if (!list_is_empty(&node->workers->reconciling)) {
        loop_wake(node->loop);
    }
}

/* If the next sandbox to look at leaves the worker, the comparison begins again
 * with the first one. Some sandboxes then get their orders twice. */
void reconcile_event(struct node *node, const struct command_event *event)
{
    if (event->type != EVENT_UNPLACED && event->type != EVENT_REMOVED &&
        event->type != EVENT_START_FAILED) {
        return;
    }
    LIST_FOREACH (item, &node->workers->reconciling) {
        struct agent *agent =
            LIST_ENTRY(item, struct agent, reconciliation.link);

        if (agent->reconciliation.next == &event->sandbox->worker_link) {
            agent->reconciliation.next = NULL;
        }
    }
}
