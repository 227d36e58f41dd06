/* SPDX-License-Identifier: Apache-2.0
 * Rebalances the load of the workers. placement/planner.h chooses the moves, a
 * few at a time, and examines one worker per loop iteration. The moves are
 * executed like those of a drain.
 *
 *   calm ──▶ plan ──RELOCATE, ...──▶ applied ──▶ the next plan ... ──▶ even
 *
 * No move starts while workers are joining, leaving, draining or failing over,
 * since their sandboxes come first. Neither does one start during a pause or a
 * plan (plans.c). Automatic moves also wait while a voter is unreachable. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/term.h"
#include "etf/writer.h"
#include "node/calls/requests.h"
#include "node/scheduling/internal.h"
#include "registry/releases.h"
#include "registry/troubles.h"

enum {
    CALM_MS = 5000, /* since the last change of a worker */
    LOOK_MS = 1000, /* between two plans without a move */
    NEXT_MS = 20,   /* while sandboxes move */
    TASKS_MS = 500, /* until the workers are asked for their tasks again */
    EXAMINED_MAX = 2 * PLANNER_OFFERS_MAX, /* sandboxes of a worker in a plan */
};

/* A move under way. */
struct balancing {
    struct list link; /* in rebalancer.moves */
    struct planner_move move;
    struct bytes id; /* after this structure */
};

/* --- Moves ---------------------------------------------------------------- */

static void end_move(struct node *node, struct balancing *balancing)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    planner_ended(&rebalancer->planner, &balancing->move);
    list_remove(&balancing->link);
    mem_free(balancing);
}

static void end_moves(struct node *node)
{
    struct list *moves = &node->scheduling->rebalancer.moves;
    struct list *next;

    for (struct list *item = moves->next; item != moves; item = next) {
        struct balancing *balancing = LIST_ENTRY(item, struct balancing, link);
        struct sandbox *sandbox =
            registry_sandbox(&node->machine.registry, balancing->id);
        struct sandbox_local *local =
            sandbox == NULL ? NULL : sandbox_local(sandbox);

        next = item->next;
        if (local != NULL &&
            (sandbox->is_moving || scheduler_is_proposed(node, local))) {
            continue;
        }
        if (local != NULL) {
            local->balanced_ms = node->now_ms;
        }
        end_move(node, balancing);
    }
}

static void begin_move(struct node *node, const struct planner_move *move)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    struct sandbox *sandbox = (struct sandbox *)(uintptr_t)move->sandbox;
    struct worker *target = rebalancer->rows[move->to];
    struct balancing *balancing =
        mem_alloc(sizeof(*balancing) + sandbox->id.size);

    if (balancing == NULL) {
        planner_ended(&rebalancer->planner, move);
        return;
    }
    memcpy(balancing + 1, sandbox->id.data, sandbox->id.size);
    balancing->id = bytes_of(balancing + 1, sandbox->id.size);
    balancing->move = *move;
    list_append(&rebalancer->moves, &balancing->link);
    if (!selector_takes_move(node, sandbox, target) ||
        scheduler_propose(node, sandbox, target, COMMAND_RELOCATE) != 0) {
        end_move(node, balancing);
        return;
    }
    rebalancer->moved++;
}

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

/* --- Plans ---------------------------------------------------------------- */

/* Copies the workers as they are now. */
static void refresh(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    for (size_t i = 0; i < rebalancer->row_count; i++) {
        struct placement_candidate row = {0};

        if (rebalancer->rows[i] != NULL) {
            selector_describe(node, rebalancer->rows[i], &row);
        }
        placement_workers_set(&rebalancer->workers, i, &row);
    }
}

/* Returns whether a worker has less than half of its share: it is new, or the
 * last leader failed while filling it. */
static bool has_joined(const struct registry *registry,
                       const struct worker *worker)
{
    return worker->lease != 0 && worker->standing == WORKER_OPEN &&
           2 * registry->workers.count * worker->sandbox_count <
               registry->sandboxes.count;
}

/* Gives each worker a row. The rows don't change while sandboxes move. */
static int number_workers(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    const struct map *workers = &node->machine.registry.workers;
    struct worker **rows = mem_realloc(
        rebalancer->rows, (workers->count + 1) * sizeof(struct worker *));
    struct worker *worker;
    size_t position = 0;
    int rv;

    if (rows == NULL) {
        return ERR_NOMEM;
    }
    rebalancer->rows = rows;
    rebalancer->row_count = 0;
    rv = placement_workers_resize(&rebalancer->workers, workers->count);
    while (rv == 0 && (worker = map_next(workers, &position)) != NULL) {
        rows[rebalancer->row_count++] = worker;
    }
    return rv;
}

