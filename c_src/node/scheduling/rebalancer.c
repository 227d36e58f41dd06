/* SPDX-License-Identifier: Apache-2.0
 * Rebalances the load of the workers. placement/planner.h chooses the moves, a
 * few at a time, and examines one worker per loop iteration. The moves are
 * executed like those of a drain. When it has none, shedder.c may relieve hot
 * workers.
 *
 *   calm ──▶ plan ──RELOCATE, ...──▶ applied ──▶ the next plan ... ──▶ even
 *
 * No move starts while workers are joining, leaving, draining or failing over,
 * since their sandboxes come first. Neither does one start during a pause or a
 * plan (plans.c). Automatic moves also wait while a voter is unreachable.
 *
 * A run that a user has asked for has these states. A further call makes it due
 * again, and a change of the leader ends it.
 *
 *   none ──call──▶ due ──calm──┬──▶ planning, or shedding ───────────▶ none
 *                              └──▶ planning hot, or queued ──▶ owed ──▶ none
 *
 * It takes the lower path if hot workers can't get their round at once. That
 * round is owed until it begins, or for OWED_MS. */
#include "base/err.h"
#include "base/mem.h"
#include "etf/writer.h"
#include "node/calls/requests.h"
#include "node/scheduling/internal.h"
#include "registry/records.h"
#include "registry/releases.h"

enum {
    CALM_MS = 5000,               /* since the last change of a worker */
    LOOK_MS = 1000,               /* between two plans without a move */
    NEXT_MS = 20,                 /* while sandboxes move */
    OWED_MS = 2 * HEAT_SETTLE_MS, /* a run waits for measurements */
    EXAMINED_MAX = 2 * PLANNER_OFFERS_MAX, /* sandboxes of a worker in a plan */
};

/* A move under way. */
struct balancing {
    struct list link; /* in rebalancer.moves */
    struct planner_move move;
    struct bytes id; /* after this structure */
};

/* --- The requested run ---------------------------------------------------- */

/* Returns whether moves follow the rules for a user's request. */
static bool is_run_active(const struct rebalancer *rebalancer)
{
    return rebalancer->run != RUN_NONE && rebalancer->run != RUN_OWED;
}

static void end_run(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    bool owes_round =
        rebalancer->run == RUN_PLANNING_HOT || rebalancer->run == RUN_QUEUED;

    rebalancer->run = owes_round ? RUN_OWED : RUN_NONE;
    rebalancer->owed_until_ms = node->now_ms + OWED_MS;
}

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

/* --- Plans ---------------------------------------------------------------- */

/* Copies the workers as they are now. */
static void refresh(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    for (size_t i = 0; i < rebalancer->row_count; i++) {
        struct placement_candidate row = {0};

        if (rebalancer->rows[i] != NULL) {
            hot_workers_describe(node, rebalancer->rows[i], &row);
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
               registry->sandboxes.count - registry->lock_record_count;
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
        const struct worker_heat *heat = hot_workers_find(node, worker);

        if (has_joined(registry, worker) &&
            (heat == NULL || heat->shed_count == 0)) {
            planner_joined(planner);
        }
    }
}

static bool allows(void *arg, uint64_t sandbox, size_t to)
{
    struct node *node = (struct node *)arg;

    return rebalancer_allows_move(node, (struct sandbox *)(uintptr_t)sandbox,
                                  node->scheduling->rebalancer.rows[to]);
}

/* Offers the sandboxes of a worker, and returns the number of moves. */
static size_t choose_moves(struct node *node, struct planner *planner,
                           size_t source, bool is_asked,
                           planner_allows_cb *filter,
                           struct planner_move moves[PLANNER_OUT_MAX])
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    if (rebalancer->rows[source] != NULL) {
        (void)rebalancer_offer(node, planner, rebalancer->rows[source],
                               is_asked, EXAMINED_MAX);
    }
    refresh(node);
    return planner_choose(planner, &rebalancer->workers, filter, node, moves);
}

static void look_at(struct node *node, size_t source)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    struct planner_move moves[PLANNER_OUT_MAX];
    size_t count = choose_moves(node, &rebalancer->planner, source,
                                is_run_active(rebalancer), allows, moves);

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
           !mode_holds_leases(&node->machine) && plans_paused_s(node) == 0 &&
           list_is_empty(&node->scheduling->plans) &&
           (is_run_active(&node->scheduling->rebalancer) ||
            !is_partitioned(node)) &&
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
    if (rebalancer->run == RUN_PLANNING ||
        rebalancer->run == RUN_PLANNING_HOT) {
        end_run(node);
    }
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

/* Begins the run that a user has asked for. If only measured load calls for it,
 * the planner stays out, because it would also restart sandboxes that lose
 * their state. */
static void begin_run(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    if (!rebalancer_leaves_run_to_shedder(node)) {
        planner_joined(&rebalancer->planner);
        rebalancer->run =
            hot_workers_exist(node) ? RUN_PLANNING_HOT : RUN_PLANNING;
    } else if (shedder_begin(node, true) || !hot_workers_exist(node)) {
        rebalancer->run = RUN_SHEDDING;
    } else {
        rebalancer->run = RUN_QUEUED;
    }
}

