/* SPDX-License-Identifier: Apache-2.0
 * Tells a planner which sandboxes may move, and which of them have tasks. */
#include "base/crc32c.h"
#include "etf/term.h"
#include "node/scheduling/internal.h"
#include "registry/relocations.h"
#include "registry/troubles.h"

#include <string.h>

enum {
    TASKS_MS = 500, /* until the workers are asked for their tasks again */
    VETO_MS = 10 * PLANNER_PAUSE_MS, /* nobody reports the end of a veto */
};

/* --- Tasks ---------------------------------------------------------------- */

bool rebalancer_asks_for_tasks(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    if (!rebalancer->needs_tasks || rebalancer->awaits_tasks) {
        return false;
    }
    rebalancer->awaits_tasks = true;
    rebalancer->tasks_asked_ms = node->now_ms;
    return true;
}

void rebalancer_note_tasks(struct node *node, struct sandbox *sandbox)
{
    struct sandbox_local *local = sandbox_local(sandbox);

    if (local != NULL) {
        local->tasks_ms = node->now_ms;
    }
}

void rebalancer_tasks_known(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    rebalancer->needs_tasks = false;
    rebalancer->awaits_tasks = false;
    rebalancer->tasks_until_ms = node->now_ms + TASKS_MS;
}

bool rebalancer_knows_tasks(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    rebalancer->needs_tasks = node->now_ms >= rebalancer->tasks_until_ms;
    return !rebalancer->needs_tasks;
}

/* --- Vetoes --------------------------------------------------------------- */

void rebalancer_note_veto(const struct node *node,
                          const struct command_event *event)
{
    struct sandbox *sandbox = event->sandbox;
    struct sandbox_local *local = sandbox->user_data;

    if (event->type == EVENT_YIELDING) {
        const struct relocation *move =
            registry_relocation(&node->machine.registry, sandbox);
        bool is_automatic =
            move != NULL && !move->is_requested && move->target != NULL;

        local = is_automatic ? sandbox_local(sandbox) : local;
        if (local != NULL) {
            local->is_sent_away = is_automatic;
        }
    } else if (local != NULL && event->type != EVENT_STAYING) {
        local->stayed_ms = 0; /* it has other options, or starts anew */
    } else if (local != NULL && local->is_sent_away) {
        local->stayed_ms = node->now_ms;
    }
}

/* --- Code that fails ------------------------------------------------------ */

/* All servers have one start function, and their module begins their ids. */
uint64_t rebalancer_module_of(const struct sandbox *sandbox)
{
    struct bytes start = term_has_type(sandbox->spec, ETF_MAP)
                             ? term_get(sandbox->spec, "start")
                             : sandbox->spec;
    const uint8_t *slash = memchr(sandbox->id.data, '/', sandbox->id.size);

    if (slash != NULL && term_is(term_at(start, 0), "quorate_server")) {
        return crc32c(
            0, bytes_of(sandbox->id.data, (size_t)(slash - sandbox->id.data)));
    }
    return missing_code_module(sandbox->spec);
}

void rebalancer_note_failing(struct node *node, struct worker *worker,
                             uint64_t module)
{
    struct worker_local *local = worker_local(node, worker);

    if (local == NULL) {
        return;
    }
    if (local->failing_lease != worker->lease) {
        memset(&local->failing, 0, sizeof(local->failing));
        local->failing_lease = worker->lease;
    }
    missing_code_add(&local->failing, module, node->now_ms);
}

static bool may_fail_on(const struct node *node, const struct sandbox *sandbox,
                        const struct worker *worker)
{
    const struct worker_local *local =
        worker == NULL ? NULL : worker->user_data;

    return local != NULL && local->failing_lease == worker->lease &&
           missing_code_has(&local->failing, rebalancer_module_of(sandbox),
                            node->now_ms);
}

/* A sandbox that already runs under such code may move, or one damaged state
 * would stop the rebalancing of its whole module. */
bool rebalancer_allows_move(struct node *node, const struct sandbox *sandbox,
                            const struct worker *to)
{
    return (!may_fail_on(node, sandbox, to) ||
            may_fail_on(node, sandbox, sandbox->worker)) &&
           selector_allows_move(node, sandbox, to);
}

/* --- Offers --------------------------------------------------------------- */

/* Returns whether a sandbox may be moved automatically. A sandbox without
 * checkpoints would lose what it has in memory. */
static bool may_move(const struct node *node, const struct sandbox *sandbox)
{
    switch ((enum settings_rebalance)NODE_SETTING(node, rebalance)) {
    case SETTINGS_REBALANCE_NONE:
        break;
    case SETTINGS_REBALANCE_CHECKPOINT:
        return term_has(sandbox->options, "checkpoint");
    case SETTINGS_REBALANCE_ALL:
        return true;
    }
    return false;
}

struct planner_sandbox rebalancer_describe(const struct node *node,
                                           struct sandbox *sandbox,
                                           bool is_asked)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;

    return (struct planner_sandbox){
        .id = (uintptr_t)sandbox,
        .cpu = sandbox->need.cpu,
        .memory = sandbox->need.memory,
        .moved_ms = local == NULL ? 0 : local->balanced_ms,
        .has_tasks =
            local != NULL && local->tasks_ms != 0 &&
            local->tasks_ms >= node->scheduling->rebalancer.tasks_asked_ms,
        .has_stayed = local != NULL && local->stayed_ms != 0 &&
                      node->now_ms < local->stayed_ms + VETO_MS,
        .is_pinned = sandbox->is_pinned,
        .is_forbidden = (!is_asked && !may_move(node, sandbox)) ||
                        scheduler_lacks_store(node, sandbox) ||
                        registry_is_on_trial(&node->machine.registry, sandbox),
        .is_moving = sandbox->is_moving || sandbox->status != SANDBOX_RUNNING ||
                     (local != NULL && scheduler_is_proposed(node, local))};
}

/* A canary release tries the sandboxes of its application itself. */
bool rebalancer_may_sample(struct node *node, struct sandbox *sandbox,
                           const struct worker *to)
{
    struct planner_sandbox offer = rebalancer_describe(node, sandbox, true);

    return term_has(sandbox->options, "checkpoint") && !sandbox->has_app &&
           !offer.is_pinned && !offer.is_forbidden && !offer.is_moving &&
           !offer.has_stayed && selector_allows_move(node, sandbox, to);
}

uint32_t rebalancer_offer(const struct node *node, struct planner *planner,
                          const struct worker *worker, bool is_asked,
                          uint32_t max)
{
    uint32_t count = 0;

    LIST_FOREACH (link, &worker->sandboxes) {
        struct planner_sandbox offer;

        if (count == max) {
            break;
        }
        count++;
        offer = rebalancer_describe(
            node, LIST_ENTRY(link, struct sandbox, worker_link), is_asked);
        planner_offer(planner, &offer);
    }
    return count;
}