/* Tells a planner if a worker has joined. */
static void tell_joined(const struct node *node, struct planner *planner)
{
    const struct registry *registry = &node->machine.registry;
    const struct worker *worker;
    size_t position = 0;

    while ((worker = map_next(&registry->workers, &position)) != NULL) {
        if (has_joined(registry, worker)) {
            planner_joined(planner);
        }
    }
}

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

static void offer(const struct node *node, struct planner *planner,
                  struct sandbox *sandbox, bool is_asked)
{
    const struct sandbox_local *local =
        (const struct sandbox_local *)sandbox->user_data;
    const struct planner_sandbox offered = {
        .id = (uintptr_t)sandbox,
        .cpu = sandbox->need.cpu,
        .memory = sandbox->need.memory,
        .moved_ms = local == NULL ? 0 : local->balanced_ms,
        .has_tasks =
            local != NULL && local->tasks_ms != 0 &&
            local->tasks_ms >= node->scheduling->rebalancer.tasks_asked_ms,
        .is_pinned = sandbox->is_pinned,
        .is_forbidden = (!is_asked && !may_move(node, sandbox)) ||
                        scheduler_lacks_store(node, sandbox) ||
                        registry_is_on_trial(&node->machine.registry, sandbox),
        .is_moving = sandbox->is_moving || sandbox->status != SANDBOX_RUNNING ||
                     (local != NULL && scheduler_is_proposed(node, local))};

    planner_offer(planner, &offered);
}

uint32_t rebalancer_offer(const struct node *node, struct planner *planner,
                          const struct worker *worker, bool is_asked,
                          uint32_t max)
{
    uint32_t count = 0;

    LIST_FOREACH (link, &worker->sandboxes) {
        if (count == max) {
            break;
        }
        count++;
        offer(node, planner, LIST_ENTRY(link, struct sandbox, worker_link),
              is_asked);
    }
    return count;
}

static bool allows(void *arg, uint64_t sandbox, size_t to)
{
    struct node *node = (struct node *)arg;

    return selector_allows_move(node, (struct sandbox *)(uintptr_t)sandbox,
                                node->scheduling->rebalancer.rows[to]);
}

/* Offers the sandboxes of a worker, and returns the number of moves. */
static size_t choose_moves(struct node *node, struct planner *planner,
                           size_t source, bool is_asked,
                           struct planner_move moves[PLANNER_OUT_MAX])
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    if (rebalancer->rows[source] != NULL) {
        (void)rebalancer_offer(node, planner, rebalancer->rows[source],
                               is_asked, EXAMINED_MAX);
    }
    refresh(node);
    return planner_choose(planner, &rebalancer->workers, allows, node, moves);
}

static void look_at(struct node *node, size_t source)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    struct planner_move moves[PLANNER_OUT_MAX];
    size_t count = choose_moves(node, &rebalancer->planner, source,
                                rebalancer->is_asked, moves);

    for (size_t i = 0; i < count; i++) {
        begin_move(node, &moves[i]);
    }
}

/* Beyond a partition there may be workers that are about to lose their leases,
 * and each move needs a majority of replicas. */
static bool is_partitioned(const struct node *node)
{
    const struct membership *now = consensus_membership(node);

    for (uint32_t i = 0; i < now->voter_count; i++) {
        if (now->voters[i] != node->self->id &&
            links_member(node, now->voters[i]) == NULL) {
            return true;
        }
    }
    return false;
}

static bool is_calm(const struct node *node)
{
    return node->now_ms >= node->scheduling->rebalancer.calm_ms &&
           !node->scheduling->is_placing &&
           !mode_holds_leases(&node->machine) &&
           node->machine.version >= COMMAND_VERSION_3 &&
           plans_paused_s(node) == 0 &&
           list_is_empty(&node->scheduling->plans) &&
           (node->scheduling->rebalancer.is_asked || !is_partitioned(node)) &&
           !drains_are_under_way(node) &&
           !releases_have_active(&node->machine.registry);
}

static void end_plan(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    bool has_moves = !list_is_empty(&rebalancer->moves);

    rebalancer->is_planning = false;
    rebalancer->due_ms = node->now_ms + (has_moves ? NEXT_MS : LOOK_MS);
    if (has_moves) {
        return;
    }
    rebalancer->is_asked = false;
    if (rebalancer->moved > 0) {
        log_line(LOG_INFO, "load_evened_out", "moves=%llu",
                 (unsigned long long)rebalancer->moved);
        rebalancer->moved = 0;
    }
}

