/* SPDX-License-Identifier: Apache-2.0
 * Moves the sandboxes of drained workers to others, a few at a time: first by
 * priority, then by age; servers with tasks later, and pinned ones last. The
 * log has the state of the drain, so that the next leader continues it.
 * Sandboxes that fit nowhere stay, and are retried.
 *
 * A leader that was started by a drained node first hands the leadership over,
 * since that node is about to stop. If all other voters are drained too, it
 * stays leader: they would only hand the leadership back. */
#include "base/err.h"
#include "node/scheduling/internal.h"
#include "registry/relocations.h"

enum {
    LOOK_MS = 10,
    OUT_MAX = 4,           /* moves from a worker at a time */
    TRIED_MAX = 16,        /* sandboxes of a worker per scan */
    EXAMINED_MAX = 100000, /* the same, that are only compared */
    NO_PLACE_MS = 1000,    /* until another attempt */
    STAYED_MS = 5000,      /* the same, after one that could not be saved */
    HAND_OVER_MS = 5000,   /* until the leadership is offered again */
    TASKS_MS = 1500,       /* how long a worker's report of tasks counts */
};

static bool has_tasks(const struct node *node, const struct sandbox *sandbox)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;

    return local != NULL && local->tasks_ms != 0 &&
           node->now_ms - local->tasks_ms < TASKS_MS;
}

/* Counts the moves from a worker that wait for the tasks of their servers. */
static uint32_t count_waiting(const struct node *node,
                              const struct worker *worker)
{
    uint32_t count = 0;

    LIST_FOREACH (link, &node->machine.registry.relocations) {
        const struct sandbox *sandbox =
            LIST_ENTRY(link, struct relocation, link)->sandbox;

        count += sandbox->worker == worker && has_tasks(node, sandbox);
    }
    return count;
}

static bool comes_before(const struct node *node, const struct sandbox *a,
                         const struct sandbox *b)
{
    if (a->is_pinned != b->is_pinned) {
        return b->is_pinned;
    }
    if (has_tasks(node, a) != has_tasks(node, b)) {
        return has_tasks(node, b);
    }
    return a->priority > b->priority; /* the list is in the order of age */
}

static bool may_leave(const struct node *node, const struct sandbox *sandbox)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;

    return !sandbox->is_moving && sandbox->status != SANDBOX_STOPPING &&
           (local == NULL || (local->move_after_ms <= node->now_ms &&
                              !scheduler_is_proposed(node, local)));
}

static struct sandbox *next_to_leave(const struct node *node,
                                     const struct worker *worker)
{
    struct sandbox *first = NULL;
    uint32_t looked = 0;

    LIST_FOREACH (link, &worker->sandboxes) {
        struct sandbox *sandbox = LIST_ENTRY(link, struct sandbox, worker_link);

        if (looked++ == EXAMINED_MAX) {
            break;
        }
        if (may_leave(node, sandbox) &&
            (first == NULL || comes_before(node, sandbox, first))) {
            first = sandbox;
        }
    }
    return first;
}

/* Proposes the move of a sandbox, or postpones it. */
static bool move_away(struct node *node, const struct worker *worker,
                      struct sandbox *sandbox)
{
    struct sandbox_local *local = sandbox_local(sandbox);
    struct placement_view view;

    if (local == NULL) {
        return false;
    }
    if (!scheduler_lacks_store(node, sandbox) &&
        selector_choose_move(node, sandbox, selector_lease_id(worker), &view) ==
            0 &&
        scheduler_propose(node, sandbox, view.workers[view.chosen],
                          COMMAND_RELOCATE) == 0) {
        return true;
    }
    local->move_after_ms = node->now_ms + NO_PLACE_MS;
    return false;
}

int scheduler_move(struct node *node, struct sandbox *sandbox)
{
    const struct placement_request wanted = {.cpu = sandbox->need.cpu,
                                             .memory = sandbox->need.memory,
                                             .profile = PLACEMENT_SPREAD};
    const struct selector_choice choice = {
        .excluded_lease = selector_lease_id(sandbox->worker),
        .options = sandbox->options,
        .sandbox = sandbox};
    struct placement_view view;
    int rv = scheduler_lacks_store(node, sandbox)
                 ? ERR_NO_CAPACITY
                 : selector_choose(node, &wanted, &choice, &view);

    return rv != 0 ? rv
                   : scheduler_propose(node, sandbox, view.workers[view.chosen],
                                       COMMAND_RELOCATE);
}