/* Begins a round automatically, or for a run that had to wait for measurements.
 */
static void consider_shedding(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    bool is_automatic =
        node->settings->shed_load &&
        NODE_SETTING(node, rebalance) != SETTINGS_REBALANCE_NONE;

    if (is_run_active(rebalancer)) {
        return;
    }
    if (node->now_ms >= rebalancer->owed_until_ms) {
        rebalancer->run = RUN_NONE;
    }
    if ((!is_automatic && rebalancer->run != RUN_OWED) ||
        node->now_ms < rebalancer->round_due_ms || rebalancer->is_planning ||
        !list_is_empty(&rebalancer->moves) || !is_calm(node)) {
        return;
    }
    rebalancer->round_due_ms = node->now_ms + LOOK_MS;
    if (shedder_begin(node, rebalancer->run == RUN_OWED)) {
        rebalancer->run = RUN_NONE;
    }
}

/* Returns whether a round of the shedder is under way. */
static bool is_shedding(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    if (shedder_turn(node, is_calm(node))) {
        return true;
    }
    if (rebalancer->run == RUN_SHEDDING || rebalancer->run == RUN_QUEUED) {
        end_run(node);
    }
    return false;
}

void rebalancer_turn(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    size_t source;

    if (node->now_ms < rebalancer->due_ms) {
        return;
    }
    end_moves(node);
    if (rebalancer->run == RUN_DUE && is_calm(node)) {
        begin_run(node);
    }
    consider_shedding(node);
    if (is_shedding(node) || !is_calm(node) ||
        (NODE_SETTING(node, rebalance) == SETTINGS_REBALANCE_NONE &&
         !is_run_active(rebalancer))) {
        rebalancer->is_planning = false;
        rebalancer->due_ms = node->now_ms + NEXT_MS;
        return;
    }
    if (rebalancer->is_planning) {
        /* The next pass must count the new reservations, and must not count at
         * their source the sandboxes whose moves have just ended. */
        refresh(node);
    } else if (!begin_plan(node)) {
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
    case EVENT_YIELDING:
    case EVENT_STAYING:
    case EVENT_CHANGED:
    case EVENT_CLAIMED:
        rebalancer_note_veto(node, event);
        return;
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
    shedder_reset(node);
    planner_close(&rebalancer->planner);
    placement_workers_close(&rebalancer->workers);
    mem_free(rebalancer->rows);
    rebalancer->rows = NULL;
    rebalancer->row_count = 0;
    rebalancer->moved = 0;
    rebalancer->run = RUN_NONE;
    rebalancer->is_planning = false;
    rebalancer->has_changed = true;
    rebalancer->calm_ms = node->now_ms + CALM_MS;
    dry_run_reset(node);
}

/* --- Calls ---------------------------------------------------------------- */

/* Adds the check of begin_move(): a target may lack the code, or be full. */
static bool would_begin(void *arg, uint64_t sandbox, size_t to)
{
    struct node *node = (struct node *)arg;

    return allows(arg, sandbox, to) &&
           selector_takes_move(node, (struct sandbox *)(uintptr_t)sandbox,
                               node->scheduling->rebalancer.rows[to]);
}

/* Returns whether moves would even out counts or declared resources. */
static bool is_uneven(struct node *node)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;
    struct planner_move moves[PLANNER_OUT_MAX];
    struct planner probe = {.omits_stayed = true};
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
            result = choose_moves(node, &probe, source, true, would_begin,
                                  moves) > 0;
        }
    }
    planner_close(&probe);
    return result;
}

bool rebalancer_leaves_run_to_shedder(struct node *node)
{
    return (shedder_is_settling(node) ||
            shedder_choose(node, true, 1, NULL) > 0) &&
           !is_uneven(node);
}

static void needs_rebalancing(struct node *node, struct request *request)
{
    bool is_needed = !list_is_empty(&node->scheduling->shedder.moves) ||
                     is_uneven(node) || shedder_can_help(node);

    etf_put_bool(result_begin(node), is_needed);
    request_finish(node, request);
}

/* Includes sandboxes that are not rebalanced automatically. */
static void rebalance(struct node *node, struct request *request)
{
    struct rebalancer *rebalancer = &node->scheduling->rebalancer;

    rebalancer->run = RUN_DUE;
    rebalancer->is_planning = false;
    rebalancer->calm_ms = node->now_ms;
    rebalancer->due_ms = node->now_ms;
    request_ok(node, request);
}

const struct handler rebalancer_handlers[] = {
    {.type = API_NEEDS_REBALANCING,
     .repeat = HANDLER_AGAIN,
     .lead = needs_rebalancing},
    {.type = API_REBALANCE_CLUSTER, .repeat = HANDLER_AGAIN, .lead = rebalance},
    {0},
};