static bool begin_plan(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    if (rebalancer->has_changed) {
        if (!list_is_empty(&rebalancer->moves) || number_workers(node) != 0) {
            return false;
        }
        rebalancer->has_changed = false;
        tell_joined(node, &rebalancer->planner);
    }
    refresh(node);
    return planner_begin(&rebalancer->planner, &rebalancer->workers,
                         node->now_ms) == 0;
}

void rebalancer_turn(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    size_t source;

    if (node->now_ms < rebalancer->due_ms) {
        return;
    }
    end_moves(node);
    if (!is_calm(node) ||
        (NODE_SETTING(node, rebalance) == SETTINGS_REBALANCE_NONE &&
         !rebalancer->is_asked)) {
        rebalancer->is_planning = false;
        rebalancer->due_ms = node->now_ms + NEXT_MS;
        return;
    }
    if (!rebalancer->is_planning && !begin_plan(node)) {
        rebalancer->due_ms = node->now_ms + NEXT_MS;
        return;
    }
    rebalancer->is_planning = true;
    if (!planner_source(&rebalancer->planner, &rebalancer->workers, &source)) {
        end_plan(node);
    } else if (rebalancer_knows_tasks(node)) {
        look_at(node, source);
    } else {
        rebalancer->is_planning = false;
        rebalancer->due_ms = node->now_ms + NEXT_MS;
    }
}

/* --- Events --------------------------------------------------------------- */

void rebalancer_event(struct node *node, const struct command_event *event)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    switch ((unsigned)event->type) {
    case EVENT_WORKER_REMOVED:
        for (size_t i = 0; i < rebalancer->row_count; i++) {
            if (rebalancer->rows[i] == event->worker) {
                rebalancer->rows[i] = NULL;
            }
        }
        break;
    case EVENT_LEASE_GRANTED:
    case EVENT_LEASE_ENDED:
    case EVENT_WORKER_CHANGED:
        break;
    default:
        return;
    }
    rebalancer->has_changed = true;
    rebalancer->is_planning = false;
    rebalancer->calm_ms = node->now_ms + CALM_MS;
    dry_run_reset(node);
}

void rebalancer_reset(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    struct list *first;

    while ((first = list_take_first(&rebalancer->moves)) != NULL) {
        mem_free(LIST_ENTRY(first, struct balancing, link));
    }
    planner_close(&rebalancer->planner);
    placement_workers_close(&rebalancer->workers);
    mem_free(rebalancer->rows);
    rebalancer->rows = NULL;
    rebalancer->row_count = 0;
    rebalancer->moved = 0;
    rebalancer->is_asked = false;
    rebalancer->is_planning = false;
    rebalancer->has_changed = true;
    rebalancer->calm_ms = node->now_ms + CALM_MS;
    dry_run_reset(node);
}

/* --- Calls ---------------------------------------------------------------- */

/* Returns whether moves would make the load more even. */
static bool is_uneven(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    struct planner_move moves[PLANNER_OUT_MAX];
    struct planner probe = {0};
    size_t source;
    bool result = false;

    if (!list_is_empty(&rebalancer->moves)) {
        return true;
    }
    if (rebalancer->has_changed && number_workers(node) != 0) {
        return false;
    }
    rebalancer->is_planning = false;
    refresh(node);
    tell_joined(node, &probe);
    if (planner_begin(&probe, &rebalancer->workers, node->now_ms) == 0) {
        while (!result &&
               planner_source(&probe, &rebalancer->workers, &source)) {
            result = choose_moves(node, &probe, source, true, moves) > 0;
        }
    }
    planner_close(&probe);
    return result;
}

static void needs_rebalancing(struct node *node, struct request *request)
{
    etf_put_bool(result_begin(node), is_uneven(node));
    request_finish(node, request);
}

/* Includes sandboxes that are not rebalanced automatically. */
static void rebalance(struct node *node, struct request *request)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    rebalancer->is_asked = true;
    rebalancer->is_planning = false;
    rebalancer->calm_ms = node->now_ms;
    rebalancer->due_ms = node->now_ms;
    planner_joined(&rebalancer->planner);
    request_ok(node, request);
}

const struct handler rebalancer_handlers[] = {
    {.type = API_NEEDS_REBALANCING,
     .repeat = HANDLER_AGAIN,
     .lead = needs_rebalancing},
    {.type = API_REBALANCE_CLUSTER, .repeat = HANDLER_AGAIN, .lead = rebalance},
    {0},
};