bool scheduler_is_moving(const struct node *node, const struct sandbox *sandbox)
{
    return sandbox->is_moving ||
           (sandbox->user_data != NULL &&
            scheduler_is_proposed(node, sandbox->user_data));
}

/* A job may keep its server for many seconds, so servers without tasks pass the
 * moves that wait. */
static void drain(struct node *node, const struct worker *worker)
{
    uint32_t under_way = scheduler_leaving(node, worker);
    uint32_t max = OUT_MAX + count_waiting(node, worker);
    struct sandbox *sandbox;

    if (under_way >= OUT_MAX) {
        (void)rebalancer_knows_tasks(node); /* has the workers asked */
    }
    for (int i = 0; i < TRIED_MAX && under_way < max; i++) {
        sandbox = next_to_leave(node, worker);
        if (sandbox == NULL ||
            (under_way >= OUT_MAX && has_tasks(node, sandbox))) {
            return;
        }
        under_way += move_away(node, worker, sandbox);
    }
}

static void end_drain(struct node *node, const struct worker *worker)
{
    const struct command command = {.type = COMMAND_CORDON,
                                    .worker = worker->name,
                                    .standing.since = worker->standing_since,
                                    .standing.value = WORKER_CORDONED};

    if (consensus_propose(node, &command, NULL, NULL) == 0) {
        log_line(LOG_INFO, "drain_ended", "worker=%.*s left=%u",
                 (int)worker->name.size, worker->name.data,
                 (unsigned)worker->sandbox_count);
    }
}

static bool is_drained(const struct node *node, const struct member *member)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        if (worker->standing == WORKER_DRAINING &&
            member_is_embedded_in(member, worker->name)) {
            return true;
        }
    }
    return false;
}

/* A transfer holds up all writes until the successor has the whole log. */
static bool may_succeed(const struct node *node, const struct member *member)
{
    return member != node->self && member_stays(member) &&
           (membership_roles(consensus_membership(node), member->id) &
            ROLE_VOTER) != 0 &&
           consensus_has_log(node, member->id, consensus_commit_index(node)) &&
           !is_drained(node, member);
}

/* Returns whether a transfer of the leadership has begun. */
static bool hand_over(struct node *node)
{
    for (uint32_t i = 0; i < node->members.count; i++) {
        const struct member *member = members_at(&node->members, i);

        if (may_succeed(node, member) &&
            consensus_transfer(node, member->id) == 0) {
            return true;
        }
    }
    return false;
}

bool drains_are_under_way(const struct node *node)
{
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        if (worker->standing == WORKER_DRAINING) {
            return true;
        }
    }
    return false;
}

void drains_turn(struct node *node)
{
    struct scheduling *scheduling = node->scheduling;
    const struct worker *worker;
    size_t position = 0;

    if (node->now_ms < scheduling->drains_due_ms) {
        return;
    }
    scheduling->drains_due_ms = node->now_ms + LOOK_MS;
    while ((worker = map_next(&node->machine.registry.workers, &position)) !=
           NULL) {
        if (worker->standing != WORKER_DRAINING) {
            continue;
        }
        if (member_is_embedded_in(node->self, worker->name) &&
            node->now_ms >= scheduling->hand_over_ms && hand_over(node)) {
            scheduling->hand_over_ms = node->now_ms + HAND_OVER_MS;
            return;
        }
        if (controller_wall_s(node) >= worker->drain_until) {
            scheduling->drains_due_ms = node->now_ms + NO_PLACE_MS;
            end_drain(node, worker);
        } else if (worker->sandbox_count > 0) {
            drain(node, worker);
        }
    }
}

void drains_stayed(const struct node *node, struct sandbox *sandbox)
{
    struct sandbox_local *local = sandbox_local(sandbox);

    if (local != NULL) {
        local->move_after_ms = node->now_ms + STAYED_MS;
    }
}

bool scheduling_is_stuck(const struct node *node, const struct worker *worker)
{
    return worker->standing == WORKER_DRAINING && worker->sandbox_count > 0 &&
           scheduler_leaving(node, worker) == 0;
}
